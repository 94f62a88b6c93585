//! Ballots and slots, the two coordinates of every vote.

use core::fmt;

use quorum::NodeId;

/// Identifies a leadership term. Ballots are ordered by round and then by the leader's ID, so no two leaders share a
/// ballot.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash)]
pub struct Ballot {
    /// Increases with every campaign in the cluster, not always by one (L12). It is 0 only in [`Ballot::ZERO`].
    pub round: u64,
    /// The leader of this ballot.
    pub leader: NodeId,
}

impl Ballot {
    /// The promise of an acceptor that has promised nothing. It is below every ballot that a leader uses.
    pub const ZERO: Ballot = Ballot {
        round: 0,
        leader: NodeId(0),
    };

    /// Returns the smallest ballot of `leader` that is above this one.
    #[must_use]
    pub fn next_for(self, leader: NodeId) -> Ballot {
        Ballot {
            round: self.round + 1,
            leader,
        }
    }
}

impl Default for Ballot {
    fn default() -> Ballot {
        Ballot::ZERO
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.round, self.leader)
    }
}

impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A position in the log, counted from 1. Each slot is one instance of Paxos. A prefix of the log is identified by its
/// last slot, so slot 0 denotes the empty prefix.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Default, Hash)]
pub struct Slot(pub u64);

impl Slot {
    /// The empty prefix, before the first slot.
    pub const ZERO: Slot = Slot(0);

    /// Returns the slot after this one.
    #[must_use]
    pub fn next(self) -> Slot {
        self.plus(1)
    }

    /// Returns the slot `count` positions later, saturating at the maximum.
    #[must_use]
    pub fn plus(self, count: u64) -> Slot {
        Slot(self.0.saturating_add(count))
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}
