//! Adapts to the free disk space what the journal retains for the archive and for other members.

use std::time::Duration;

use base::space::has_enough_space;
use paxos::Slot;
use paxos::effect::Input;
use status::DiskStatus;
use tracing::warn;

use super::Driver;

/// If the archive's next upload is overdue by more than this many seconds, a nearly full disk keeps little log for it.
const MAX_OVERDUE_SECONDS: f64 = 30.0;

/// Even a full disk keeps this much log for other members and for the archive. It is small enough for the journal to
/// compact its files.
const MIN_RETENTION_BYTES: u64 = 16 << 20;

impl Driver {
    /// Tells the core which slots the archiver still needs, and how much it may keep for other members.
    pub(super) fn update_log_retention(&mut self) {
        let now = self.clock.now();
        let backup = &self.publisher.backup;
        let disk = *self.publisher.space.borrow();

        let interval = self.publisher.settings.backup.interval;
        let is_affordable = || can_retain(disk, backup.status().map_or(0.0, |status| status.lag_seconds), interval);
        let is_small = |after: Slot| {
            let log = self.replica.status();
            is_small_backlog(after, log.trimmed, log.journal_bytes)
        };
        let after = backup
            .retained_after()
            .filter(|after| is_affordable() || is_small(*after));
        self.replica.handle_input(now, Input::RetainLogAfter(after));

        let limit = peer_retention_limit(disk, || self.publisher.reader.live_size());
        self.warn_of_retention_limit(limit);
        self.replica.handle_input(now, Input::LimitPeerRetention(limit));
    }

    /// Trims the journal up to `to`. A nearly full disk may get no further writes, so it waits for no larger trim.
    pub(super) fn trim_journal(&self, to: Slot) {
        if is_nearly_full(*self.publisher.space.borrow()) {
            self.journal.trim_immediately(to);
        } else {
            self.journal.trim(to);
        }
    }

    /// Logs the first time that the log exceeds the limit, in each period with a nearly full disk.
    fn warn_of_retention_limit(&mut self, limit: Option<u64>) {
        let Some(limit_bytes) = limit else {
            self.has_exceeded_retention = false;
            return;
        };

        let log_bytes = self.replica.status().journal_bytes;
        if log_bytes > limit_bytes && !self.has_exceeded_retention {
            self.has_exceeded_retention = true;
            warn!(
                log_bytes,
                limit_bytes, "disk is nearly full, trimming the log: lagging members may need a snapshot"
            );
        }
    }
}

/// Returns whether the journal may grow for the archive. An unreachable bucket must not fill the disk, which would stop
/// all writes.
fn can_retain(disk: DiskStatus, lag_seconds: f64, interval: Duration) -> bool {
    disk.free_bytes >= disk.reserve_bytes.saturating_mul(2)
        || lag_seconds <= interval.as_secs_f64() + MAX_OVERDUE_SECONDS
}

/// Returns whether the log still has all slots after `archived`, and is small enough to keep on any disk.
fn is_small_backlog(archived: Slot, trimmed: Slot, log_bytes: u64) -> bool {
    trimmed <= archived && log_bytes <= MIN_RETENTION_BYTES
}

/// Returns whether the `NOSPACE` alarm is raised, or soon will be.
fn is_nearly_full(disk: DiskStatus) -> bool {
    !has_enough_space(disk.free_bytes, disk.reserve_bytes, false)
}

/// Returns how many bytes a nearly full disk keeps for members that are behind. A member that is down must not stop all
/// writes, so the limit applies shortly before the `NOSPACE` alarm is raised, and until it clears.
///
/// A log that is smaller than the store is kept, because the member may have space for it but not for a snapshot.
fn peer_retention_limit(disk: DiskStatus, store_bytes: impl FnOnce() -> u64) -> Option<u64> {
    is_nearly_full(disk).then(|| store_bytes().max(MIN_RETENTION_BYTES))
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
    fn a_nearly_full_disk_keeps_only_a_log_that_is_smaller_than_a_snapshot() {
        assert_eq!(peer_retention_limit(disk(112), || 0), None);
        assert_eq!(peer_retention_limit(disk(111), || 0), Some(16 << 20));
        assert_eq!(peer_retention_limit(disk(0), || 5 << 30), Some(5 << 30));
        assert_eq!(
            peer_retention_limit(DiskStatus::default(), || 0),
            None,
            "not measured yet"
        );
    }

    #[test]
    fn a_nearly_full_disk_keeps_slots_only_for_a_working_archiver() {
        let second = Duration::from_secs(1);
        assert!(can_retain(disk(200), 3600.0, second));
        assert!(can_retain(disk(199), 3.0, second));
        assert!(!can_retain(disk(199), 32.0, second));
        assert!(can_retain(disk(199), 600.0, 600 * second));
    }

    #[test]
    fn a_small_backlog_is_kept_until_the_archive_has_a_gap() {
        assert!(is_small_backlog(Slot(7), Slot(7), 16 << 20));
        assert!(!is_small_backlog(Slot(7), Slot(7), 17 << 20));
        assert!(!is_small_backlog(Slot(7), Slot(8), 0));
    }
}
