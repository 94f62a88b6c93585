//! The clock that drives a node's consensus core.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use paxos::Time;
use rustix::time::{ClockId, clock_gettime};

/// The node's monotonic clock. All copies have the same origin: the node's start.
///
/// This clock keeps running while the machine is suspended, as leases require (D5). [`Instant`] stops during a suspend,
/// so times cannot be converted reliably between the two. Use [`Clock::instant`] only for sleeping.
#[derive(Copy, Clone, Debug)]
pub struct Clock {
    origin: Duration,
    /// The clock's rate error in parts per million.
    rate_ppm: i32,
}

/// Returns the wall-clock time since the Unix epoch. The system clock may be wrong or may jump.
pub fn unix_time() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}

/// The maximum rate error in parts per million.
pub const MAX_RATE_PPM: u32 = 500_000;

const MILLION: i128 = 1_000_000;

impl Clock {
    /// Returns a clock that starts now.
    #[must_use]
    pub fn start() -> Clock {
        Clock::with_drift(0)
    }

    /// Returns a clock that starts now and runs fast by `rate_ppm` parts per million, or slow if that is negative. This
    /// is for tests, which cannot change the machine's clock.
    ///
    /// # Panics
    /// If the error is larger than [`MAX_RATE_PPM`].
    #[must_use]
    pub fn with_drift(rate_ppm: i32) -> Clock {
        assert!(
            rate_ppm.unsigned_abs() <= MAX_RATE_PPM,
            "a clock drift of {rate_ppm} ppm is out of range"
        );
        Clock {
            origin: since_boot(),
            rate_ppm,
        }
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(self) -> Time {
        Time::ZERO + self.to_clock_time(since_boot().saturating_sub(self.origin))
    }

    /// Converts real elapsed time to this clock's elapsed time.
    fn to_clock_time(self, to_real_time: Duration) -> Duration {
        scaled(to_real_time, MILLION + i128::from(self.rate_ppm), MILLION)
    }

    /// Returns the real time that must elapse for this clock to advance by at least the given duration.
    fn to_real_time(self, to_clock_time: Duration) -> Duration {
        match self.rate_ppm {
            0 => to_clock_time,
            rate => scaled(to_clock_time, MILLION, MILLION + i128::from(rate)).saturating_add(Duration::from_nanos(1)),
        }
    }

    /// Returns the instant at which [`Clock::now`] reaches `time`, unless the machine is suspended before then. Returns
    /// `None` if that instant cannot be represented.
    #[must_use]
    pub fn instant(self, time: Time) -> Option<Instant> {
        Instant::now().checked_add(self.to_real_time(time.since(self.now())))
    }
}

/// Returns `span · over / under`, rounded down.
fn scaled(span: Duration, over: i128, under: i128) -> Duration {
    if over == under {
        return span;
    }
    let nanos = i128::try_from(span.as_nanos()).map_or(i128::MAX, |nanos| nanos.saturating_mul(over) / under);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Returns the time since boot, including time spent suspended.
#[must_use]
pub fn since_boot() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).expect("the clock begins at 0 when the machine starts");
    Duration::new(seconds, u32::try_from(time.tv_nsec).expect("less than a second"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drifting_clock_scales_both_readings_and_sleeps() {
        let second = Duration::from_secs(1);
        let millis = Duration::from_millis;
        for (rate, shown) in [
            (0, 1000),
            (50_000, 1050),
            (-50_000, 950),
            (500_000, 1500),
            (-500_000, 500),
        ] {
            let clock = Clock::with_drift(rate);
            assert_eq!(clock.to_clock_time(second), millis(shown), "{rate}");
            for span in [
                Duration::ZERO,
                millis(1),
                second,
                Duration::from_nanos(3),
                second * 86_400 * 365,
            ] {
                let woken = clock.to_clock_time(clock.to_real_time(span));
                assert!(woken >= span, "{rate}: wakes at {woken:?} for {span:?}");
                assert!(
                    woken <= span + Duration::from_nanos(3),
                    "{rate}: {woken:?} for {span:?}"
                );
            }
        }
    }
}
