//! Tracks whether a replica has caught up for the first time since it started.
//!
//! Its lag does not tell: that is zero until a leader reports its progress, and even a few missing slots may need a
//! snapshot.

use std::time::{Duration, Instant};

use crate::NodeStatus;

/// How long a replica waits for a leader. Readiness must not depend on a quorum.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// After this time only the lag and snapshots count, so that one stuck keyspace does not keep a node unready.
const APPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The progress of a replica that has not caught up since it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitialSync {
    started: Instant,
    /// The last chosen slot when the replica first knew a leader.
    pub target: Option<u64>,
}

impl InitialSync {
    /// Returns the progress at `now`, or `None` once the wait has ended.
    #[must_use]
    pub fn advance(previous: &NodeStatus, current: &NodeStatus, now: Instant) -> Option<InitialSync> {
        let mut sync = if previous.recovered {
            previous.initial_sync?
        } else {
            InitialSync {
                started: now,
                target: None,
            }
        };
        let waited = now - sync.started;
        if current.leader.is_none() {
            return (waited < LEADER_TIMEOUT).then_some(sync);
        }
        let target = *sync.target.get_or_insert(current.applied + current.lag());
        (current.applied < target && waited < APPLY_TIMEOUT).then_some(sync)
    }
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;

    use super::*;

    /// Returns whether the replica waits after each step: a second, a leader, and the chosen and applied slots.
    fn waits<const N: usize>(steps: [(u64, Option<u64>, u64, u64); N]) -> [bool; N] {
        let (mut previous, started) = (NodeStatus::default(), Instant::now());
        steps.map(|(second, leader, known_chosen, applied)| {
            let mut current = NodeStatus {
                recovered: true,
                leader: leader.map(NodeId),
                known_chosen,
                applied,
                ..NodeStatus::default()
            };
            current.initial_sync = InitialSync::advance(&previous, &current, started + Duration::from_secs(second));
            previous = current;
            previous.initial_sync.is_some()
        })
    }

    #[test]
    fn a_replica_waits_once_for_what_its_first_leader_had_chosen() {
        let steps = [
            (0, None, 5, 5),
            (1, Some(1), 9, 5),
            (8, Some(1), 20, 8),
            (9, Some(1), 30, 9),
            (9, Some(2), 40, 9),
        ];
        assert_eq!(waits(steps), [true, true, true, false, false]);
    }

    #[test]
    fn the_wait_ends_without_a_leader_and_without_progress() {
        assert_eq!(
            waits([(0, None, 5, 5), (5, None, 5, 5), (6, Some(1), 9, 5)]),
            [true, false, false]
        );
        assert_eq!(waits([(0, Some(1), 9, 5), (6, None, 9, 5)]), [true, false]);
        assert_eq!(waits([(0, Some(1), 9, 5), (60, Some(1), 9, 5)]), [true, false]);
    }
}
