//! The driver's part in continuous backup: dating applied slots, and keeping unarchived slots in the journal.

use std::time::Duration;

use status::DiskStatus;

use super::Driver;
use crate::backup::ProgressSample;
use crate::steady_clock::ClockReading;

/// A state that is staler than this, beyond the delay of heartbeats, cannot date the entries that it applies.
const MAX_STALENESS: Duration = Duration::from_secs(2);

/// With a lag above this many seconds, the journal is no longer kept for the archive if the disk is nearly full.
const MAX_LAG_WHEN_SHORT_OF_SPACE: f64 = 30.0;

impl Driver {
    /// Records what is applied at this time. The core must not have been told yet, so that its staleness bounds the age
    /// of the new entries (D6).
    pub(super) fn sample_backup_progress(&self) {
        let backup = &self.publisher.backup;
        // This is read before the progress, so that an import never seems to have finished at an earlier slot.
        let import = self.publisher.reader.copy_progress();
        let is_importing = import.map_or(self.publisher.fixed.restoring, |import| !import.open);
        // The clock is read last, so that a sample never includes a write that was made after its time.
        let progress = self.publisher.reader.progress();
        // The placement is read after the progress, so that it is at least as new.
        if let Some(adopted) = self.publisher.reader.placement() {
            backup.record_placement(adopted);
        }
        let limit = MAX_STALENESS + 2 * self.publisher.settings.timing.heartbeat_interval;
        let late = self.replica.staleness(self.clock.now()).is_none_or(|age| age > limit);
        let time = backup.steady_time(ClockReading::now);
        backup.record(ProgressSample {
            progress,
            time,
            late,
            is_importing,
        });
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
