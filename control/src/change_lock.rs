//! Mutual exclusion of administrators' changes that could invalidate each other's assessment (M1).
//!
//! Epochs order the changes of one log, but nothing orders those of two logs. So a node first announces its change, and
//! then asks its peers for their announcements. Of two concurrent changes, at least one sees the other. This needs no
//! quorum, and a node that crashes leaves no lock behind.

use serde::{Deserialize, Serialize};

use crate::mutant::{ControlMutant, mutated};
use crate::view::DEFAULT_KEYSPACE;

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
            Some(first) if first < self => LockDecision::Yield,
            Some(_) => LockDecision::Wait,
        }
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
}
