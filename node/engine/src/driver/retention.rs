//! Adapts to the free disk space what the journal retains for the archive and for other members.

use status::DiskStatus;

use super::Driver;

/// With a lag above this many seconds, the journal is no longer kept for the archive if the disk is nearly full.
const MAX_LAG_WHEN_SHORT_OF_SPACE: f64 = 30.0;

impl Driver {
    /// Tells the core which slots the archiver still needs, and how much it may keep for other members.
    pub(super) fn update_log_retention(&mut self) {
        let backup = &self.publisher.backup;
        let disk = *self.publisher.space.borrow();
        let is_affordable = || can_retain(disk, backup.status().map_or(0.0, |status| status.lag_seconds));
        let after = backup.retained_after().filter(|_| is_affordable());
        self.replica.retain_log_after(after);
        self.replica.limit_peer_retention(peer_retention_limit(disk));
    }
}

/// Returns whether the journal may grow for the archive. An unreachable bucket must not fill the disk, which would stop
/// all writes.
fn can_retain(disk: DiskStatus, lag_seconds: f64) -> bool {
    disk.free_bytes >= disk.reserve_bytes.saturating_mul(2) || lag_seconds <= MAX_LAG_WHEN_SHORT_OF_SPACE
}

/// Returns how many bytes a nearly full disk keeps for members that are behind. A member that is down must not stop all
/// writes, so the limit applies shortly before the `NOSPACE` alarm is raised, and until it clears.
fn peer_retention_limit(disk: DiskStatus) -> Option<u64> {
    let reserve = disk.reserve_bytes;
    (disk.free_bytes < reserve.saturating_add(reserve / 8)).then_some(reserve / 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(free_bytes: u64) -> DiskStatus {
        DiskStatus {
            free_bytes,
            total_bytes: 1000,
            reserve_bytes: 100,
            enough: true,
        }
    }

    #[test]
    fn only_a_nearly_full_disk_limits_the_log_for_other_members() {
        assert_eq!(
            [112, 111, 0].map(disk).map(peer_retention_limit),
            [None, Some(6), Some(6)]
        );
        assert_eq!(peer_retention_limit(DiskStatus::default()), None, "not measured yet");
    }

    #[test]
    fn a_nearly_full_disk_keeps_slots_only_for_a_working_archiver() {
        assert!(can_retain(disk(200), 3600.0));
        assert!(can_retain(disk(199), 3.0));
        assert!(!can_retain(disk(199), 31.0));
    }
}
