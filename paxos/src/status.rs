//! A replica's status, for administrators, metrics and tests.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::{Configuration, Epoch, NodeId};

use crate::ballot::{Ballot, Slot};
use crate::configurations::Configurations;
use crate::election::Role;
use crate::local_reads::{ReadLeaseDenial, ReadLeaseStatus};
use crate::message::{MemberId, SnapshotId};
use crate::replica::Replica;

/// A node's role in leadership.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ReplicaRole {
    /// The node follows a leader, or waits for one.
    Follower,
    /// The node runs a pre-vote.
    Canvassing,
    /// The node is a candidate in phase 1.
    Preparing,
    /// The node is the leader.
    Leading,
}

/// A snapshot of a replica's status.
#[derive(Clone, Debug)]
pub struct Status {
    /// The node's role.
    pub standing: ReplicaRole,
    /// The ballot that the node leads under or follows.
    pub leader: Option<Ballot>,
    /// Whether the leader can reach a phase-2 quorum, as far as this node knows (E3).
    pub healthy: bool,
    /// The promised ballot, which may not be durable yet.
    pub promised: Ballot,
    /// The end of this node's chosen prefix.
    pub chosen: Slot,
    /// The longest chosen prefix that any peer has reported.
    pub known: Slot,
    /// The last applied slot.
    pub applied: Slot,
    /// The last slot whose effects are durable in the state machine.
    pub flushed: Slot,
    /// The last slot deleted from the journal.
    pub trimmed: Slot,
    /// The highest slot that has an entry at this node.
    pub last: Slot,
    /// Commands that wait to be proposed or forwarded.
    pub queued: usize,
    /// Bytes of log values in memory.
    pub log_bytes: usize,
    /// The approximate size of the journal's values for slots that were passed to the state machine.
    pub journal_bytes: u64,
    /// The incoming snapshot, and the number of its chunks that are staged (C3).
    pub snapshot: Option<(SnapshotId, u64)>,
    /// At the leader: the remaining time of its lease, or `None` without one (D3).
    pub lease: Option<Duration>,
    /// An upper bound on the age of the applied state, which contains everything that was chosen that long ago. `None`
    /// if this process has no bound yet (D6).
    pub stale: Option<Duration>,
    /// The state of the read leases, while local reads are enabled (D10).
    pub lending: Option<ReadLeaseStatus>,
    /// The target of a leadership transfer in progress (E4).
    pub handing_over: Option<NodeId>,
    /// The newest configuration, and the previous one unless it is retired (R6). Each comes with the first slot that it
    /// governs.
    pub configurations: Configurations,
    /// At a leader: the newest configuration in whose slots it may propose (R3).
    pub opened: Option<Epoch>,
    /// At the leader: the progress of every other member of these configurations.
    pub members: Vec<MemberProgress>,
    /// R6: the epoch that removed this node, once the node has been notified.
    pub may_stop: Option<Epoch>,
    /// How much longer than other nodes this one waits before it campaigns.
    pub reluctance: u32,
    /// A10: whether the disk is confirmed not to have lost records, so that the node may vote.
    pub trusted: bool,
    /// E5: whether the disk has stalled, which delays the node's votes.
    pub stalled: bool,
    /// A10: the members whose watermark this node knows. The list includes this node. A known watermark proves that the
    /// member has been started at least once.
    pub remembered: Vec<MemberId>,
}

/// The progress of another member, as tracked by the leader.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct MemberProgress {
    /// The member.
    pub member: MemberId,
    /// The time since the member last responded, or since this leader started tracking it.
    pub heard: Duration,
    /// The member's chosen prefix.
    pub chosen: Slot,
    /// The chosen prefix that is recorded on the member's disk (R6).
    pub kept: Slot,
    /// The last slot that is durable in the member's state machine.
    pub flushed: Slot,
    /// The proven drift in parts per million: positive if the member's clock is faster than the leader's, negative if
    /// it is slower (D8).
    pub clock: i64,
    /// Why the member must read through the leader although local reads are enabled.
    pub unlent: Option<ReadLeaseDenial>,
}

impl Replica {
    /// Returns the current status. This allocates, so it is meant to be called a few times per second.
    #[must_use]
    pub fn status(&self) -> Status {
        let leading = self.role.leading();
        Status {
            standing: match &self.role {
                Role::Follower => ReplicaRole::Follower,
                Role::PreCandidate(_) => ReplicaRole::Canvassing,
                Role::Candidate(_) => ReplicaRole::Preparing,
                Role::Leader(_) => ReplicaRole::Leading,
            },
            leader: self.election.followed(),
            healthy: self.election.leader_is_healthy(),
            promised: self.acceptor.promised(),
            chosen: self.cx.log.chosen(),
            known: self.cx.log.known(),
            applied: self.cx.log.applied(),
            flushed: self.cx.log.flushed(),
            trimmed: self.cx.log.trimmed(),
            last: self.cx.log.last(),
            queued: self.proposals.queued(),
            log_bytes: self.cx.log.bytes(),
            journal_bytes: self.trimming.bytes(),
            snapshot: self.snapshots.progress(),
            lease: leading.and_then(|leading| leading.lease_left(&self.cx)),
            stale: self.staleness(self.cx.now),
            lending: self.read_lease_status(),
            handing_over: self.transfer_target(),
            configurations: self.cx.configurations.clone(),
            opened: leading.map(|leading| leading.open_slots.epoch()),
            members: leading.map_or_else(Vec::new, |leading| leading.followers.progress(self)),
            may_stop: self.reconfiguration.may_stop(),
            reluctance: self.cx.options.reluctance,
            trusted: self.watermarks.is_trusted(&self.cx),
            stalled: self.cx.is_stalled(),
            remembered: self
                .watermarks
                .all_remembered(&self.cx)
                .into_iter()
                .map(|(member, _)| member)
                .collect(),
        }
    }

    /// Returns how many slots this node has proposed that are not chosen yet, or 0 if it is not the leader.
    #[must_use]
    pub fn slots_in_flight(&self) -> usize {
        self.role.leading().map_or(0, |leading| leading.unchosen_count())
    }

    /// Returns the newest configuration that this node knows.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.cx.configurations.newest()
    }
}
