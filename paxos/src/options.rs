//! The initial data of a replica: its options, and the content of its disk.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::Configuration;

use crate::ballot::{Ballot, Slot};
use crate::configurations::Configurations;
use crate::effect::JournalEntry;
use crate::lease::LeaseOptions;
use crate::local_reads::ReadLeaseOptions;
use crate::message::{ClusterId, MemberId};
use crate::watermark::DiskWatermark;

/// A replica's options. All durations are on the node's own clock.
#[derive(Clone, Debug)]
pub struct Options {
    /// The cluster.
    pub cluster: ClusterId,
    /// This node with the incarnation of its disk.
    pub me: MemberId,
    /// The number of this process, from [`next_process_number`](crate::next_process_number).
    pub boot: u64,
    /// The configuration of slot 1 onwards.
    pub genesis: Configuration,
    /// The join configuration, for a node that is not an initial member. Until the node has learned that configuration
    /// from the log, it only provides the addresses of the other members.
    pub introduced: Option<Configuration>,
    /// The interval between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Whether heartbeats are sent at multiples of their interval on this node's clock, so that the heartbeats of all
    /// logs on this node can share network packets.
    pub heartbeats_together: bool,
    /// The minimum time without a heartbeat after which the leader is suspected. Each node adds a delay for its rank
    /// (E8), and a closed port or a silent host shortens the wait (E9, E17).
    pub election_timeout: Duration,
    /// Whether this node bootstraps a new log. If so, and if it has never promised, it campaigns as soon as the other
    /// members are expected to have opened the log.
    pub founds: bool,
    /// How much longer than other nodes this one waits before it campaigns. A node with 0 campaigns first.
    pub reluctance: u32,
    /// The leader leases for reads. With `None`, leases are neither requested nor granted. A node that may have granted
    /// a lease must not be restarted with a shorter one, or none, before the old one has expired (D4).
    pub lease: Option<LeaseOptions>,
    /// The options of local reads.
    pub lending: ReadLeaseOptions,
    /// The leader automatically transfers leadership to a less reluctant node that has been able to lead for this long.
    /// `None` disables that (E4).
    pub hand_back: Option<Duration>,
    /// The maximum number of bytes of commands in one slot.
    pub max_batch_bytes: usize,
    /// A command that exceeds `max_batch_bytes` gets a slot of its own if it has at most this many bytes.
    pub max_single_command_bytes: usize,
    /// The maximum number of bytes of commands proposed and not yet chosen.
    pub max_inflight_bytes: usize,
    /// The minimum time between proposals while several slots are in flight, which gives batches time to fill.
    pub batch_interval: Duration,
    /// While fewer slots than this are in flight, the leader does not wait for a batch to fill.
    pub eager_slots: usize,
    /// The maximum number of commands that wait to be proposed or forwarded, or for their outcome.
    pub max_queued: usize,
    /// The maximum number of bytes of commands that wait to be proposed or forwarded.
    pub max_queued_bytes: usize,
    /// The maximum number of bytes of writes that wait for this node's disk, and of values that wait to be applied (E6).
    pub max_backlog_bytes: usize,
    /// Bytes of applied entries kept in memory for peers that are slightly behind.
    pub cache_bytes: usize,
    /// The number of applied slots that the journal keeps as a reserve, even after every member has applied them.
    pub keep_slots: u64,
    /// The maximum size in bytes of the values kept by `keep_slots`.
    pub keep_bytes: u64,
    /// The maximum number of slots that the journal keeps for lagging members, counting only slots that are durable in
    /// this node's state (C4).
    pub max_log_slots: u64,
    /// The maximum size in bytes of the values kept for lagging members. For a peer that is catching up after a
    /// snapshot, `max_log_slots` does not apply, and the byte limit is the larger of four times this value and the
    /// amount of snapshot data that the peer has read.
    pub max_log_bytes: u64,
    /// The number of slots that are trimmed together, because deleting a range costs about the same whatever its
    /// length.
    pub trim_step: u64,
    /// If the trimmable values exceed this many bytes, they are trimmed even if they span fewer than `trim_step` slots.
    pub trim_bytes: u64,
    /// The maximum number of bytes of values in one page of a promise (L9); one vote is reported even if it is larger.
    pub page_bytes: usize,
}

impl Options {
    /// Returns the size of the largest command that is accepted.
    pub(crate) fn largest_command(&self) -> usize {
        self.max_batch_bytes.max(self.max_single_command_bytes)
    }

    /// Creates options for tests: no lease, no automatic leadership transfer, and limits that a few commands do not
    /// reach. Applied slots are trimmed immediately. A production node should set every option explicitly.
    #[must_use]
    pub fn new(cluster: ClusterId, me: MemberId, boot: u64, genesis: Configuration) -> Options {
        Options {
            cluster,
            me,
            boot,
            genesis,
            introduced: None,
            heartbeat_interval: Duration::from_millis(100),
            heartbeats_together: false,
            election_timeout: Duration::from_secs(1),
            reluctance: 0,
            founds: false,
            lease: None,
            lending: ReadLeaseOptions::default(),
            hand_back: None,
            max_batch_bytes: 1 << 20,
            max_single_command_bytes: 0,
            max_inflight_bytes: 64 << 20,
            batch_interval: Duration::ZERO,
            eager_slots: 1000,
            max_queued: 1000,
            max_queued_bytes: 16 << 20,
            max_backlog_bytes: 1 << 30,
            cache_bytes: 1 << 20,
            keep_slots: 0,
            keep_bytes: u64::MAX,
            max_log_slots: u64::MAX,
            max_log_bytes: u64::MAX,
            trim_step: 1,
            trim_bytes: u64::MAX,
            page_bytes: 1 << 20,
        }
    }
}

/// The content of a node's disk at the start. [`RecoveredState::default`] is an empty disk.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RecoveredState {
    /// The highest ballot promised.
    pub promised: Ballot,
    /// Every slot up to here is chosen.
    pub chosen: Slot,
    /// The chosen prefix that the journal itself has recorded, which survives the loss of the state.
    pub recorded: Slot,
    /// The last slot that is durable in the state machine. The core outputs the later slots again.
    pub applied: Slot,
    /// The last slot deleted from the journal. It exceeds `applied` if the state was lost; the node then votes as
    /// before and requests a snapshot (C3).
    pub trimmed: Slot,
    /// The size in bytes of the journal's values between `trimmed` and `applied`. An estimate is enough.
    pub log_bytes: u64,
    /// The journal's entries above `applied` and `trimmed`, in slot order.
    pub log: Vec<(Slot, JournalEntry)>,
    /// The newer ([`Configurations::newer`]) of the journal's and the state's configurations. `None` if there has been
    /// no change.
    pub configurations: Option<Configurations>,
    /// A10: the last recorded watermarks of the other members' disks.
    pub heard: Vec<(MemberId, DiskWatermark)>,
}
