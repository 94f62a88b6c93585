//! Automatic compaction: the leader proposes compactions according to the settings.
//!
//! Every node tracks the age of revisions, so that a new leader already has this information. If a client or an earlier
//! leader has already compacted further, the state machine rejects the command, which is harmless.
//!
//! The ages are saved in a file, so that restarts do not reset them. They count only the time in which the node has run,
//! so a wrong wall clock cannot cause an early compaction, and the loss of the file only delays one.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::clock::Clock;
use engine::requests::RequestHandle;
use engine::throttle::KeyspaceThrottle;
use paxos::Time;
use settings::{Retention, Settings};
use status::Role;
use storage::machine::reply::CommandResult;
use storage::machine::{Command, Compact, Reader};
use storage::tables::RocksTables;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use crate::number_file;

/// The name of the file in the log's directory. Each row is a sample: the running time in nanoseconds, and the revision.
const FILE: &str = "REVISION-AGES";

/// The maximum number of samples. With this many, age-based retention is accurate to a thousandth of the configured
/// age.
const MAX_SAMPLES: u32 = 1000;

/// Decides at which revision the store may be compacted.
struct CompactionSchedule {
    keep: Retention,
    /// Samples of the store's revision over time, oldest first. Samples that are no longer needed are dropped.
    samples: VecDeque<(Time, i64)>,
}

impl CompactionSchedule {
    fn new(keep: Retention) -> CompactionSchedule {
        CompactionSchedule {
            keep,
            samples: VecDeque::new(),
        }
    }

    /// Loads the samples of earlier processes, and returns the running time at which this one continues.
    fn load(&mut self, dir: &Path) -> Time {
        let rows = number_file::load(dir, FILE).unwrap_or_else(|error| {
            warn!(%error, file = FILE, "cannot read the ages of revisions, counting from zero");
            Vec::new()
        });
        let samples = rows
            .into_iter()
            .map(|[at, revision]| (Time(at), revision.cast_signed()));
        self.samples = samples.collect();
        self.samples.back().map_or(Time(0), |(at, _)| *at)
    }

    async fn save(&self, dir: &Path) {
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
    fn observe(&mut self, now: Time, revision: i64) -> Option<i64> {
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

    fn add_sample(&mut self, now: Time, revision: i64, age: Duration) {
        let spacing = age / MAX_SAMPLES;
        if self.samples.back().is_none_or(|(last, _)| *last + spacing <= now) {
            self.samples.push_back((now, revision));
        }
    }
}

/// Runs until `stop` becomes true.
pub(super) async fn run(
    settings: Arc<Settings>,
    clock: Clock,
    reader: Reader<RocksTables>,
    requests: RequestHandle,
    share: KeyspaceThrottle,
    mut stop: watch::Receiver<bool>,
) {
    let (compaction, timeout) = (settings.compaction, settings.timing.request_timeout);
    if compaction.keep == Retention::Everything {
        return;
    }
    let mut schedule = CompactionSchedule::new(compaction.keep);
    let (resumed_at, started_at) = (schedule.load(&settings.data_dir), clock.now());
    let mut rounds = interval(compaction.interval);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            _ = rounds.tick() => {}
        }
        let progress = reader.progress();
        let last_sample = schedule.samples.back().copied();
        let due = schedule.observe(resumed_at + clock.now().since(started_at), progress.revision.0);
        if schedule.samples.back().copied() != last_sample && progress.revision.0 > progress.compacted {
            schedule.save(&settings.data_dir).await;
        }
        let Some(revision) = due.filter(|revision| *revision > progress.compacted) else {
            continue;
        };
        let status = requests.status();
        if status.role != Role::Leader || status.is_quarantined() {
            continue;
        }
        let command = Command::Compact(Compact { revision });
        share.count_write();
        match requests.propose(command.encode(), timeout).await {
            Ok(CommandResult { result: Ok(_), .. }) => info!(revision, "automatic compaction complete"),
            Ok(CommandResult {
                result: Err(reason), ..
            }) => info!(revision, %reason, "automatic compaction skipped"),
            Err(failure) => warn!(revision, error = %failure, "automatic compaction failed, will retry"),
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
