//! The rates of the peers' clocks, compared with this node's (rule D8).
//!
//! Leases allow for clocks that are wrong by ρ. The answer to a heartbeat carries a time of the peer's clock, which lies between
//! two times of this node's clock: when the heartbeat left, and when the answer arrived. Two such answers bound the rate of the
//! peer's clock, however slow the network was; the further they are apart, the closer. Only a difference that the bounds prove counts.
//!
//! A follower bounds the rate of its leader's clock in the same way: a heartbeat was sent between the answer that it repeats and its own
//! arrival. Neither side knows which of the two clocks is wrong. So a proven difference stays in force until readings refute it: for the
//! peer's next process, for the follower's next leader, and for all peers when the follower itself leads.

use core::time::Duration;

use quorum::NodeId;

use crate::ballot::Ballot;
use crate::context::Context;
use crate::event::Event;
use crate::lease::{Echo, Moment, Pulse};
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::reign::Reign;
use crate::replica::Replica;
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

/// A follower's comparison of its leader's clock with its own.
#[derive(Copy, Clone, Hash, Debug, Default)]
pub(crate) struct LeaderClock {
    /// The ballot whose heartbeats are compared. It belongs to one process, and so to one clock.
    ballot: Ballot,
    rate: ClockRate,
}

/// The largest difference that leases allow for, in parts per million.
fn tolerance(cx: &Context) -> i64 {
    let drift = i64::from(cx.options.lease.unwrap_or(cx.options.lending.lease).drift_ppm);
    // One clock may be fast by ρ and the other slow: (1 + ρ) / (1 − ρ), less 1, rounded up.
    2 * drift * 1_000_000 / (1_000_000 - drift).max(1) + 1
}

fn parts_per_million(part: u128, whole: u128) -> i64 {
    i64::try_from(part * MILLION / whole.max(1)).unwrap_or(i64::MAX)
}

impl Reading {
    /// The nanoseconds since then on the peer's clock, and the least and the most on this node's.
    fn elapsed(&self, later: &Reading) -> (u128, u128, u128) {
        let theirs = later.theirs.at.since(self.theirs.at);
        let (least, most) = (later.sent.since(self.arrived), later.arrived.since(self.sent));
        (theirs.as_nanos(), least.as_nanos(), most.as_nanos())
    }

    /// Whether either clock has counted [`SHORTEST`] since then, so that both nodes find a difference at the same time.
    fn is_comparable(&self, later: &Reading) -> bool {
        let (theirs, least, _) = self.elapsed(later);
        theirs.max(least) >= SHORTEST.as_nanos()
    }

    /// By how many parts in a million at least the peer's clock has run faster since then, or slower.
    fn difference(&self, later: &Reading) -> i64 {
        let (theirs, least, most) = self.elapsed(later);
        if theirs > most {
            parts_per_million(theirs - most, most)
        } else {
            -parts_per_million(least.saturating_sub(theirs), least)
        }
    }

    /// By how many parts in a million at most the two clocks have differed since then.
    fn largest_difference(&self, later: &Reading) -> i64 {
        let (theirs, least, most) = self.elapsed(later);
        parts_per_million(theirs.abs_diff(least), least).max(parts_per_million(theirs.abs_diff(most), most))
    }
}

impl ClockRate {
    /// A comparison without readings, which assumes `difference` until readings refute it.
    fn assuming(difference: i64) -> ClockRate {
        let forgets = mutated(Mutant::WrongClockForgotten);
        ClockRate {
            marks: [None; 2],
            difference: if forgets { 0 } else { difference },
        }
    }

    fn note(&mut self, reading: Reading, tolerance: i64) {
        if self.marks[0].is_some_and(|mark| mark.theirs.boot != reading.theirs.boot) {
            // Another process counts from another moment, on the same machine.
            *self = ClockRate::assuming(self.difference);
        }
        let has_advanced = self.advance_marks(reading);
        let marks = self.marks.into_iter().flatten();
        let marks = marks.filter(|mark| mark.is_comparable(&reading));
        let proven = marks.clone().map(|mark| mark.difference(&reading));
        let proven = proven.max_by_key(|parts| parts.abs()).unwrap_or_default();
        let possible = marks.map(|mark| mark.largest_difference(&reading)).max();
        let known = self.difference.abs();
        // A late answer proves nothing either way. Where no answer is quick enough to refute it, a difference expires with the marks.
        let is_refuted = has_advanced || possible.is_some_and(|possible| possible <= tolerance.max(known / 2));
        if known <= tolerance || proven.abs() > tolerance || is_refuted {
            self.difference = proven;
        }
    }

    /// Keeps a reading for comparisons every [`SPAN`]. Returns whether another span has ended.
    fn advance_marks(&mut self, reading: Reading) -> bool {
        let rested = |mark: Reading| reading.sent.since(mark.arrived) >= SPAN;
        match self.marks {
            [None, _] => {
                self.marks[0] = Some(reading);
                return false;
            }
            [Some(older), None] if rested(older) => self.marks[1] = Some(reading),
            [_, Some(newer)] if rested(newer) => self.marks = [Some(newer), Some(reading)],
            _ => return false,
        }
        true
    }

    /// By how many parts in a million at least that clock runs faster than this one; slower, if that is negative.
    pub(crate) fn difference(&self) -> i64 {
        self.difference
    }

    fn is_excessive(&self, cx: &Context) -> bool {
        self.difference.abs() > tolerance(cx)
    }

    /// D8: whether that clock is not known to differ from this one by more than leases allow for.
    pub(crate) fn keeps_time(&self, cx: &Context) -> bool {
        cx.lease().is_none() || !self.is_excessive(cx) || mutated(Mutant::WrongClockTrusted)
    }

    /// Takes a reading of the clock of `node`, and reports if that changes whether it is good enough for leases.
    fn note_and_report(&mut self, cx: &mut Context, node: NodeId, reading: Reading) {
        let before = self.keeps_time(cx);
        self.note(reading, tolerance(cx));
        if self.keeps_time(cx) != before {
            let parts = self.difference;
            cx.event(if before {
                Event::ClockBeyond { node, parts }
            } else {
                Event::ClockWithin { node }
            });
        }
    }
}

impl LeaderClock {
    /// Takes the times in a heartbeat of `ballot`.
    pub(crate) fn note_pulse(&mut self, cx: &mut Context, ballot: Ballot, pulse: &Pulse) {
        if self.ballot != ballot {
            let rate = ClockRate::assuming(self.rate.difference);
            *self = LeaderClock { ballot, rate };
        }
        let Some(heard) = pulse.heard.filter(|heard| heard.boot == cx.options.boot) else {
            return;
        };
        let reading = Reading {
            theirs: Moment {
                boot: 0,
                at: pulse.sent,
            },
            sent: heard.at,
            arrived: cx.now,
        };
        self.rate.note_and_report(cx, ballot.leader, reading);
    }

    /// D8: whether this node may grant leases.
    pub(crate) fn keeps_time(&self, cx: &Context) -> bool {
        self.rate.keeps_time(cx)
    }

    /// D8: whether this node may serve reads under read leases. They can arrive before a new process knows that its log uses leases.
    pub(crate) fn allows_read_leases(&self, cx: &Context) -> bool {
        !self.rate.is_excessive(cx) || mutated(Mutant::WrongClockTrusted)
    }
}

impl Reign<'_> {
    /// A member's clock was read.
    pub(crate) fn note_reading(&mut self, from: MemberId, echo: &Echo) {
        let Some(follower) = self.leading.followers.get_mut(from) else {
            return;
        };
        let (rate, inherited) = (&mut follower.clock_rate, &mut self.leader_clock.rate);
        if rate.marks[0].is_none() && inherited.is_excessive(self.cx) {
            // This node's own clock may be the wrong one.
            *rate = ClockRate::assuming(inherited.difference);
        }
        let was_excessive = rate.is_excessive(self.cx);
        let reading = Reading {
            theirs: echo.heard,
            sent: echo.sent,
            arrived: self.cx.now,
        };
        rate.note_and_report(self.cx, from.node, reading);
        if was_excessive && !rate.is_excessive(self.cx) {
            // A member agrees with this node's clock. Any that does not finds that out as a follower.
            *inherited = ClockRate::default();
        }
    }
}

impl Replica {
    /// D8: by how many parts in a million a leader's clock was faster than this node's, or slower, if that is more than leases allow for
    /// and is not refuted yet. Pass it to [`Replica::assume_clock_difference`] of this node's next replica.
    #[must_use]
    pub fn clock_difference(&self) -> Option<i64> {
        let rate = &self.leader_clock.rate;
        rate.is_excessive(&self.cx).then_some(rate.difference)
    }

    /// D8: has a new replica use no leases until readings refute the difference that an earlier one has found.
    pub fn assume_clock_difference(&mut self, parts: i64) {
        self.leader_clock.rate = ClockRate::assuming(parts.max(-i64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERANCE: i64 = 2_000;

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
            seen.note(reading, TOLERANCE);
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

    /// The reading in second `second` of a clock that shows `shown` milliseconds then, with an answer that takes `way` milliseconds.
    fn reading(boot: u64, second: u64, shown: u64, way: u64) -> Reading {
        Reading {
            theirs: Moment {
                boot,
                at: millis(shown),
            },
            sent: millis(1000 * second),
            arrived: millis(1000 * second + way),
        }
    }

    #[test]
    fn neither_a_late_answer_nor_a_new_process_refutes_a_difference() {
        let mut rate = ClockRate::default();
        (0..=20).for_each(|second| rate.note(reading(1, second, second * 1050, 2), TOLERANCE));
        assert!(rate.difference > 40_000);
        rate.note(reading(1, 21, 21 * 1050, 5_000), TOLERANCE);
        assert!(rate.difference > 40_000);
        for second in 30..40 {
            rate.note(reading(2, second, second * 1000, 2), TOLERANCE);
            assert!(rate.difference > 40_000);
        }
        rate.note(reading(2, 41, 41_000, 2), TOLERANCE);
        assert_eq!(rate.difference, 0);
    }

    #[test]
    fn a_difference_that_no_answer_can_refute_expires() {
        let mut rate = ClockRate::assuming(TOLERANCE + 1);
        (0..300).for_each(|second| rate.note(reading(1, second, second * 1000, 900), TOLERANCE));
        assert_eq!(rate.difference, TOLERANCE + 1);
        rate.note(reading(1, 302, 302_000, 900), TOLERANCE);
        assert_eq!(rate.difference, 0);
    }
}
