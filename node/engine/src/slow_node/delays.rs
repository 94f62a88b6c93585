//! Summarises a node's recent delays, from one sample per second.

use std::collections::VecDeque;
use std::time::Duration;

use storage::journal::SyncTotals;

/// The number of samples of each kind that are kept.
const WINDOW: usize = 6;

/// A sample of the disk expires after this many seconds. It must outlast several canary writes on an idle node.
const MAX_SYNC_AGE: u32 = 120;

/// The time to write a batch at this rate, in bytes per second, does not count as delay. Large batches are a sign of
/// load, not of a slow disk.
const MIN_WRITE_RATE: f64 = 20e6;

/// The CPU delay is the time that a node loses in addition to this much time in which it can run.
const CPU_REFERENCE: Duration = Duration::from_millis(100);

/// The kernel's statistics overstate the time of throttling, so at most this share of the time counts.
const MAX_THROTTLED_SHARE: f64 = 0.9;

/// What a node has measured in about one second.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sample {
    /// The mean duration of a journal sync, or `None` if there was no sync.
    pub(super) sync: Option<Duration>,
    /// How late timers were, per [`CPU_REFERENCE`] of waiting.
    pub(super) cpu: Duration,
    /// How long the cgroup was throttled, per [`CPU_REFERENCE`] of running.
    pub(super) throttling: Duration,
}

impl Sample {
    /// Creates the sample of an interval with these `syncs`, in which sleeps of `slept` in total took `elapsed`, and the
    /// cgroup was `throttled` for some of that time.
    pub(super) fn new(syncs: SyncTotals, slept: Duration, throttled: Duration, elapsed: Duration) -> Sample {
        let share = throttled.div_duration_f64(elapsed).min(MAX_THROTTLED_SHARE);
        let seconds = syncs.seconds - syncs.bytes / MIN_WRITE_RATE;
        let lateness = elapsed.saturating_sub(slept).div_duration_f64(slept);
        let duration = |seconds: f64| Duration::try_from_secs_f64(seconds).unwrap_or_default();
        Sample {
            sync: (syncs.count > 0).then(|| duration(seconds / syncs.count as f64)),
            cpu: duration(CPU_REFERENCE.as_secs_f64() * lateness),
            throttling: duration(CPU_REFERENCE.as_secs_f64() * share / (1.0 - share)),
        }
    }
}

/// The delay that a node adds to requests, by cause.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Delay {
    /// The duration of a journal sync.
    pub sync: Duration,
    /// How late timers are, per 100 ms of waiting.
    pub cpu: Duration,
    /// How long the cgroup's CPU limit throttles the node, per 100 ms of running.
    pub throttling: Duration,
}

impl Delay {
    /// Returns the largest of the delays. They are not added, because a lack of CPU time also prolongs syncs.
    #[must_use]
    pub fn longest(self) -> Duration {
        self.sync.max(self.cpu).max(self.throttling)
    }
}

/// The latest samples.
#[derive(Debug, Default)]
pub(super) struct DelayWindow {
    /// The syncs of the latest seconds that had any, each with the number of samples since then.
    syncs: VecDeque<(Duration, u32)>,
    samples: VecDeque<Sample>,
}

impl DelayWindow {
    pub(super) fn push(&mut self, sample: Sample) {
        self.syncs.iter_mut().for_each(|(_, age)| *age += 1);
        self.syncs.retain(|(_, age)| *age < MAX_SYNC_AGE);
        if let Some(sync) = sample.sync {
            self.syncs.push_front((sync, 0));
            self.syncs.truncate(WINDOW);
        }
        self.samples.push_front(sample);
        self.samples.truncate(WINDOW);
    }

    /// Returns the delay that all samples but one have reached. A node judges itself by this lower bound, so a short
    /// stall does not count.
    pub(super) fn sustained(&self) -> Delay {
        self.nth_highest(WINDOW - 2)
    }

    /// Returns the delay that only one sample has exceeded, or `None` if there are too few samples. Peers judge a node by
    /// this upper bound, so it counts as fast only if it is fast consistently.
    pub(super) fn peak(&self) -> Option<Delay> {
        (self.samples.len() >= WINDOW - 1).then(|| self.nth_highest(1))
    }

    fn nth_highest(&self, index: usize) -> Delay {
        let select = |mut values: Vec<Duration>| {
            values.sort_unstable_by(|one, other| other.cmp(one));
            values.get(index).copied().unwrap_or_default()
        };
        Delay {
            sync: select(self.syncs.iter().map(|(sync, _)| *sync).collect()),
            cpu: select(self.samples.iter().map(|sample| sample.cpu).collect()),
            throttling: select(self.samples.iter().map(|sample| sample.throttling).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn window_of_syncs(syncs: &[Option<u64>]) -> DelayWindow {
        let mut window = DelayWindow::default();
        for sync in syncs {
            window.push(Sample {
                sync: sync.map(millis),
                ..Sample::default()
            });
        }
        window
    }

    #[test]
    fn a_delay_is_sustained_after_five_of_six_samples_and_a_peak_after_two() {
        for (syncs, sustained, peak) in [
            (vec![300, 300, 300, 300], 0, None),
            (vec![300, 300, 300, 300, 300], 300, Some(300)),
            (vec![1, 1, 5000, 1, 1, 1], 1, Some(1)),
            (vec![1, 1, 1, 1, 300, 300], 1, Some(300)),
            (vec![1, 1, 300, 300, 300, 300], 1, Some(300)),
            (vec![1, 300, 300, 1, 300, 300, 300], 300, Some(300)),
        ] {
            let window = window_of_syncs(&syncs.iter().copied().map(Some).collect::<Vec<_>>());
            let found = (window.sustained().longest(), window.peak().map(Delay::longest));
            assert_eq!(found, (millis(sustained), peak.map(millis)), "{syncs:?}");
        }
    }

    #[test]
    fn seconds_without_a_sync_are_skipped_until_the_samples_expire() {
        let mut syncs = [Some(300), None, None].repeat(5);
        assert_eq!(window_of_syncs(&syncs[..12]).sustained().sync, Duration::ZERO);
        assert_eq!(window_of_syncs(&syncs).sustained().sync, millis(300));
        syncs.extend([None; MAX_SYNC_AGE as usize]);
        assert_eq!(window_of_syncs(&syncs).sustained().sync, Duration::ZERO);
    }

    #[test]
    fn large_batches_are_not_a_slow_disk() {
        let sync = |bytes| {
            let syncs = SyncTotals {
                count: 4,
                seconds: 1.0,
                bytes,
            };
            Sample::new(syncs, millis(1000), Duration::ZERO, millis(1000)).sync
        };
        assert_eq!((sync(0.0), sync(64e6)), (Some(millis(250)), Some(Duration::ZERO)));
    }

    #[test]
    fn a_node_that_runs_a_tenth_of_the_time_has_a_cpu_delay_of_900_ms() {
        let sample = Sample::new(SyncTotals::default(), millis(100), millis(900), millis(1000));
        assert_eq!((sample.throttling.as_secs_f64() * 1e3).round(), 900.0);
        assert_eq!((sample.sync, (sample.cpu.as_secs_f64() * 1e3).round()), (None, 900.0));
    }
}
