//! The initial data of a replica: its options, and the content of its disk.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::Configuration;

use crate::ballot::{Ballot, Slot};
use crate::configurations::Configurations;
use crate::effect::Logged;
use crate::extent::Extent;
use crate::lease::LeaseOptions;
use crate::lending::LendingOptions;
use crate::message::{ClusterId, MemberId};

/// A replica's options. All durations are on the node's own clock.
#[derive(Clone, Debug)]
pub struct Options {
    /// The cluster.
    pub cluster: ClusterId,
    /// This node with the incarnation of its disk.
    pub me: MemberId,
    /// Names this process; drawn at random at each start.
    pub boot: u64,
    /// The configuration of slot 1 onwards.
    pub genesis: Configuration,
    /// For a node that is no member of the first configuration: the one that it was told of when it was added. Until the
    /// node has learned it from the log, this configuration only gives the addresses of the others.
    pub introduced: Option<Configuration>,
    /// How often a leader says that it is alive.
    pub heartbeat_interval: Duration,
    /// Heartbeats leave at multiples of their interval on this node's clock: those of all its logs in the same packets.
    pub heartbeats_together: bool,
    /// Shortest silence after which a leader is suspected; the wait is drawn between one and two of these.
    pub election_timeout: Duration,
    /// This node leads a new log first: while nothing was ever promised it waits only until the others have opened theirs.
    pub founds: bool,
    /// How much longer than others this node waits before it stands: 0 stands first.
    pub reluctance: u32,
    /// Leases for reads; `None`: neither asked for nor granted. A node that may have granted a lease must not be restarted with
    /// a shorter one, or none, within the time of the old (D4).
    pub lease: Option<LeaseOptions>,
    /// Reads at every node.
    pub lending: LendingOptions,
    /// A leader hands over by itself to a less reluctant node that could have led for so long; `None`: never (E4).
    pub hand_back: Option<Duration>,
    /// Most bytes of commands in one slot.
    pub max_batch_bytes: usize,
    /// Most bytes of commands proposed and not yet chosen.
    pub max_inflight_bytes: usize,
    /// Shortest time between the slots of a leader that has several in flight; gives batches time to fill.
    pub batch_interval: Duration,
    /// Slots in flight up to which a leader does not wait for a batch to fill.
    pub eager_slots: usize,
    /// Most commands that wait to be proposed or forwarded, or for their outcome.
    pub max_queued: usize,
    /// Most bytes of commands that wait to be proposed or forwarded.
    pub max_queued_bytes: usize,
    /// Most bytes of writes that wait for this node's disk, and of values that wait to be applied (E6).
    pub max_backlog_bytes: usize,
    /// Bytes of applied entries kept in memory for peers that are slightly behind.
    pub cache_bytes: usize,
    /// Applied slots kept in the journal although every member has them …
    pub keep_slots: u64,
    /// … as long as their values have no more bytes than this.
    pub keep_bytes: u64,
    /// Slots that the journal keeps at most for members that lack them, as far as this node's state holds them durably (C4).
    pub max_log_slots: u64,
    /// Bytes of values that it keeps at most for them. For a peer that has read a snapshot and not caught up yet four times as
    /// many, or as many as it has read, if that is more, and any number of slots.
    pub max_log_bytes: u64,
    /// Slots that are trimmed together, because forgetting a range costs about the same whatever its length …
    pub trim_step: u64,
    /// … or fewer, if their values have more bytes than this.
    pub trim_bytes: u64,
    /// Most bytes of values in one page of a promise (L9); one vote is reported even if it is larger.
    pub page_bytes: usize,
}

impl Options {
    /// For tests, which change what they are about: no lease, no handing back, and limits that a few commands do not reach.
    /// Applied slots are trimmed at once. A node that keeps data decides each option itself.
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
            lending: LendingOptions::default(),
            hand_back: None,
            max_batch_bytes: 1 << 20,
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

/// The content of a node's disk at the start. [`Recovered::default`] is an empty disk.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Recovered {
    /// The highest ballot promised.
    pub promised: Ballot,
    /// Every slot up to here is chosen.
    pub chosen: Slot,
    /// The journal says so itself of the slots up to here, whatever becomes of the state.
    pub recorded: Slot,
    /// The state machine has durably applied everything up to here; the core asks for what follows again.
    pub applied: Slot,
    /// Every slot up to here is gone from the journal. Beyond `applied`, if the state machine was lost: then the node votes as
    /// before and asks for a snapshot (C3).
    pub trimmed: Slot,
    /// Bytes of the values that the journal holds of the slots from `trimmed` on and up to `applied`; an estimate will do.
    pub log_bytes: u64,
    /// The journal's entries above `applied` and `trimmed`, in slot order.
    pub log: Vec<(Slot, Logged)>,
    /// The later ([`Configurations::newer`]) of what the journal recorded and what came with the state; nothing while there was
    /// no change.
    pub configurations: Option<Configurations>,
    /// A10: how far the records on others' disks had reached when this was last recorded.
    pub heard: Vec<(MemberId, Extent)>,
}
