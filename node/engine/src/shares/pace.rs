//! Which keyspace is busy, and the pace of its requests. No clocks and no threads here.
//!
//! Work is counted in the units of [`Cost`](super::Cost).

use std::time::Duration;

use super::share::WRITE;

/// No keyspace with fewer requests at a time is busy.
const CROWD: u64 = 16 * WRITE;
/// A busy keyspace has this many times the requests of a quiet one.
const TIMES: u64 = 4;
/// The pace is never lower: the processors may be busy for other reasons.
const LEAST: f64 = 1000.0 * WRITE as f64;

/// A probe that waits longer has found the node at work.
const LATE: Duration = Duration::from_micros(200);
/// The change of the pace with a late probe, and with a timely one: it settles where a sixth of them are late.
const SLOWER: f64 = 0.95;
const FASTER: f64 = 1.01;

/// What the clients of a keyspace ask of one node.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub(super) struct Demand {
    /// The units of the requests that wait or run at the same time. Pacing does not lower it.
    pub(super) crowd: u64,
    /// Admitted units a second.
    pub(super) rate: f64,
}

impl Demand {
    /// A round had this largest crowd, and so many units.
    pub(super) fn follow(&mut self, crowd: u64, units: u64, took: Duration) {
        self.crowd = crowd.max(self.crowd * 3 / 4);
        self.rate += (units as f64 / took.as_secs_f64().max(1e-3) - self.rate) / 4.0;
    }

    /// If this keyspace is busy beside the `others`, the least pace that it is owed: half the rate of the quietest.
    pub(super) fn yields_to(self, others: impl Iterator<Item = Demand>) -> Option<f64> {
        let quietest = others.min_by_key(|other| other.crowd)?;
        (self.crowd >= CROWD.max(TIMES * quietest.crowd)).then_some(LEAST.max(quietest.rate / 2.0))
    }
}

/// The units a second that each busy keyspace may begin.
#[derive(Debug)]
pub(super) struct Pace(f64);

impl Pace {
    /// Begins at the rate of the busiest keyspace.
    pub(super) fn new(most: f64) -> Pace {
        Pace(most)
    }

    pub(super) fn rate(&self) -> f64 {
        self.0
    }

    /// A probe has waited for `lag`. The pace stays above `least`, and within reach of the busiest keyspace's rate.
    pub(super) fn note(&mut self, lag: Duration, least: f64, most: f64) {
        let factor = if lag > LATE { SLOWER } else { FASTER };
        self.0 = (self.0 * factor).min(2.0 * most).max(least);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many small writes at a time, and a second.
    fn writers(crowd: u64, rate: u64) -> Demand {
        Demand {
            crowd: crowd * WRITE,
            rate: (rate * WRITE) as f64,
        }
    }

    #[test]
    fn a_keyspace_yields_only_to_a_much_quieter_one() {
        let busy = writers(80, 9000);
        for (own, others, least) in [
            (busy, vec![], None),
            (busy, vec![busy], None),
            (busy, vec![writers(21, 3000)], None),
            (busy, vec![busy, writers(0, 1)], Some(LEAST)),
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
        // The node is at work for this share of its time.
        let capacity = 25.0 * LEAST;
        let (mut pace, mut late) = (Pace::new(capacity), 0.0);
        for _ in 0..2000 {
            late += pace.rate() / capacity;
            let lag = if late >= 1.0 { 2 * LATE } else { LATE / 2 };
            late %= 1.0;
            pace.note(lag, LEAST, pace.rate());
        }
        assert!((0.1..0.25).contains(&(pace.rate() / capacity)), "{pace:?}");
        (0..1000).for_each(|_| pace.note(2 * LATE, LEAST, LEAST));
        assert_eq!(pace.rate(), LEAST, "other programs take the processors");
        (0..1000).for_each(|_| pace.note(LATE / 2, LEAST, capacity));
        assert!(pace.rate() > capacity, "processors with room hold nothing back");
    }
}
