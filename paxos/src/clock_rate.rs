//! The rates of the peers' clocks, compared with this node's (rule D8).
//!
//! Leases allow for clocks that are wrong by ρ. The answer to a heartbeat carries a time of the peer's clock, which lies between
//! two times of this node's clock: when the heartbeat left, and when the answer arrived. Two such answers bound the rate of the
//! peer's clock, however slow the network was; the further they are apart, the closer. Only a difference that the bounds prove counts.

use core::time::Duration;

use crate::context::Context;
use crate::event::Event;
use crate::leader::Leading;
use crate::lease::{Echo, Moment};
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::time::Time;

/// New readings are compared with two old ones, which are so far apart: a clock that has become right is trusted again after twice that.
const SPAN: Duration = Duration::from_secs(300);

/// Readings closer together than this are not compared: a clock that is set right in small steps is not wrong.
const SHORTEST: Duration = Duration::from_secs(10);

const MILLION: u128 = 1_000_000;

/// A moment of a peer's clock, and those of this node's between which it fell.
#[derive(Copy, Clone, Hash, Debug)]
struct Reading {
    theirs: Moment,
    sent: Time,
    arrived: Time,
}

/// The bounds from the readings of one peer's clock.
#[derive(Copy, Clone, Hash, Debug, Default)]
pub(crate) struct ClockRate {
    /// The readings with which others are compared, the older first.
    marks: [Option<Reading>; 2],
    /// By how many parts in a million at least that clock runs faster than this one; slower, if that is negative.
    difference: i64,
}

impl Reading {
    /// By how many parts in a million at least the peer's clock has run faster since then, or slower.
    fn difference(&self, later: &Reading) -> i64 {
        let theirs = later.theirs.at.since(self.theirs.at).as_nanos();
        let most = later.arrived.since(self.sent).as_nanos();
        let least = later.sent.since(self.arrived).as_nanos();
        let parts = |more: u128, of: u128| i64::try_from(more * MILLION / of.max(1)).unwrap_or(i64::MAX);
        if theirs > most {
            parts(theirs - most, most)
        } else {
            -parts(least.saturating_sub(theirs), least)
        }
    }
}

impl ClockRate {
    fn note(&mut self, reading: Reading) {
        if self.marks[0].is_some_and(|mark| mark.theirs.boot != reading.theirs.boot) {
            // Another process counts from another moment.
            *self = ClockRate::default();
        }
        let old = |mark: &&Reading| reading.sent.since(mark.arrived) >= SHORTEST;
        let differences = self.marks.iter().flatten().filter(old);
        let differences = differences.map(|mark| mark.difference(&reading));
        self.difference = differences.max_by_key(|parts| parts.abs()).unwrap_or_default();
        let rested = |mark: Reading| reading.sent.since(mark.arrived) >= SPAN;
        match self.marks {
            [None, _] => self.marks[0] = Some(reading),
            [Some(older), None] if rested(older) => self.marks[1] = Some(reading),
            [_, Some(newer)] if rested(newer) => self.marks = [Some(newer), Some(reading)],
            _ => {}
        }
    }

    /// By how many parts in a million at least that clock runs faster than this one; slower, if that is negative.
    pub(crate) fn difference(&self) -> i64 {
        self.difference
    }

    /// D8: whether that clock is not known to differ from this one by more than leases allow for.
    pub(crate) fn keeps_time(&self, cx: &Context) -> bool {
        let Some(lease) = cx.lease() else { return true };
        let drift = i64::from(lease.drift_ppm);
        // One clock may be fast by ρ and the other slow: (1 + ρ) / (1 − ρ), less 1, rounded up.
        let most = 2 * drift * 1_000_000 / (1_000_000 - drift).max(1) + 1;
        self.difference.abs() <= most || mutated(Mutant::WrongClockTrusted)
    }
}

impl Leading {
    /// A member's clock was read: says so if that changes whether it is good enough for leases.
    pub(crate) fn note_reading(&mut self, cx: &mut Context, from: MemberId, echo: &Echo) {
        let Some(follower) = self.followers.get_mut(from) else {
            return;
        };
        let rate = &mut follower.clock_rate;
        let before = rate.keeps_time(cx);
        rate.note(Reading {
            theirs: echo.heard,
            sent: echo.sent,
            arrived: cx.now,
        });
        let parts = rate.difference;
        if rate.keeps_time(cx) != before {
            let node = from.node;
            cx.event(if before {
                Event::ClockBeyond { node, parts }
            } else {
                Event::ClockWithin { node }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(millis: u64) -> Time {
        Time(millis * 1_000_000)
    }

    /// Of a clock that runs at `rate` thousandths, with answers that take `way` each time.
    fn seen(rate: u64, way: impl Fn(u64) -> (u64, u64)) -> i64 {
        let mut seen = ClockRate::default();
        let readings = (0..1000).map(|round| {
            let (there, back) = way(round);
            let sent = 1000 * round;
            Reading {
                theirs: Moment {
                    boot: 1,
                    at: Time((sent + there) * rate * 1000 + 77),
                },
                sent: millis(sent),
                arrived: millis(sent + there + back),
            }
        });
        let most = readings.map(|reading| {
            seen.note(reading);
            seen.difference
        });
        most.max_by_key(|parts| parts.abs()).unwrap_or_default()
    }

    #[test]
    fn a_wrong_rate_is_found_and_a_slow_way_is_none() {
        let short = |_| (10, 10);
        assert_eq!(seen(1000, short), 0);
        assert!((48_000..=50_000).contains(&seen(1050, short)));
        assert!((-50_000..=-48_000).contains(&seen(950, short)));
        // However long a message takes, on either way, it proves nothing.
        for way in [
            |round| (round * 7919 % 900, round * 104_729 % 900),
            |round| (round % 2 * 900, 0),
        ] {
            assert_eq!(seen(1000, way), 0);
        }
        assert!(seen(1050, |round| (round * 7919 % 900, 3)) > 40_000);
    }
}
