//! The driver's part in continuous backup: dating applied slots.

use std::time::Duration;

use super::Driver;
use crate::backup::ProgressSample;
use crate::steady_clock::ClockReading;

/// A state that is staler than this, beyond the delay of heartbeats, cannot date the entries that it applies.
const MAX_STALENESS: Duration = Duration::from_secs(2);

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
}
