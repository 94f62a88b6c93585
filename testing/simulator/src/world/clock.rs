//! True time, which only the simulator knows, and the imperfect clocks that nodes read.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use paxos::Time;
use test_common::random::nanos;

/// An instant of true time, in nanoseconds since the run began. Nodes never see it.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Default)]
pub(crate) struct TrueTime(pub(crate) u64);

impl TrueTime {
    pub(crate) const START: TrueTime = TrueTime(0);

    pub(crate) fn since(self, earlier: TrueTime) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for TrueTime {
    type Output = TrueTime;
    fn add(self, span: Duration) -> TrueTime {
        TrueTime(self.0.saturating_add(nanos(span)))
    }
}

impl fmt::Debug for TrueTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>4}.{:06}", self.0 / 1_000_000_000, self.0 / 1000 % 1_000_000)
    }
}

/// The monotonic clock of one process, with its own origin and a slightly wrong rate.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Clock {
    /// The true time at which the clock read `origin`.
    pub(crate) started: TrueTime,
    /// The clock's reading at `started`.
    pub(crate) origin: Time,
    /// The parts per million by which the clock runs fast (positive) or slow (negative).
    pub(crate) drift: i64,
}

impl Clock {
    /// Returns the clock's reading at the true time `now`.
    pub(crate) fn read(&self, now: TrueTime) -> Time {
        let passed = i128::from(now.0.saturating_sub(self.started.0));
        let shown = passed + passed * i128::from(self.drift) / 1_000_000;
        Time(self.origin.0.saturating_add(u64::try_from(shown).unwrap_or(u64::MAX)))
    }

    /// Moves the clock forward by `by`, and sets its drift from now on.
    pub(crate) fn jump(&mut self, now: TrueTime, by: Duration, drift: i64) {
        self.origin = Time(self.read(now).0.saturating_add(nanos(by)));
        self.started = now;
        self.drift = drift;
    }

    /// Returns the first true time at which the clock reads at least `time`.
    pub(crate) fn when(&self, time: Time) -> TrueTime {
        if time == Time::NEVER {
            return TrueTime(u64::MAX);
        }
        let shown = i128::from(time.0.saturating_sub(self.origin.0));
        let rate = 1_000_000 + i128::from(self.drift);
        let passed = (shown * 1_000_000 + rate - 1) / rate;
        let mut moment = TrueTime(self.started.0.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX)));
        while self.read(moment) < time {
            moment.0 += 1;
        }
        moment
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_goes_forward_only() {
        let mut clock = Clock {
            started: TrueTime(5),
            origin: Time(700),
            drift: -200_000,
        };
        let before = clock.read(TrueTime(1005));
        clock.jump(TrueTime(1005), Duration::from_nanos(50), 0);
        assert_eq!((before, clock.read(TrueTime(1005))), (Time(1500), Time(1550)));
        assert_eq!(clock.read(TrueTime(1105)), Time(1650));
    }

    #[test]
    fn when_returns_the_first_instant_with_that_reading() {
        for drift in [-10_000, -37, 0, 1, 999, 10_000] {
            let clock = Clock {
                started: TrueTime(12_345),
                origin: Time(777),
                drift,
            };
            for time in [777, 778, 1_000_000, 123_456_789, 98_765_432_101] {
                let moment = clock.when(Time(time));
                assert!(
                    clock.read(moment) >= Time(time),
                    "drift {drift}, time {time}: woken too early"
                );
                if moment.0 > 12_345 + 2 {
                    assert!(
                        clock.read(TrueTime(moment.0 - 2)) < Time(time),
                        "drift {drift}, time {time}: woken late"
                    );
                }
            }
        }
    }
}
