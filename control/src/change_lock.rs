//! Mutual exclusion of administrators' changes that could invalidate each other's assessment (M1).
//!
//! Epochs order the changes of one log, but nothing orders those of two logs. So a node first announces its change, and
//! then asks its peers for their announcements. Of two concurrent changes, at least one sees the other. This needs no
//! quorum, and a node that crashes leaves no lock behind.
//!
//! Nodes that cannot reach each other can both acquire the lock. So a node asks its peers again between the assessment and
//! the proposal, and gives up unless the [`LockSurvey`]s confirm that the lock was exclusive (M12).
//!
//! A proposal can outlast its lock, if it times out or its node crashes. So the next change begins with a
//! [`WriteBarrier`] (M21).

use std::collections::{BTreeMap, VecDeque};

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use crate::mutant::{ControlMutant, mutated};
use crate::view::DEFAULT_KEYSPACE;

/// The number of acquired locks that a node remembers.
const HISTORY_LENGTH: usize = 64;

/// The announcement of a change. Announcements are ordered by priority, highest first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Announcement {
    /// The keyspace that is changed; `None` for `default`, whose members all keyspaces follow.
    keyspace: Option<String>,
    /// A random number that breaks ties.
    id: u64,
}

/// What to do with an announced change.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum LockDecision {
    /// Assess and make the change, and then withdraw the announcement.
    Proceed,
    /// Keep the announcement, and ask again later.
    Wait,
    /// Withdraw the announcement, and start again later.
    Yield,
}

/// M21: a no-op that a node commits in `default` between acquiring the lock and assessing its change. A read would miss
/// an earlier change that the leader has proposed, but that is not chosen yet.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum WriteBarrier {
    /// The change fails unless the no-op is committed.
    Required,
    /// The change goes on if the no-op fails.
    Optional,
    /// No no-op is proposed.
    Skipped,
}

impl WriteBarrier {
    /// Returns the barrier of a change. One that is not committed in `default` needs no quorum there.
    #[must_use]
    pub fn for_change(commits_in_default: bool, default_has_leader: bool) -> WriteBarrier {
        match (commits_in_default, default_has_leader) {
            _ if mutated(ControlMutant::WriteBarrierSkipped) => WriteBarrier::Skipped,
            (true, _) => WriteBarrier::Required,
            (false, true) => WriteBarrier::Optional,
            (false, false) => WriteBarrier::Skipped,
        }
    }
}

/// The changes for which one node has most recently acquired the lock, whether or not they have ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockHistory(VecDeque<Announcement>);

/// The histories of the nodes that have responded.
pub type LockSurvey = BTreeMap<NodeId, LockHistory>;

impl LockHistory {
    /// Records that the lock was acquired for a change.
    pub fn record(&mut self, announcement: Announcement) {
        self.0.truncate(HISTORY_LENGTH - 1);
        self.0.push_front(announcement);
    }
}

impl Announcement {
    /// Announces a change of the keyspace `log`.
    #[must_use]
    pub fn new(log: &str, id: u64) -> Announcement {
        let keyspace = (log != DEFAULT_KEYSPACE).then(|| log.to_owned());
        Announcement { keyspace, id }
    }

    /// Decides from the announcements of all nodes, which were collected after this one was made.
    #[must_use]
    pub fn decide(&self, all: &[Announcement]) -> LockDecision {
        match all.iter().filter(|other| self.conflicts_with(other)).min() {
            None => LockDecision::Proceed,
            Some(_) if mutated(ControlMutant::ChangeLockIgnored) => LockDecision::Proceed,
            // Exactly one of two conflicting changes yields. If both waited, they would deadlock.
            Some(first) if first < self => LockDecision::Yield,
            Some(_) => LockDecision::Wait,
        }
    }

    /// M12: returns whether the change may be proposed, given the surveys from `before` and `after` its assessment. A node
    /// that has stopped responding may have acquired a conflicting lock meanwhile.
    #[must_use]
    pub fn is_confirmed(&self, before: &LockSurvey, after: &LockSurvey) -> bool {
        let has_new_conflict = |(node, history): (&NodeId, &LockHistory)| {
            let is_new = |other| before.get(node).is_none_or(|known| !known.0.contains(other));
            history
                .0
                .iter()
                .any(|other| self.conflicts_with(other) && is_new(other))
        };

        (before.keys().all(|node| after.contains_key(node)) && !after.iter().any(has_new_conflict))
            || mutated(ControlMutant::ChangeLockIgnored)
            || mutated(ControlMutant::ChangeLockUnconfirmed)
    }

    fn conflicts_with(&self, other: &Announcement) -> bool {
        self != other && (self.keyspace.is_none() || other.keyspace.is_none() || self.keyspace == other.keyspace)
    }
}

#[cfg(test)]
mod tests {
    use super::LockDecision::{Proceed, Wait, Yield};
    use super::*;

    #[test]
    fn of_two_conflicting_changes_neither_proceeds_and_exactly_one_yields() {
        for (logs, expected) in [
            (["orders", "users"], [Proceed, Proceed]),
            (["orders", "orders"], [Wait, Yield]),
            (["orders", "default"], [Yield, Wait]),
            (["default", "default"], [Wait, Yield]),
        ] {
            let all = [Announcement::new(logs[0], 1), Announcement::new(logs[1], 2)];
            assert_eq!(all.each_ref().map(|own| own.decide(&all)), expected, "{logs:?}");
        }
    }

    #[test]
    fn a_lock_is_confirmed_unless_a_peer_may_have_acquired_a_conflicting_one() {
        let own = Announcement::new("orders", 0);
        let survey = |logs: Option<&[&str]>| {
            let mut survey = LockSurvey::from_iter(logs.map(|_| (NodeId(2), LockHistory::default())));
            for (id, log) in (1..).zip(logs.unwrap_or_default()) {
                survey.entry(NodeId(2)).or_default().record(Announcement::new(log, id));
            }
            survey
        };
        let confirms = |before, after| own.is_confirmed(&survey(before), &survey(after));
        assert!(confirms(None, None), "the peer is down");
        assert!(confirms(None, Some(&[])), "it has restarted");
        assert!(confirms(Some(&["default"]), Some(&["default", "users"])));
        assert!(!confirms(None, Some(&["default"])), "a partition has ended");
        assert!(!confirms(Some(&[]), None), "a partition has begun");
        assert!(!confirms(Some(&["orders"]), Some(&["orders", "orders"])), "both");
    }
}
