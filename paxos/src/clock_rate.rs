//! Detects drift between this node's clock and its peers' clocks (rule D8).
//!
//! Leases tolerate clocks that drift by ρ. A heartbeat response carries a timestamp of the peer's clock, which was
//! taken between two times on this node's clock: when the heartbeat was sent, and when the response arrived. Two such
//! samples bound the rate of the peer's clock, however slow the network was. The further apart the samples are, the
//! tighter the bounds. Drift is reported only if these bounds prove it.
//!
//! A follower bounds the rate of its leader's clock in the same way: the leader sent each heartbeat after the
//! follower's response that the heartbeat echoes, and before the heartbeat arrived. Neither side knows which of the two
//! clocks is wrong. So proven drift is assumed to persist until new samples refute it. The assumption carries over when
//! the peer restarts, when the follower gets a new leader, and, for all peers, when the follower itself becomes leader.

use core::time::Duration;

use quorum::NodeId;

use crate::ballot::Ballot;
use crate::context::Context;
use crate::event::Event;
use crate::leader_context::LeaderContext;
use crate::lease::{AckTiming, HeartbeatTiming, ProcessTime};
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::replica::Replica;
use crate::time::Time;

/// How often a sample is kept as a baseline. New samples are compared with the last two baselines, so a corrected clock
/// is trusted again after at most twice this time.
const BASELINE_INTERVAL: Duration = Duration::from_secs(300);

/// Samples closer together than this are not compared, so that small clock adjustments do not count as drift.
const MIN_COMPARISON_INTERVAL: Duration = Duration::from_secs(10);

const MILLION: u128 = 1_000_000;

/// A timestamp of a peer's clock, and the two local times between which it was taken.
#[derive(Copy, Clone, Hash, Debug)]
struct ClockSample {
    theirs: ProcessTime,
    sent: Time,
    arrived: Time,
}

/// The drift of one peer's clock, as bounded by samples.
#[derive(Copy, Clone, Hash, Debug, Default)]
pub(crate) struct ClockRate {
    /// The baseline samples with which new ones are compared, the older first.
    baselines: [Option<ClockSample>; 2],
    /// The proven drift in parts per million: positive if the peer's clock is faster than this node's, negative if it
    /// is slower.
    difference: i64,
}

/// A follower's comparison of its leader's clock with its own.
#[derive(Copy, Clone, Hash, Debug, Default)]
pub(crate) struct LeaderClock {
    /// The ballot whose heartbeats are sampled. Only one process ever leads under a ballot, so all samples come from
    /// the same clock.
    ballot: Ballot,
    rate: ClockRate,
}

/// Returns the largest drift between two clocks that leases tolerate, in parts per million.
fn tolerance(cx: &Context) -> i64 {
    let drift = i64::from(cx.options.lease.unwrap_or(cx.options.lending.lease).drift_ppm);
    // One clock may be fast by ρ and the other slow: (1 + ρ) / (1 − ρ), less 1, rounded up.
    2 * drift * 1_000_000 / (1_000_000 - drift).max(1) + 1
}

fn parts_per_million(part: u128, whole: u128) -> i64 {
    i64::try_from(part * MILLION / whole.max(1)).unwrap_or(i64::MAX)
}

impl ClockSample {
    /// Returns the time from this sample to `later` in nanoseconds: first as the peer's clock measured it, then the
    /// lower and the upper bound as the local clock measured it.
    fn elapsed(&self, later: &ClockSample) -> (u128, u128, u128) {
        let theirs = later.theirs.at.since(self.theirs.at);
        let shortest = later.sent.since(self.arrived);
        let longest = later.arrived.since(self.sent);
        (theirs.as_nanos(), shortest.as_nanos(), longest.as_nanos())
    }

    /// Returns whether either clock has advanced by [`MIN_COMPARISON_INTERVAL`] between the samples. Using both clocks
    /// makes both nodes detect drift at the same time.
    fn is_comparable(&self, later: &ClockSample) -> bool {
        let (theirs, shortest, _) = self.elapsed(later);
        theirs.max(shortest) >= MIN_COMPARISON_INTERVAL.as_nanos()
    }

    /// Returns the minimum drift that the two samples prove, in parts per million. It is positive if the peer's clock
    /// is faster.
    fn difference(&self, later: &ClockSample) -> i64 {
        let (theirs, shortest, longest) = self.elapsed(later);
        if theirs > longest {
            parts_per_million(theirs - longest, longest)
        } else {
            -parts_per_million(shortest.saturating_sub(theirs), shortest)
        }
    }

    /// Returns the maximum drift that is consistent with the two samples, in parts per million.
    fn largest_difference(&self, later: &ClockSample) -> i64 {
        let (theirs, shortest, longest) = self.elapsed(later);
        parts_per_million(theirs.abs_diff(shortest), shortest).max(parts_per_million(theirs.abs_diff(longest), longest))
    }
}

impl ClockRate {
    /// Creates an estimate without samples, which assumes `difference` until samples refute it.
    fn assuming(difference: i64) -> ClockRate {
        let forgets = mutated(Mutant::WrongClockForgotten);
        ClockRate {
            baselines: [None; 2],
            difference: if forgets { 0 } else { difference },
        }
    }

    fn record(&mut self, sample: ClockSample, tolerance: i64) {
        if self.baselines[0].is_some_and(|baseline| baseline.theirs.boot != sample.theirs.boot) {
            // The peer has restarted. Its timestamps have a new origin, but come from the same machine's clock.
            *self = ClockRate::assuming(self.difference);
        }

        let has_advanced = self.advance_baselines(sample);
        let baselines = self.baselines.into_iter().flatten();
        let baselines = baselines.filter(|baseline| baseline.is_comparable(&sample));
        let proven = baselines.clone().map(|baseline| baseline.difference(&sample));
        let proven = proven.max_by_key(|parts| parts.abs()).unwrap_or_default();
        let possible = baselines.map(|baseline| baseline.largest_difference(&sample)).max();

        let known = self.difference.abs();
        // A slow response neither proves nor refutes drift. If no response is fast enough to refute a difference, the
        // difference expires when the baselines advance.
        let is_refuted = has_advanced || possible.is_some_and(|possible| possible <= tolerance.max(known / 2));
        if known <= tolerance || proven.abs() > tolerance || is_refuted {
            self.difference = proven;
        }
    }

    /// Keeps a new baseline sample every [`BASELINE_INTERVAL`]. Returns whether such an interval has ended.
    fn advance_baselines(&mut self, sample: ClockSample) -> bool {
        let is_old = |baseline: ClockSample| sample.sent.since(baseline.arrived) >= BASELINE_INTERVAL;
        match self.baselines {
            [None, _] => {
                self.baselines[0] = Some(sample);
                return false;
            }
            [Some(older), None] if is_old(older) => self.baselines[1] = Some(sample),
            [_, Some(newer)] if is_old(newer) => self.baselines = [Some(newer), Some(sample)],
            _ => return false,
        }
        true
    }

    /// Returns the proven drift in parts per million: positive if the peer's clock is faster, negative if it is slower.
    pub(crate) fn difference(&self) -> i64 {
        self.difference
    }

    fn is_excessive(&self, cx: &Context) -> bool {
        self.difference.abs() > tolerance(cx)
    }

    /// D8: returns whether the peer's clock is usable for leases, which it is unless excessive drift is proven.
    pub(crate) fn is_within_tolerance(&self, cx: &Context) -> bool {
        cx.lease().is_none() || !self.is_excessive(cx) || mutated(Mutant::WrongClockTrusted)
    }

    /// Records a sample of the clock of `node`, and emits an event if the clock becomes usable or unusable for leases.
    fn record_and_report(&mut self, cx: &mut Context, node: NodeId, sample: ClockSample) {
        let before = self.is_within_tolerance(cx);
        self.record(sample, tolerance(cx));
        if self.is_within_tolerance(cx) != before {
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
    /// Records the timestamps in a heartbeat of `ballot`.
    pub(crate) fn record_heartbeat(&mut self, cx: &mut Context, ballot: Ballot, timing: &HeartbeatTiming) {
        if self.ballot != ballot {
            let rate = ClockRate::assuming(self.rate.difference);
            *self = LeaderClock { ballot, rate };
        }

        let Some(heard) = timing.heard.filter(|heard| heard.boot == cx.options.boot) else {
            return;
        };

        let sample = ClockSample {
            theirs: ProcessTime {
                boot: 0,
                at: timing.sent,
            },
            sent: heard.at,
            arrived: cx.now,
        };
        self.rate.record_and_report(cx, ballot.leader, sample);
    }

    /// D8: returns whether this node may grant leases.
    pub(crate) fn is_within_tolerance(&self, cx: &Context) -> bool {
        self.rate.is_within_tolerance(cx)
    }

    /// D8: returns whether this node may serve reads under read leases. Unlike `is_within_tolerance`, this checks the
    /// drift even if leases appear to be disabled, because a restarted node can receive a read lease before it knows
    /// that leases are in use.
    pub(crate) fn allows_read_leases(&self, cx: &Context) -> bool {
        !self.rate.is_excessive(cx) || mutated(Mutant::WrongClockTrusted)
    }
}

impl LeaderContext<'_> {
    /// Records the clock sample in a member's heartbeat response.
    pub(crate) fn record_clock_sample(&mut self, from: MemberId, echo: &AckTiming) {
        let Some(follower) = self.leading.followers.get_mut(from) else {
            return;
        };
        let rate = &mut follower.clock_rate;
        let inherited = &mut self.leader_clock.rate;
        if rate.baselines[0].is_none() && inherited.is_excessive(self.cx) {
            // This node's own clock may be the wrong one.
            *rate = ClockRate::assuming(inherited.difference);
        }

        let was_excessive = rate.is_excessive(self.cx);
        let sample = ClockSample {
            theirs: echo.heard,
            sent: echo.sent,
            arrived: self.cx.now,
        };
        rate.record_and_report(self.cx, from.node, sample);

        if was_excessive && !rate.is_excessive(self.cx) {
            // This member's clock agrees with this node's, so stop suspecting this node's clock. If another member's
            // clock disagrees, that member detects the drift itself, as a follower.
            *inherited = ClockRate::default();
        }
    }
}

impl Replica {
    /// D8: returns the drift of a leader's clock relative to this node's, in parts per million (positive if the
    /// leader's was faster). Returns `None` if the drift is within what leases tolerate, or has been refuted. When this
    /// replica is replaced, pass the result to the new one as `Input::ClockDifference`.
    #[must_use]
    pub fn clock_difference(&self) -> Option<i64> {
        let rate = &self.leader_clock.rate;
        rate.is_excessive(&self.cx).then_some(rate.difference)
    }

    /// D8: avoids leases until samples refute the drift that an earlier replica detected.
    pub(crate) fn on_clock_difference(&mut self, parts: i64) {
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

    /// Returns the largest drift detected for a clock that runs at `rate` thousandths of the true rate. `way` gives the
    /// two one-way delays of each round.
    fn seen(rate: u64, way: impl Fn(u64) -> (u64, u64)) -> i64 {
        let mut seen = ClockRate::default();
        let readings = (0..1000).map(|round| {
            let (there, back) = way(round);
            let sent = 1000 * round;
            ClockSample {
                theirs: ProcessTime {
                    boot: 1,
                    at: Time((sent + there) * rate * 1000 + 77),
                },
                sent: millis(sent),
                arrived: millis(sent + there + back),
            }
        });
        let most = readings.map(|reading| {
            seen.record(reading, TOLERANCE);
            seen.difference
        });
        most.max_by_key(|parts| parts.abs()).unwrap_or_default()
    }

    #[test]
    fn drift_is_detected_and_network_delay_is_not_drift() {
        let short = |_| (10, 10);
        assert_eq!(seen(1000, short), 0);
        assert!((48_000..=50_000).contains(&seen(1050, short)));
        assert!((-50_000..=-48_000).contains(&seen(950, short)));
        // Network delay in either direction must never look like drift.
        for way in [
            |round| (round * 7919 % 900, round * 104_729 % 900),
            |round| (round % 2 * 900, 0),
        ] {
            assert_eq!(seen(1000, way), 0);
        }
        assert!(seen(1050, |round| (round * 7919 % 900, 3)) > 40_000);
    }

    /// Returns a sample taken at `second` of a clock that shows `shown` milliseconds, with a round trip of `way`
    /// milliseconds.
    fn reading(boot: u64, second: u64, shown: u64, way: u64) -> ClockSample {
        ClockSample {
            theirs: ProcessTime {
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
        (0..=20).for_each(|second| rate.record(reading(1, second, second * 1050, 2), TOLERANCE));
        assert!(rate.difference > 40_000);
        rate.record(reading(1, 21, 21 * 1050, 5_000), TOLERANCE);
        assert!(rate.difference > 40_000);
        for second in 30..40 {
            rate.record(reading(2, second, second * 1000, 2), TOLERANCE);
            assert!(rate.difference > 40_000);
        }
        rate.record(reading(2, 41, 41_000, 2), TOLERANCE);
        assert_eq!(rate.difference, 0);
    }

    #[test]
    fn a_difference_that_no_answer_can_refute_expires() {
        let mut rate = ClockRate::assuming(TOLERANCE + 1);
        (0..300).for_each(|second| rate.record(reading(1, second, second * 1000, 900), TOLERANCE));
        assert_eq!(rate.difference, TOLERANCE + 1);
        rate.record(reading(1, 302, 302_000, 900), TOLERANCE);
        assert_eq!(rate.difference, 0);
    }
}
