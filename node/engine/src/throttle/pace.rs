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
/// The factors by which the rate changes after a late probe and after a timely one. The rate settles where a sixth of
/// the probes are late.
const DECREASE_FACTOR: f64 = 0.95;
const INCREASE_FACTOR: f64 = 1.01;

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

    /// Adjusts the rate after a probe has measured the scheduling delay `lag`. The rate is capped at twice `most`, the
    /// busiest keyspace's rate, but never falls below `least`.
    pub(super) fn adjust(&mut self, lag: Duration, least: f64, most: f64) {
        let factor = if lag > LATE_PROBE_THRESHOLD {
            DECREASE_FACTOR
        } else {
            INCREASE_FACTOR
        };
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

    #[test]
    fn the_pace_settles_where_the_node_is_mostly_free() {
        // The node is busy for `rate / capacity` of its time.
        let capacity = 25.0 * MIN_RATE;
        let (mut pace, mut late) = (AdmissionRate::new(capacity), 0.0);
        for _ in 0..2000 {
            late += pace.rate() / capacity;
            let lag = if late >= 1.0 {
                2 * LATE_PROBE_THRESHOLD
            } else {
                LATE_PROBE_THRESHOLD / 2
            };
            late %= 1.0;
            pace.adjust(lag, MIN_RATE, pace.rate());
        }
        assert!((0.1..0.25).contains(&(pace.rate() / capacity)), "{pace:?}");
        (0..1000).for_each(|_| pace.adjust(2 * LATE_PROBE_THRESHOLD, MIN_RATE, MIN_RATE));
        assert_eq!(pace.rate(), MIN_RATE, "other processes use the CPUs");
        (0..1000).for_each(|_| pace.adjust(LATE_PROBE_THRESHOLD / 2, MIN_RATE, capacity));
        assert!(pace.rate() > capacity, "idle CPUs cause no throttling");
    }
}
