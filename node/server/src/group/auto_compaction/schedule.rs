//! Tracks the age of revisions, and decides which of them the retention still covers.
//!
//! The ages are saved in a file, so that restarts do not reset them. They count only the time in which the node has
//! run, so a wrong wall clock cannot cause an early compaction, and the loss of the file only delays one.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use paxos::Time;
use settings::Retention;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::number_file;

/// The name of the file in the log's directory. Each row is a sample: the running time in nanoseconds, and the
/// revision.
const FILE: &str = "REVISION-AGES";

/// The maximum number of samples. With this many, age-based retention is accurate to a thousandth of the configured
/// age.
const MAX_SAMPLES: u32 = 1000;

/// Decides at which revision the store may be compacted.
pub(super) struct CompactionSchedule {
    keep: Retention,
    /// Samples of the store's revision over time, oldest first. Samples that are no longer needed are dropped.
    samples: VecDeque<(Time, i64)>,
}

impl CompactionSchedule {
    pub(super) fn new(keep: Retention) -> CompactionSchedule {
        CompactionSchedule {
            keep,
            samples: VecDeque::new(),
        }
    }

    /// Loads the samples of earlier processes, and returns the running time at which this one continues.
    pub(super) fn load(&mut self, dir: &Path) -> Time {
        let rows = number_file::load(dir, FILE).unwrap_or_else(|error| {
            warn!(%error, file = FILE, "cannot read the ages of revisions, counting from zero");
            Vec::new()
        });
        let samples = rows
            .into_iter()
            .map(|[at, revision]| (Time(at), revision.cast_signed()));
        self.samples = samples.collect();
        self.sampled_at().unwrap_or(Time(0))
    }

    pub(super) async fn save(&self, dir: &Path) {
        let rows = self
            .samples
            .iter()
            .map(|(at, revision)| [at.0, revision.cast_unsigned()]);
        let (dir, rows) = (dir.to_owned(), rows.collect::<Vec<_>>());
        if let Ok(Err(error)) = spawn_blocking(move || number_file::save(&dir, FILE, &rows)).await {
            warn!(%error, file = FILE, "cannot save the ages of revisions");
        }
    }

    /// Records the current revision. Returns the revision at which the store may be compacted, if any.
    pub(super) fn observe(&mut self, now: Time, revision: i64) -> Option<i64> {
        let due = match self.keep {
            Retention::Everything => None,
            Retention::Revisions(count) => Some(revision.saturating_sub(count)),
            Retention::Age(age) => {
                self.add_sample(now, revision, age);
                let old = |(at, _): &(Time, i64)| *at + age <= now;
                let count = self.samples.iter().take_while(|moment| old(moment)).count();
                // Of the samples that are at least `age` old, only the newest is needed: it gives the revision to
                // compact at.
                self.samples.drain(..count.saturating_sub(1));
                self.samples
                    .front()
                    .filter(|moment| old(moment))
                    .map(|(_, revision)| *revision)
            }
        };
        due.filter(|revision| *revision > 0)
    }

    /// Returns the time of the newest sample.
    pub(super) fn sampled_at(&self) -> Option<Time> {
        self.samples.back().map(|(at, _)| *at)
    }

    fn add_sample(&mut self, now: Time, revision: i64, age: Duration) {
        let spacing = age / MAX_SAMPLES;
        if self.samples.back().is_none_or(|(last, _)| *last + spacing <= now) {
            self.samples.push_back((now, revision));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000_000)
    }

    #[test]
    fn retention_by_revision_count() {
        let mut schedule = CompactionSchedule::new(Retention::Revisions(100));
        assert_eq!(schedule.observe(at(0), 50), None);
        assert_eq!(schedule.observe(at(1), 100), None);
        assert_eq!(schedule.observe(at(2), 101), Some(1));
        assert_eq!(schedule.observe(at(2), 1101), Some(1001));
        assert_eq!(
            CompactionSchedule::new(Retention::Everything).observe(at(3), 1000),
            None
        );
    }

    #[test]
    fn retention_by_age() {
        let mut schedule = CompactionSchedule::new(Retention::Age(Duration::from_secs(60)));
        assert_eq!(schedule.observe(at(0), 10), None);
        assert_eq!(schedule.observe(at(30), 20), None);
        assert_eq!(
            schedule.observe(at(59), 30),
            None,
            "it is unknown what was there a minute ago"
        );
        assert_eq!(schedule.observe(at(60), 40), Some(10));
        assert_eq!(schedule.observe(at(80), 50), Some(10));
        assert_eq!(schedule.observe(at(95), 60), Some(20));
        assert_eq!(schedule.observe(at(1000), 60), Some(60), "it was there since second 95");
    }

    #[tokio::test]
    async fn a_restart_neither_resets_nor_advances_the_ages() {
        let dir = tempfile::tempdir().expect("a directory");
        for (revision, due) in [(10, None), (20, None), (30, Some(10)), (40, Some(20))] {
            let mut schedule = CompactionSchedule::new(Retention::Age(Duration::from_secs(60)));
            let now = schedule.load(dir.path()) + Duration::from_secs(40);
            assert_eq!(schedule.observe(now, revision), due);
            schedule.save(dir.path()).await;
        }
    }

    #[test]
    fn the_number_of_samples_is_bounded() {
        let mut schedule = CompactionSchedule::new(Retention::Age(Duration::from_secs(100)));
        let mut compacted = 0;
        for round in 0..1_000_000u64 {
            let now = Time(round * 1_000_000);
            let due = schedule.observe(now, 1 + round as i64);
            assert!(
                schedule.samples.len() <= MAX_SAMPLES as usize + 2,
                "{}",
                schedule.samples.len()
            );
            if let Some(revision) = due {
                compacted = revision;
                assert!(
                    now.0 >= revision as u64 * 1_000_000 + 99_000_000_000,
                    "too young: {revision}"
                );
            }
        }
        assert!(compacted > 899_000, "{compacted}");
    }
}
