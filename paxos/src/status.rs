//! A replica's status, for operators, metrics and tests.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::{Configuration, Epoch, NodeId};

use crate::ballot::{Ballot, Slot};
use crate::configurations::Configurations;
use crate::election::Role;
use crate::lending::{LendingStatus, Unlent};
use crate::message::{MemberId, SnapshotId};
use crate::replica::Replica;

/// A node's role in leadership.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It follows, or waits for a leader.
    Follower,
    /// It asks whether others miss the leader too.
    Canvassing,
    /// It is in phase 1.
    Preparing,
    /// It leads.
    Leading,
}

/// A moment of a replica's life.
#[derive(Clone, Debug)]
pub struct Status {
    /// Its role in leadership.
    pub standing: Standing,
    /// The ballot it leads under or follows.
    pub leader: Option<Ballot>,
    /// Whether the leader hears a phase-2 quorum, as far as this node knows (E3).
    pub healthy: bool,
    /// Its acceptor's promise, durable or about to be.
    pub promised: Ballot,
    /// Every slot up to here is known here to be chosen.
    pub chosen: Slot,
    /// Some peer says that every slot up to here is chosen.
    pub known: Slot,
    /// Every slot up to here is applied.
    pub applied: Slot,
    /// The state machine holds the effects up to here durably.
    pub flushed: Slot,
    /// Every slot up to here is gone from the journal.
    pub trimmed: Slot,
    /// The highest slot that holds anything here.
    pub last: Slot,
    /// Commands that wait to be proposed or forwarded.
    pub queued: usize,
    /// Bytes of log values in memory.
    pub log_bytes: usize,
    /// Bytes of the values that the journal holds of slots that were given to the state machine; about.
    pub journal_bytes: u64,
    /// The snapshot that is on its way here, and how many of its pieces are staged (C3).
    pub snapshot: Option<(SnapshotId, u64)>,
    /// At a leader: what is left of its lease without a renewal; `None` without one (D3).
    pub lease: Option<Duration>,
    /// How old, at most, the applied state is: it has everything that was chosen so long ago. `None`: this process cannot tell
    /// yet (D6).
    pub stale: Option<Duration>,
    /// While the log is read everywhere: its read leases (D10).
    pub lending: Option<LendingStatus>,
    /// At a node that hands over: its successor (E4).
    pub handing_over: Option<NodeId>,
    /// The newest configuration and the one before it, if that is not retired, each with the first slot that it governs (R6).
    pub configurations: Configurations,
    /// At a leader: the newest configuration in whose slots it may propose (R3).
    pub opened: Option<Epoch>,
    /// At a leader: how far each other member of these configurations has come.
    pub members: Vec<MemberProgress>,
    /// R6: this node was told that the configuration of that epoch does without it.
    pub may_stop: Option<Epoch>,
    /// How much longer than others it waits before it stands.
    pub reluctance: u32,
    /// A10: whether its disk may speak for it.
    pub trusted: bool,
    /// E5: whether its disk is so slow that its votes do not come.
    pub stalled: bool,
    /// A10: the members whose disks it has heard of, itself included. So each of them has run.
    pub remembered: Vec<MemberId>,
}

/// A leader's knowledge of another member.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct MemberProgress {
    /// The member.
    pub member: MemberId,
    /// How long ago it was heard, or has been led.
    pub heard: Duration,
    /// Every slot up to here it knows to be chosen.
    pub chosen: Slot,
    /// Every slot up to here its disk holds as chosen (R6).
    pub kept: Slot,
    /// Every slot up to here its state machine holds durably.
    pub flushed: Slot,
    /// By how many parts in a million at least its clock runs faster than the leader's; slower, if that is negative (D8).
    pub clock: i64,
    /// While the log is read everywhere: why it asks the leader all the same.
    pub unlent: Option<Unlent>,
}

impl Replica {
    /// How things are. Cheap, but not free: meant for some times a second.
    #[must_use]
    pub fn status(&self) -> Status {
        let leading = self.role.leading();
        Status {
            standing: match &self.role {
                Role::Follower => Standing::Follower,
                Role::Canvassing(_) => Standing::Canvassing,
                Role::Preparing(_) => Standing::Preparing,
                Role::Leading(_) => Standing::Leading,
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
            lending: self.lending_status(),
            handing_over: self.handing_over_to(),
            configurations: self.cx.configurations.clone(),
            opened: leading.map(|leading| leading.opening.epoch()),
            members: leading.map_or_else(Vec::new, |leading| leading.followers.progress(self)),
            may_stop: self.reconfiguration.may_stop(),
            reluctance: self.cx.options.reluctance,
            trusted: self.extents.is_trusted(&self.cx),
            stalled: self.cx.is_stalled(),
            remembered: self
                .extents
                .all_remembered(&self.cx)
                .into_iter()
                .map(|(member, _)| member)
                .collect(),
        }
    }

    /// The newest configuration that this node knows.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.cx.configurations.newest()
    }
}
