//! Asks a keyspace's leader whether the end of its archive is also its state at a later time.
//!
//! The archive ends with the last change, so the bucket alone cannot tell an idle keyspace from failing uploads.

use std::time::{Duration, Instant};

use archive::{History, Timestamp};
use paxos::Slot;
use status::NodeStatus;

use super::live::LiveCluster;
use super::origin::find_backup;

/// How long the leader may take to check its newest entries for changes.
const TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns whether the leader confirms that nothing has changed between the end of the archive and `time`. The archive
/// ends with `revision` and `last_slot`.
pub(super) fn confirm(
    live: &LiveCluster<'_>,
    history: &History,
    revision: i64,
    last_slot: Slot,
    time: Timestamp,
) -> bool {
    if live.default.is_err() || time > Timestamp::now() {
        return false;
    }
    let deadline = Instant::now() + TIMEOUT;
    let mut previous: Option<(NodeStatus, Duration)> = None;
    // The last slot that can precede `time`. It is set once, because even an idle log grows.
    let mut needed_slot = None;
    while Instant::now() < deadline {
        let elapsed = Timestamp::now().since(time);
        let Some(leader) = fetch_leader(live, history) else {
            return false;
        };
        let Some(covered_slot) = find_covered_slot(&leader, revision, last_slot) else {
            return false;
        };
        if previous.is_some_and(|(earlier, elapsed)| is_current(&leader, &earlier, elapsed)) {
            needed_slot.get_or_insert(leader.chosen);
        }
        if needed_slot.is_some_and(|needed| needed <= covered_slot) {
            return true;
        }
        previous = Some((leader, elapsed));
        std::thread::sleep(POLL_INTERVAL);
    }
    false
}

/// Returns whether a running leader knows of changes after this end of the archive, or fails to archive.
pub(super) fn has_later_changes(live: &LiveCluster<'_>, history: &History, revision: i64, last_slot: Slot) -> bool {
    let leader = live.default.as_ref().ok().and_then(|_| fetch_leader(live, history));
    leader.is_some_and(|leader| find_covered_slot(&leader, revision, last_slot).is_none())
}

/// Returns the status of the leader that archives to `history`.
fn fetch_leader(live: &LiveCluster<'_>, history: &History) -> Option<NodeStatus> {
    let mut replicas = live.fetch_replicas(&history.id().keyspace).ok()?;
    if replicas.leader().is_none() {
        replicas.discover_members(live.nodes.timeout);
    }
    let leader = replicas.leader()?;
    find_backup(leader, history).map(|_| leader.clone())
}

/// Returns the slot up to which the leader has found no change after this end of the archive, or `None` if it knows of
/// one or cannot tell. Changes of leases and users make no revision, and no lag before the archiver's next round.
fn find_covered_slot(leader: &NodeStatus, revision: i64, last_slot: Slot) -> Option<u64> {
    let backup = leader.backup.as_ref().filter(|backup| backup.error.is_none())?;
    let is_unchanged = leader.revision == revision && backup.lag_seconds == 0.0 && backup.archived_slot <= last_slot.0;
    backup.covered_slot.filter(|_| is_unchanged)
}

/// Returns whether `status` has all writes up to a time, given an `earlier` status that was requested `elapsed` after
/// that time. A node that hangs repeats its last status, and one that is cut off may have been replaced.
fn is_current(status: &NodeStatus, earlier: &NodeStatus, elapsed: Duration) -> bool {
    status.node == earlier.node
        && status.uptime_seconds > earlier.uptime_seconds
        && status
            .stale_ms
            .is_some_and(|stale| Duration::from_millis(stale) <= elapsed)
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;
    use status::BackupStatus;

    use super::*;

    #[test]
    fn a_keyspace_with_a_change_outside_the_archive_is_not_idle() {
        for (revision, archived_slot, lag_seconds, error, expected) in [
            (5, 9, 0.0, None, true),
            (6, 9, 0.0, None, false),
            (4, 8, 0.0, None, false),
            (5, 10, 0.0, None, false),
            (5, 9, 0.5, None, false),
            (5, 9, 0.0, Some("access denied".to_owned()), false),
        ] {
            let backup = Some(BackupStatus {
                archived_slot,
                covered_slot: Some(12),
                lag_seconds,
                error,
                ..BackupStatus::default()
            });
            let leader = NodeStatus {
                revision,
                backup,
                ..NodeStatus::default()
            };
            assert_eq!(
                find_covered_slot(&leader, 5, Slot(9)),
                expected.then_some(12),
                "{leader:?}"
            );
        }
    }

    #[test]
    fn a_leader_that_hangs_or_is_cut_off_confirms_nothing() {
        let status = |node, uptime_seconds, stale_ms| NodeStatus {
            node: NodeId(node),
            uptime_seconds,
            stale_ms,
            ..NodeStatus::default()
        };
        let confirms = |later| is_current(&later, &status(1, 7, Some(0)), Duration::from_secs(1));
        assert!(confirms(status(1, 8, Some(100))));
        assert!(!confirms(status(1, 7, Some(0))));
        assert!(!confirms(status(1, 8, Some(1001))));
        assert!(!confirms(status(1, 8, None)));
        assert!(!confirms(status(2, 8, Some(100))));
    }
}
