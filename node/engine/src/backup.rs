//! The data that a log's driver shares with the archiver of continuous backup, which is in the crate `archiver`.
//!
//! Log entries have no time, so the driver records which slot was applied in each second, and under which placement. It
//! also reads how much of the journal the archiver still needs, publishes the archiver's status, and answers followers'
//! queries about it. The lock is never held during I/O, so the driver never waits for the bucket.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use paxos::Slot;
use status::BackupStatus;
use storage::machine::{AdoptedPlacement, ApplyProgress, PlacementBackup};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::steady_clock::{ClockReading, SteadyClock};

/// The query with which a follower asks its leader for the archiver's report (K2). A leader without continuous
/// backup does not respond.
pub const REPORT_QUERY: Bytes = Bytes::from_static(b"b");

/// Like [`REPORT_QUERY`], from a follower whose journal lacks unarchived slots, because it has installed a snapshot.
/// The leader then uploads even slots that change nothing. Otherwise that follower would leave a gap when it leads.
pub const FLUSH_QUERY: Bytes = Bytes::from_static(b"bf");

/// The maximum number of samples. Beyond it, every second sample of the older half is dropped.
const MAX_SAMPLES: usize = 4096;

/// The progress of the state machine at one time.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ProgressSample {
    /// What was applied.
    pub progress: ApplyProgress,
    /// The Unix time, which was read after `progress`.
    pub time: Duration,
    /// Whether the entries since the previous sample may have been committed much earlier than `time`, or the clock has
    /// jumped.
    pub late: bool,
    /// Whether a restore or migration into the keyspace was unfinished.
    pub is_importing: bool,
}

/// The progress of one log's continuous backup.
pub struct BackupProgress {
    state: Mutex<ProgressState>,
    /// The adopted placement, which is never older than the newest sample.
    placement: watch::Sender<Option<Arc<AdoptedPlacement>>>,
}

struct ProgressState {
    /// The last sample of each second, for the slots that are not archived yet.
    samples: VecDeque<ProgressSample>,
    /// The slot of the newest sample that was dropped. An archive that ends before it lacks some times.
    dropped: Slot,
    /// The previous destination, and the newest sample when the placement changed it.
    superseded: Option<(PlacementBackup, ProgressSample)>,
    clock: SteadyClock,
    /// Whether the clock was in doubt at any time since the newest sample.
    has_clock_jumped: bool,
    retained_after: Option<Slot>,
    /// `None` while the log is not archived.
    status: Option<BackupStatus>,
    lagging_since: Option<Instant>,
    report: Bytes,
    is_flush_requested: bool,
}

impl BackupProgress {
    /// Creates the progress of an archiver that does not know the archive yet, and so needs the whole journal. Without
    /// a `status`, the log is not archived.
    #[must_use]
    pub fn new(status: Option<BackupStatus>) -> BackupProgress {
        let state = ProgressState {
            samples: VecDeque::new(),
            dropped: Slot::ZERO,
            superseded: None,
            clock: SteadyClock::default(),
            has_clock_jumped: false,
            retained_after: status.is_some().then_some(Slot::ZERO),
            lagging_since: status.is_some().then(Instant::now),
            status,
            report: Bytes::new(),
            is_flush_requested: false,
        };
        BackupProgress {
            state: Mutex::new(state),
            placement: watch::Sender::new(None),
        }
    }

    /// Records the adopted placement. The driver calls this before it records the slots that it applies to.
    pub fn record_placement(&self, adopted: Arc<AdoptedPlacement>) {
        if self.placement().is_some_and(|known| known.version >= adopted.version) {
            return;
        }
        // The lock also covers the new placement, so that `disable` sees either both changes or none.
        let mut state = self.state.lock();
        if has_own_url(&adopted) {
            // After a restart, the journal must not be trimmed before the archiver has learned of the URL.
            state.retained_after.get_or_insert(Slot::ZERO);
        }
        let previous = self
            .placement()
            .map(|known| known.rule.backup.clone())
            .unwrap_or_default();
        if previous != adopted.rule.backup {
            state.superseded = state.samples.back().map(|sample| (previous, *sample));
        }
        self.placement.send_replace(Some(adopted));
    }

    /// Returns the last sample that may be archived to `choice`, if that is the previous destination.
    #[must_use]
    pub fn last_sample_for(&self, choice: &PlacementBackup) -> Option<ProgressSample> {
        let (previous, sample) = self.state.lock().superseded.clone()?;
        (previous == *choice).then_some(sample)
    }

    /// Returns the newest placement that was recorded.
    #[must_use]
    pub fn placement(&self) -> Option<Arc<AdoptedPlacement>> {
        self.placement.borrow().clone()
    }

    /// Returns a receiver that is notified of each new placement.
    #[must_use]
    pub fn watch_placement(&self) -> watch::Receiver<Option<Arc<AdoptedPlacement>>> {
        self.placement.subscribe()
    }

    /// Returns the Unix time for samples and bases. It follows a jump of the wall clock only once that has lasted.
    pub fn steady_time(&self, read_clocks: impl FnOnce() -> ClockReading) -> Duration {
        let mut state = self.state.lock();
        let (time, is_doubtful) = state.clock.read(read_clocks());
        state.has_clock_jumped |= is_doubtful;
        time
    }

    /// Records a sample. It replaces an earlier one from the same second, or any earlier one while the log is not
    /// archived.
    pub fn record(&self, mut sample: ProgressSample) {
        let state = &mut *self.state.lock();
        let (last, samples) = (state.samples.back().copied(), &mut state.samples);
        if last.is_some_and(|last| last.progress.applied >= sample.progress.applied) {
            return;
        }
        sample.late |= std::mem::take(&mut state.has_clock_jumped);
        if let Some(last) = last {
            if state.status.is_none() {
                state.dropped = last.progress.applied;
                samples.pop_back();
            } else if (last.time.as_secs(), last.late) == (sample.time.as_secs(), sample.late) {
                samples.pop_back();
            }
        }
        samples.push_back(sample);
        if samples.len() > MAX_SAMPLES {
            let mut index = 0;
            samples.retain_mut(|sample| {
                index += 1;
                sample.late |= index <= MAX_SAMPLES / 2;
                index > MAX_SAMPLES / 2 || index % 2 == 0
            });
        }
    }

    /// Drops all samples, because their state has diverged.
    pub fn discard_samples(&self) {
        let mut state = self.state.lock();
        state.samples.clear();
        state.superseded = None;
    }

    /// Returns the newest sample.
    #[must_use]
    pub fn newest_sample(&self) -> Option<ProgressSample> {
        self.state.lock().samples.back().copied()
    }

    /// Returns the samples of the slots after `slot`, oldest first.
    #[must_use]
    pub fn samples_after(&self, slot: Slot) -> Vec<ProgressSample> {
        let state = self.state.lock();
        let first = state.samples.partition_point(|sample| sample.progress.applied <= slot);
        let mut samples: Vec<_> = state.samples.range(first..).copied().collect();
        if let Some(oldest) = samples.first_mut() {
            oldest.late |= slot < state.dropped;
        }
        samples
    }

    /// Drops the samples up to `slot`, except the newest sample.
    pub fn drop_samples_up_to(&self, slot: Slot) {
        self.state.lock().drop_samples_up_to(slot);
    }

    /// Notes that the log is not archived: it has no status, and the journal keeps nothing for it. Does nothing if the
    /// placement has a URL, which the caller has not seen yet.
    pub fn disable(&self) {
        let mut state = self.state.lock();
        if self.placement().is_some_and(|adopted| has_own_url(&adopted)) {
            return;
        }
        (state.status, state.lagging_since, state.retained_after) = (None, None, None);
        state.drop_samples_up_to(Slot(u64::MAX));
    }

    /// Asks the journal to keep the slots after `slot`, within its limits. `None` ends that.
    pub fn retain_after(&self, slot: Option<Slot>) {
        self.state.lock().retained_after = slot;
    }

    /// Returns the value of [`BackupProgress::retain_after`].
    #[must_use]
    pub fn retained_after(&self) -> Option<Slot> {
        self.state.lock().retained_after
    }

    /// Sets the status, and the response to [`REPORT_QUERY`]. The lag keeps growing from `lagging_since`, also while
    /// the archiver waits for the bucket.
    pub fn publish(&self, status: BackupStatus, lagging_since: Option<Instant>, report: Bytes) {
        let mut state = self.state.lock();
        (state.status, state.lagging_since, state.report) = (Some(status), lagging_since, report);
    }

    /// Returns the current status, or `None` if the log is not archived.
    #[must_use]
    pub fn status(&self) -> Option<BackupStatus> {
        let state = self.state.lock();
        Some(BackupStatus {
            lag_seconds: state.lag().as_millis() as f64 / 1000.0,
            ..state.status.clone()?
        })
    }

    /// Returns the response to a query, or `None` if it is another query or the log is not archived. The response is
    /// the current lag in milliseconds as a little-endian `u64`, followed by the archiver's report.
    #[must_use]
    pub fn answer(&self, query: &Bytes) -> Option<Bytes> {
        let mut state = self.state.lock();
        if (*query != REPORT_QUERY && *query != FLUSH_QUERY) || state.status.is_none() {
            return None;
        }
        state.is_flush_requested |= *query == FLUSH_QUERY;
        let lag = u64::try_from(state.lag().as_millis()).unwrap_or(u64::MAX);
        Some([&lag.to_le_bytes()[..], &state.report].concat().into())
    }

    /// Returns whether a [`FLUSH_QUERY`] has arrived since the last call.
    #[must_use]
    pub fn take_flush_request(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_flush_requested)
    }

    /// Splits a response into the lag and the report.
    #[must_use]
    pub fn parse_answer(answer: &[u8]) -> Option<(Duration, &[u8])> {
        let (lag, report) = answer.split_first_chunk()?;
        Some((Duration::from_millis(u64::from_le_bytes(*lag)), report))
    }
}

fn has_own_url(adopted: &AdoptedPlacement) -> bool {
    matches!(adopted.rule.backup, PlacementBackup::Url(_))
}

impl ProgressState {
    fn drop_samples_up_to(&mut self, slot: Slot) {
        let archived = self.samples.partition_point(|sample| sample.progress.applied <= slot);
        let count = archived.min(self.samples.len().saturating_sub(1));
        if let Some(newest) = self.samples.drain(..count).next_back() {
            self.dropped = newest.progress.applied;
        }
    }

    fn lag(&self) -> Duration {
        self.lagging_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use quorum::Epoch;
    use storage::machine::{PlacementRule, Revision};

    use super::*;

    fn sample(slot: u64, millis: u64) -> ProgressSample {
        let progress = ApplyProgress {
            applied: Slot(slot),
            revision: Revision(1),
            digest: 0,
            compacted: -1,
        };
        ProgressSample {
            progress,
            time: Duration::from_millis(millis),
            late: false,
            is_importing: false,
        }
    }

    #[test]
    fn the_last_sample_of_each_second_is_kept_until_it_is_archived() {
        let backup = BackupProgress::new(Some(BackupStatus::default()));
        for (slot, millis) in [(1, 100), (2, 999), (3, 1000), (4, 1500), (4, 7000), (5, 9000)] {
            backup.record(sample(slot, millis));
        }
        let kept = [sample(2, 999), sample(4, 1500), sample(5, 9000)];
        assert_eq!(backup.samples_after(Slot(0)), kept);
        assert_eq!(backup.samples_after(Slot(2)), kept[1..]);
        backup.drop_samples_up_to(Slot(9));
        assert_eq!(backup.samples_after(Slot(4)), kept[2..]);
        assert_eq!(
            backup.samples_after(Slot(0)),
            [ProgressSample { late: true, ..kept[2] }]
        );
    }

    #[test]
    fn a_log_that_is_not_archived_keeps_one_sample_and_no_slots() {
        let backup = BackupProgress::new(Some(BackupStatus::default()));
        (1..=3).for_each(|second| backup.record(sample(second, second * 1000)));
        backup.disable();
        (4..=6).for_each(|second| backup.record(sample(second, second * 1000)));
        assert_eq!(
            backup.samples_after(Slot(0)),
            [ProgressSample {
                late: true,
                ..sample(6, 6000)
            }]
        );
        assert_eq!((backup.retained_after(), backup.answer(&REPORT_QUERY)), (None, None));
    }

    #[test]
    fn a_url_that_is_recorded_while_the_archiver_starts_keeps_the_slots() {
        let backup = BackupProgress::new(None);
        let adopt = |version, choice| {
            let rule = PlacementRule {
                backup: choice,
                ..PlacementRule::default()
            };
            let epoch = Epoch(1);
            backup.record_placement(Arc::new(AdoptedPlacement { version, rule, epoch }));
            backup.disable();
            backup.retained_after()
        };
        assert_eq!(adopt(1, PlacementBackup::Url("s3://own".to_owned())), Some(Slot::ZERO));
        assert_eq!(adopt(2, PlacementBackup::None), None);
    }

    #[test]
    fn a_long_outage_makes_only_old_samples_coarse_and_marks_them() {
        let backup = BackupProgress::new(Some(BackupStatus::default()));
        (1..=50_000).for_each(|second| backup.record(sample(second, second * 1000)));
        let samples = backup.samples_after(Slot(0));
        assert!(samples.len() <= MAX_SAMPLES);
        for pair in samples.windows(2) {
            let is_exact = pair[1].progress.applied == pair[0].progress.applied.next();
            assert_eq!(pair[1].late, !is_exact, "{pair:?}");
        }
        assert!(samples.iter().rev().take(MAX_SAMPLES / 2).all(|sample| !sample.late));
    }
}
