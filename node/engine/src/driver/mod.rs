//! # The driver: input and output of the core
//!
//! One task owns the [`Replica`]. It passes every event to the core (frames from peers, client requests, progress of
//! the journal and the applier, time) and executes the core's outputs in order. The driver makes no protocol decisions:
//! an `if` about ballots belongs in `paxos`.
//!
//! ```text
//! peers ─▶ frames ─┐                        ┌─▶ Write ─▶ journal thread ─▶ releases messages, Persisted
//! client requests ─┼─▶ step … step ─ drain ─┼─▶ Send  ─▶ transport
//! journal, applier ┘                        ├─▶ Apply ─▶ applier thread ─▶ answers clients, Applied
//! snapshots' threads                        ├─▶ ReadSnapshot, StageSnapshot ─▶ snapshots' threads
//!                                           ├─▶ InstallSnapshot (another run begins), Condemn (the node exits)
//!                                           └─▶ Answer, Load, Trim, Event
//! ```
//!
//! To follow a write, read `run_loop`, `inputs`, `outputs` and `applier`, in that order.
//!
//! The driver passes all available inputs to the core before it executes any output. So commands, acknowledgements and
//! reads that arrived together are sent together, and batches grow with the load.
//!
//! Syncing and applying block, so they run on their own threads. Retries and all protocol logic are in `paxos`.

mod applier;
mod apply_batch;
mod backup;
mod commit_notices;
mod contacts;
mod core_sender;
mod events;
mod frames;
mod goal_status;
mod inputs;
mod link_losses;
mod member_status;
mod old_slots;
mod outbound;
mod outputs;
mod periodic;
mod publish;
mod queries;
mod reserve_usage;
mod retention;
mod run_loop;
mod signals;
mod stale_status;
mod vote_status;

use std::sync::Arc;

use control::vote_check::VoteChecks;
use paxos::effect::Input;
use paxos::{DiskSpace, Outcome, RejectionReason, Replica, Slot};
use status::DiskStatus;
use storage::journal::{AppendError, Journal};
use tokio::sync::{Notify, mpsc, watch};

pub use applier::{Applier, ApplierError};
pub use commit_notices::CommitNotices;
pub use contacts::{LogPeers, NodePeers};
pub use core_sender::CoreSender;
pub use link_losses::LossCounts;
pub use outbound::MessageSender;
pub use publish::StatusPublisher;
pub use reserve_usage::{ReserveUsage, UnmeasuredBytes};

use base::clock::Clock;
use transport::{FailureWatch, InboundFrames, Transport, WatchedPeer};

use crate::guard::JournalErrorHandler;
use crate::leases::LeaseTable;
use crate::memory::LogMemory;
use crate::metrics::ConsensusMetrics;
use crate::requests::PendingRequests;
use crate::slow_writes::PathRecorder;
use crate::snapshots::SnapshotManager;
use crate::throttle::KeyspaceThrottle;

/// The task that runs the core of one log, and everything that it needs.
pub struct Driver {
    /// The core.
    pub replica: Replica,
    /// Makes records durable.
    pub journal: Arc<Journal>,
    /// Handles a damaged journal.
    pub journal_guard: JournalErrorHandler,
    /// Applies chosen entries.
    pub applier: Applier,
    /// Counts the entries that the core keeps against the memory budget.
    pub memory: LogMemory,
    /// Sends messages to peers.
    pub outbound: MessageSender,
    /// Delays the `Commit`s for which no request waits.
    pub commit_notices: CommitNotices,
    /// Notified whenever entries have been applied.
    pub applied: Arc<Notify>,
    /// The transport, which provides round-trip times and connection states.
    pub transport: Transport,
    /// The transport's loss counts that were last reported to the core.
    pub loss_counts: LossCounts,
    /// Has the leader probed, to detect that its process has exited or its machine has failed.
    pub leader_watch: FailureWatch,
    /// The peers of this log.
    pub peers: LogPeers,
    /// Frames from peers. The next driver inherits this channel.
    pub frames: mpsc::Receiver<InboundFrames>,
    /// Progress reports from the journal, the applier and other helper threads.
    pub internal_inputs: mpsc::Receiver<Input>,
    /// The sending side of `internal_inputs`.
    pub core: mpsc::Sender<Input>,
    /// Client requests.
    pub requests: mpsc::Receiver<Input>,
    /// Throttles and rate-limits client requests.
    pub throttle: KeyspaceThrottle,
    /// The client requests that wait for a response.
    pub waiters: Arc<PendingRequests>,
    /// Responds to queries about client leases.
    pub leases: Arc<LeaseTable>,
    /// Answers queries about which members can vote.
    pub vote_checks: VoteChecks,
    /// Publishes the node's status.
    pub publisher: StatusPublisher,
    /// Counts the core's events.
    pub metrics: Arc<ConsensusMetrics>,
    /// Records when the messages of each slot were seen.
    pub recorder: PathRecorder,
    /// Whether the log has exceeded the retention limit since the disk became nearly full.
    pub has_exceeded_retention: bool,
    /// Limits the writes while the node votes on its disk reserve.
    pub reserve_usage: ReserveUsage,
    /// The node's clock.
    pub clock: Clock,
    /// Publishes [`Replica::clock_difference`].
    pub clock_difference: watch::Sender<Option<i64>>,
    /// Serves and fetches snapshots. Must be dropped after `internal_inputs`, because the snapshot threads exit only
    /// when that channel is closed.
    pub snapshots: SnapshotManager,
}

/// The reason why a driver exited without an error.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ExitReason {
    /// The node told the driver to stop.
    Stopped,
    /// A peer's snapshot at this slot has been received and stored. It replaces this node's state when the state is
    /// reopened.
    Install(Slot),
    /// The state has diverged, and must be set aside (C15).
    Repair,
    /// A recovery has sealed the log (R13).
    Sealed,
}

/// A failure that the node cannot survive, because it can no longer make durable promises (A5).
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The applier thread has exited.
    #[error("the applier has stopped")]
    ApplierStopped,
    /// The journal did not accept a write.
    #[error(transparent)]
    Journal(#[from] AppendError),
}

/// The result of [`Driver::run`].
pub struct DriverExit {
    /// The reason why the driver exited. After an error the node must stop.
    pub reason: Result<ExitReason, DriverError>,
    /// The channel with the frames that were not read yet, for the next driver.
    pub frames: mpsc::Receiver<InboundFrames>,
}

impl Driver {
    /// Runs until `stop` becomes true, a snapshot must be installed, or an error occurs.
    pub async fn run(mut self, stop: watch::Receiver<bool>) -> DriverExit {
        let reason = self.run_loop(stop).await;

        // An applier that has stopped has reported its own error.
        let _ = self.applier.submit(self.clock.now(), || true);
        if matches!(reason, Ok(ExitReason::Sealed)) {
            self.finish_applying().await;
        } else {
            self.commit_notices.flush(|envelope| self.outbound.send(envelope));
        }

        let frames = tokio::task::block_in_place(|| self.shut_down());
        DriverExit { reason, frames }
    }

    /// Stops the threads that use the state.
    fn shut_down(mut self) -> mpsc::Receiver<InboundFrames> {
        self.reject_queued_requests();

        // The channel closes first, because a thread that waits for room in it could not exit otherwise.
        drop(self.internal_inputs);
        drop(self.snapshots);
        self.applier.finish();
        self.frames
    }

    /// X2: rejects the commands that are still queued. The core never saw them, so they were certainly not executed.
    fn reject_queued_requests(&mut self) {
        self.requests.close();
        while let Ok(request) = self.requests.try_recv() {
            if let Input::Propose { id, .. } = request {
                self.waiters.outcome(id, Outcome::Refused(RejectionReason::NotLeader));
            }
        }
    }

    /// Waits until the queued entries are applied, and publishes the status. A sealed node still authorizes requests
    /// from its state, which must be complete for that. The core's outputs are dropped, as in a crash.
    async fn finish_applying(&mut self) {
        while self.replica.status().applied < self.applier.last_queued()
            && let Some(input) = self.internal_inputs.recv().await
        {
            if matches!(input, Input::Applied(_)) {
                self.replica.handle_input(self.clock.now(), input);
            }
        }
        self.publish();
    }

    fn alpha(&self) -> u64 {
        self.replica.configuration().alpha()
    }

    /// Returns the status of the disk if it is full, and the core writes nevertheless because a quorum needs this node.
    fn disk_on_reserve(&self) -> Option<DiskStatus> {
        // The core is told that space is scarce in that case, so a healthy node does not read the status.
        if self.publisher.core_space != DiskSpace::Scarce {
            return None;
        }

        let disk = *self.publisher.space.borrow();
        (!disk.enough).then_some(disk)
    }

    /// Publishes the status, and passes it to the components that depend on it.
    fn publish(&mut self) {
        if let Some(leader) = self.replica.take_reported_leader() {
            self.transport.on_reported_leader(leader);
        }

        let unwritten = self.journal.queued_bytes();
        self.publisher
            .publish(&self.replica, &self.transport, &self.peers, unwritten);

        let status = self.publisher.status.borrow();
        self.leader_watch.select(status.leader.map(|node| WatchedPeer {
            node,
            heartbeat_interval: self.publisher.settings.heartbeat_interval(),
        }));
        self.metrics.update(&status, self.replica.configuration());
        self.throttle.limit_writes(status.write_limit);

        // The difference changes all the time, so the receiver wakes only when it becomes known or unknown.
        let difference = self.replica.clock_difference();
        self.clock_difference
            .send_if_modified(|known| std::mem::replace(known, difference).is_some() != difference.is_some());
    }
}
