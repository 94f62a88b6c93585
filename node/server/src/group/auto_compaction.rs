//! Automatic compaction: the leader proposes compactions according to the settings.
//!
//! Every node tracks the age of revisions, so that a new leader already has this information. If a client or an earlier
//! leader has already compacted further, the state machine rejects the command, which is harmless.

use std::collections::VecDeque;
use std::time::Duration;

use base::clock::Clock;
use engine::requests::RequestHandle;
use engine::throttle::KeyspaceThrottle;
use paxos::Time;
use settings::{CompactionSettings, Retention};
use status::Role;
use storage::machine::{Command, CommandResult, Compact, Reader};
use storage::tables::RocksTables;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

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
    settings: CompactionSettings,
    clock: Clock,
    reader: Reader<RocksTables>,
    requests: RequestHandle,
    share: KeyspaceThrottle,
    timeout: Duration,
    mut stop: watch::Receiver<bool>,
) {
    if settings.keep == Retention::Everything {
        return;
    }
    let mut schedule = CompactionSchedule::new(settings.keep);
    let mut rounds = interval(settings.interval);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            _ = rounds.tick() => {}
        }
        let progress = reader.progress();
        let due = schedule.observe(clock.now(), progress.revision.0);
        let Some(revision) = due.filter(|revision| *revision > progress.compacted) else {
            continue;
        };
        if requests.status().role != Role::Leader {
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
