//! Decides which keyspace is busy, and at what rate its requests are admitted. This module uses no clocks or threads.
//!
//! Work is counted in the units of [`RequestCost`](super::RequestCost).

use std::time::Duration;

use super::admission::WRITE_UNITS;

/// The minimum concurrent work for a keyspace to count as busy.
const MIN_BUSY_CONCURRENCY: u64 = 16 * WRITE_UNITS;
/// A busy keyspace has at least this many times the concurrent work of a quiet one.
const BUSY_FACTOR: u64 = 4;
/// The lower bound of the admission rate, because the CPUs may be busy for reasons other than this keyspace.
const MIN_RATE: f64 = 1000.0 * WRITE_UNITS as f64;

/// A probe whose scheduling delay exceeds this is *late*, which indicates that the CPUs are busy.
const LATE_PROBE_THRESHOLD: Duration = Duration::from_micros(200);
/// The rate settles where busy keyspaces delay other work for this share of the time. A quiet request needs a CPU
/// several times, so it is delayed more often than a probe. With a larger share, the median request is delayed too.
const TARGET_CONTENTION: f64 = 0.3;
/// How fast the rate follows the contention: the change of its logarithm per second, for each unit of deviation from
/// the target. The rate halves in 0.1 s of constant contention, and doubles in a quarter of a second without any.
const GAIN_PER_SECOND: f64 = 10.0;
/// The longest period that one probe stands for, so that a pause of the process has little effect on the rate.
const MAX_PROBE_PERIOD: Duration = Duration::from_millis(20);

/// One measurement of the runtime's scheduling delay.
#[derive(Copy, Clone, Debug)]
pub(super) struct Probe {
    /// The time until a new task ran.
    pub(super) delay: Duration,
    /// Whether a request of a busy keyspace was running meanwhile. If none was, the delay has another cause, such as
    /// the quiet keyspace itself or another process, and a lower rate would not shorten it.
    pub(super) busy_was_running: bool,
    /// The time since the previous probe. Probes are weighted by it, because fewer of them run while the CPUs are busy.
    pub(super) period: Duration,
}

/// The load that the clients of a keyspace put on one node.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub(super) struct KeyspaceDemand {
    /// The work units of all requests that are waiting or running. Throttling does not lower this value.
    pub(super) concurrency: u64,
    /// The admitted work units per second.
    pub(super) rate: f64,
}

impl KeyspaceDemand {
    /// Updates the averages with one interval's peak concurrency and admitted units.
    pub(super) fn update(&mut self, concurrency: u64, units: u64, took: Duration) {
        self.concurrency = concurrency.max(self.concurrency * 3 / 4);
        self.rate += (units as f64 / took.as_secs_f64().max(1e-3) - self.rate) / 4.0;
    }

    /// Decides whether this keyspace must be throttled in favour of `others`. If so, returns its guaranteed minimum
    /// rate, which is half the rate of the quietest other keyspace.
    pub(super) fn yields_to(self, others: impl Iterator<Item = KeyspaceDemand>) -> Option<f64> {
        let quietest = others.min_by_key(|other| other.concurrency)?;
        (self.concurrency >= MIN_BUSY_CONCURRENCY.max(BUSY_FACTOR * quietest.concurrency))
            .then_some(MIN_RATE.max(quietest.rate / 2.0))
    }
}

/// The work units per second that each busy keyspace may start.
#[derive(Debug)]
pub(super) struct AdmissionRate(f64);

impl AdmissionRate {
    /// Starts at `most`, the rate of the busiest keyspace.
    pub(super) fn new(most: f64) -> AdmissionRate {
        AdmissionRate(most)
    }

    pub(super) fn rate(&self) -> f64 {
        self.0
    }

    /// Adjusts the rate after a probe. The rate is capped at twice `most`, the busiest keyspace's rate, but never falls
    /// below `least`.
    pub(super) fn adjust(&mut self, probe: Probe, least: f64, most: f64) {
        let contention = f64::from(probe.busy_was_running && probe.delay > LATE_PROBE_THRESHOLD);
        let seconds = probe.period.min(MAX_PROBE_PERIOD).as_secs_f64();
        let factor = (GAIN_PER_SECOND * seconds * (TARGET_CONTENTION - contention)).exp();
        self.0 = (self.0 * factor).min(2.0 * most).max(least);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the demand of `crowd` concurrent small writes at `rate` writes per second.
    fn writers(crowd: u64, rate: u64) -> KeyspaceDemand {
        KeyspaceDemand {
            concurrency: crowd * WRITE_UNITS,
            rate: (rate * WRITE_UNITS) as f64,
        }
    }

    #[test]
    fn a_keyspace_yields_only_to_a_much_quieter_one() {
        let busy = writers(80, 9000);
        for (own, others, least) in [
            (busy, vec![], None),
            (busy, vec![busy], None),
            (busy, vec![writers(21, 3000)], None),
            (busy, vec![busy, writers(0, 1)], Some(MIN_RATE)),
            (busy, vec![writers(20, 6000)], Some(writers(0, 3000).rate)),
            (writers(15, 9000), vec![writers(1, 10)], None),
        ] {
            assert_eq!(
                own.yields_to(others.iter().copied()),
                least,
                "{own:?} beside {others:?}"
            );
        }
    }

    const CAPACITY: f64 = 25.0 * MIN_RATE;

    fn probe(is_late: bool, busy_was_running: bool, period_ms: u64) -> Probe {
        Probe {
            delay: LATE_PROBE_THRESHOLD * if is_late { 2 } else { 1 },
            busy_was_running,
            period: Duration::from_millis(period_ms),
        }
    }

    /// Returns the share of the capacity at which the rate settles. In each cycle of 40 ms, the busy keyspace occupies
    /// the CPUs for a time in proportion to its rate. `remainder` is the probe for each other millisecond.
    fn settled_share(remainder: Probe) -> f64 {
        let mut pace = AdmissionRate::new(CAPACITY);
        for _ in 0..200 {
            let busy_ms = ((40.0 * pace.rate() / CAPACITY) as u64).min(40);
            for period_ms in [busy_ms / 2, busy_ms.div_ceil(2)] {
                pace.adjust(probe(true, true, period_ms), MIN_RATE, CAPACITY);
            }
            (busy_ms..40).for_each(|_| pace.adjust(remainder, MIN_RATE, CAPACITY));
        }
        pace.rate() / CAPACITY
    }

    #[test]
    fn the_rate_settles_where_the_busy_keyspace_causes_the_target_contention() {
        for (case, remainder) in [
            ("an idle node", probe(false, false, 1)),
            ("other processes use the CPUs", probe(true, false, 1)),
            ("requests wait for a distant quorum", probe(false, true, 1)),
        ] {
            let share = settled_share(remainder);
            assert!((share - TARGET_CONTENTION).abs() < 0.05, "{case}: {share}");
        }
    }

    #[test]
    fn the_rate_stays_within_its_bounds() {
        let mut pace = AdmissionRate::new(CAPACITY);
        pace.adjust(probe(true, true, 60_000), MIN_RATE, CAPACITY);
        assert!(pace.rate() > 0.8 * CAPACITY, "one pause changes little: {pace:?}");
        (0..1000).for_each(|_| pace.adjust(probe(true, true, 2), MIN_RATE, CAPACITY));
        assert_eq!(pace.rate(), MIN_RATE);
        (0..1000).for_each(|_| pace.adjust(probe(false, true, 2), MIN_RATE, CAPACITY));
        assert_eq!(pace.rate(), 2.0 * CAPACITY, "idle CPUs cause no throttling");
    }
}
