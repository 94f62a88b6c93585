//! The driver's part in continuous backup: dating applied slots, and keeping unarchived slots in the journal.

use base::clock::unix_time;
use status::DiskStatus;

use super::Driver;
use crate::backup::ProgressSample;

/// With a lag above this many seconds, the journal is no longer kept for the archive if the disk is nearly full.
const MAX_LAG_WHEN_SHORT_OF_SPACE: f64 = 30.0;

impl Driver {
    /// Records what is applied at this time.
    pub(super) fn sample_backup_progress(&self) {
        let backup = &self.publisher.backup;
        // The clock is read last, so that a sample never includes a write that was made after its time.
        let progress = self.publisher.reader.progress();
        // The placement is read after the progress, so that it is at least as new.
        if let Some(adopted) = self.publisher.reader.placement() {
            backup.record_placement(adopted);
        }
        let late = !self.publisher.status.borrow().is_current();
        let time = unix_time();
        backup.record(ProgressSample { progress, time, late });
    }

    /// Tells the core which slots the archiver still needs.
    pub(super) fn retain_unarchived_slots(&mut self) {
        let backup = &self.publisher.backup;
        let disk = *self.publisher.space.borrow();
        let is_affordable = || can_retain(disk, backup.status().map_or(0.0, |status| status.lag_seconds));
        let after = backup.retained_after().filter(|_| is_affordable());
        self.replica.retain_log_after(after);
    }
}

/// Returns whether the journal may grow for the archive. An unreachable bucket must not fill the disk, which would stop
/// all writes.
fn can_retain(disk: DiskStatus, lag_seconds: f64) -> bool {
    disk.free_bytes >= disk.reserve_bytes.saturating_mul(2) || lag_seconds <= MAX_LAG_WHEN_SHORT_OF_SPACE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nearly_full_disk_keeps_slots_only_for_a_working_archiver() {
        let disk = |free_bytes| DiskStatus {
            free_bytes,
            total_bytes: 1000,
            reserve_bytes: 100,
            enough: true,
        };
        assert!(can_retain(disk(200), 3600.0));
        assert!(can_retain(disk(199), 3.0));
        assert!(!can_retain(disk(199), 31.0));
    }
}
