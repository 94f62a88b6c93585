//! A simulated machine: its disk, its state, and the process that runs on it, if any.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use paxos::{Ballot, Entry, Lessor, Replica, Slot, Time, WakeReason};
use quorum::{Configuration, Incarnation};

use crate::node_index::NodeIndex;
use crate::verification::coverage::CrashPoint;
use crate::world::client::InFlightOperation;
use crate::world::clock::{Clock, TrueTime};
use crate::world::cluster::ReceivedMessages;
use crate::world::cluster::control_requests::ControlRequests;
use crate::world::cluster::event::NodeEvent;
use crate::world::cluster::host_probes::HostMonitor;
use crate::world::cluster::lease_clients::PendingTask;
use crate::world::cluster::snapshots::SnapshotTransfers;
use crate::world::disk::Disk;
use crate::world::machine::SimulatedStateMachine;
use crate::world::store::JournalContents;
use crate::world::tables::SimulatedTables;

/// The parts of a node that outlive its processes.
pub(crate) struct Node {
    pub(crate) disk: Disk,
    /// The state machine's tables.
    pub(crate) tables: SimulatedTables,
    /// The slot up to which the state machine is durable.
    pub(crate) flushed: Slot,
    /// The durable chosen prefix before the last disk fault (R6).
    pub(crate) former_chosen_prefix: Slot,
    pub(crate) process: Option<Process>,
    /// Whether the last crash took the whole machine down, so that it answers no probes until the next start.
    pub(crate) machine_crashed: bool,
    /// Whether the process is paused, so that its events are queued.
    pub(crate) paused: bool,
    /// The time at which the current or last pause began.
    pub(crate) paused_at: TrueTime,
    /// The events queued during a pause, each with the process that it is for.
    pub(crate) waiting: VecDeque<(Option<u64>, NodeEvent)>,
    /// The incarnation of the node's disk.
    pub(crate) incarnation: Incarnation,
    /// The configuration that the node was given when it became a member.
    pub(crate) introduced: Option<Configuration>,
    /// Whether the node is out of the cluster because its disk failed the integrity checks, and it has not been added
    /// again.
    pub(crate) lost: bool,
    /// Whether the node was reported as no longer needed, and is shut down until it is a member again (R6).
    pub(crate) shut_down: bool,
    /// A complete snapshot, which the next start installs (C3).
    pub(crate) incoming: Option<SimulatedTables>,
    /// The number of upcoming process starts that are each followed by an early crash.
    pub(crate) crash_loop: u32,
    /// A backup of the state, and its applied slot.
    pub(crate) backup: Option<(SimulatedTables, Slot)>,
    /// A copy of the whole disk.
    pub(crate) copy: Option<DiskCopy>,
    /// Whether the disk was rolled back to a copy, and the node has not been told yet.
    pub(crate) rolled_back: bool,
    /// The members that were admitted before the last rollback.
    pub(crate) members_at_rollback: Vec<paxos::MemberId>,
    /// The last heartbeat from each other node, with its ballot, in runs that aim at transitions.
    pub(crate) last_heartbeats: BTreeMap<NodeIndex, (Ballot, Bytes)>,
    /// Whether any process of this node has had local reads enabled (D12).
    pub(crate) had_local_reads: bool,
    /// Only with a mutant that loses synced writes: the older disk contents to which the next crash reverts.
    pub(crate) old_store: Option<JournalContents>,
}

/// The contents of a whole disk: journal and state.
pub(crate) struct DiskCopy {
    pub(crate) store: JournalContents,
    pub(crate) tables: SimulatedTables,
    /// The applied slot of the state.
    pub(crate) flushed: Slot,
}

/// A request that a process has accepted and not yet answered.
#[derive(Clone, Debug)]
pub(crate) struct PendingRequest {
    pub(crate) client: usize,
    pub(crate) op: InFlightOperation,
}

/// A running process: the parts of a node that are lost in a crash.
pub(crate) struct Process {
    /// The position of the process in the order of all starts on all nodes.
    pub(crate) boot: u64,
    /// The number that the node has given to the process, which its commands carry (X4).
    pub(crate) number: u64,
    pub(crate) replica: Replica,
    pub(crate) clock: Clock,
    pub(crate) machine: SimulatedStateMachine,
    pub(crate) to_apply: VecDeque<Entry>,
    pub(crate) pending: BTreeMap<u64, PendingRequest>,
    /// Tracks the expiry of client leases. The next field, `tasks`, has the pending requests for leases, authentication
    /// and keyspaces.
    pub(crate) lessor: Lessor,
    pub(crate) tasks: BTreeMap<u64, PendingTask>,
    pub(crate) control: ControlRequests,
    pub(crate) transfers: SnapshotTransfers,
    pub(crate) host_monitor: HostMonitor,
    /// Whether the process believes that its disk has free space.
    pub(crate) may_write: bool,
    pub(crate) has_paused_values: bool,
    /// When the last request to take over arrived, on the clock of the process.
    pub(crate) takeover_requested: Time,
    /// The IDs of the unanswered configuration changes.
    pub(crate) changes: BTreeSet<u64>,
    /// The time of the scheduled wake-up. The next field, `deadline`, is the replica's deadline for which it was
    /// scheduled.
    pub(crate) wake: TrueTime,
    pub(crate) deadline: (Time, WakeReason),
    /// The number of consecutive wake-ups during which no time passed.
    pub(crate) idle_wakes: u32,
    /// The crash point at which the process will crash, and the number of times that it passes that point before
    /// crashing.
    pub(crate) crash_point: Option<(CrashPoint, u32)>,
    /// The last time that the process resumed from a pause.
    pub(crate) resumed: TrueTime,
    /// The ballot in which the process leads, according to its events.
    pub(crate) leads: Option<Ballot>,
    /// What the process has received, in runs that aim at transitions.
    pub(crate) received: ReceivedMessages,
    /// Whether the process is in phase 1.
    pub(crate) prepares: bool,
    /// Whether the process has applied any entry yet.
    pub(crate) has_applied: bool,
    /// Only with a mutant: whether the process's clock was set back.
    pub(crate) set_back: bool,
}

impl Node {
    /// Returns the number of the running process.
    pub(crate) fn boot(&self) -> Option<u64> {
        self.process.as_ref().map(|process| process.boot)
    }

    /// Returns the longest chosen prefix that was ever durable on this node, even on a disk that was since lost. The
    /// check of R6 needs this because a node may report a prefix and then lose its disk before the leader receives the
    /// report. The cluster is designed to survive that, because such a node is no longer part of any phase-1 quorum.
    pub(crate) fn max_durable_chosen(&self) -> Slot {
        self.disk
            .store()
            .chosen
            .max(self.flushed)
            .max(self.former_chosen_prefix)
    }

    /// Returns whether any of the node's data is lost, corrupt or outdated.
    pub(crate) fn is_damaged(&self) -> bool {
        self.cannot_run() || self.lacks_state()
    }

    /// Returns whether the node cannot start, or may fail to start later.
    pub(crate) fn cannot_run(&self) -> bool {
        self.lost || self.rolled_back || self.disk.is_damaged()
    }

    /// Returns whether the state is older than the start of the journal, so that the node needs a snapshot. Queued
    /// trims count, because they may survive a crash.
    pub(crate) fn lacks_state(&self) -> bool {
        self.flushed < self.disk.pending_trim()
    }

    /// Returns whether the node's process is the leader.
    pub(crate) fn leads(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.leads.is_some())
    }
}
