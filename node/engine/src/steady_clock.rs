//! A wall clock that does not follow a jump until the jump has lasted.

use std::time::Duration;

use base::clock::{since_boot, unix_time};

/// A smaller step of the wall clock is followed at once.
const TOLERANCE: Duration = Duration::from_secs(1);
/// A larger step counts as a correction once the wall clock has kept it for this long.
const SETTLE_TIME: Duration = Duration::from_secs(300);

/// Both clocks of a node at one moment.
#[derive(Copy, Clone, Debug)]
pub struct ClockReading {
    /// The Unix time.
    pub wall: Duration,
    /// The time since any fixed moment, including time spent suspended.
    pub monotonic: Duration,
}

impl ClockReading {
    /// Reads the system's clocks.
    #[must_use]
    pub fn now() -> ClockReading {
        ClockReading {
            wall: unix_time(),
            monotonic: since_boot(),
        }
    }

    /// Returns the wall time at `later`, if the wall clock has not jumped since this reading.
    #[must_use]
    pub fn project(self, later: ClockReading) -> Duration {
        self.wall + later.monotonic.saturating_sub(self.monotonic)
    }

    fn agrees_with(self, later: ClockReading) -> bool {
        self.project(later).abs_diff(later.wall) <= TOLERANCE
    }
}

/// Compares the wall clock with the monotonic clock.
#[derive(Default)]
pub(crate) struct SteadyClock {
    trusted: Option<ClockReading>,
    /// The first reading after a jump.
    jump: Option<ClockReading>,
}

impl SteadyClock {
    /// Returns the Unix time, and whether it is in doubt. After a jump, the time continues from before the jump.
    pub(crate) fn read(&mut self, now: ClockReading) -> (Duration, bool) {
        let Some(trusted) = self.trusted.filter(|trusted| !trusted.agrees_with(now)) else {
            (self.trusted, self.jump) = (Some(now), None);
            return (now.wall, false);
        };
        let jump = self.jump.filter(|jump| jump.agrees_with(now)).unwrap_or(now);
        if now.monotonic < jump.monotonic + SETTLE_TIME {
            self.jump = Some(jump);
            return (trusted.project(now), true);
        }
        (self.trusted, self.jump) = (Some(now), None);
        (now.wall, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_jump_is_followed() {
        let mut clock = SteadyClock::default();
        for (monotonic, wall, expected, is_doubtful) in [
            (0, 1000, 1000, false),
            (1, 9001, 1001, true),
            (2, 1002, 1002, false),
            (400, 9400, 1400, true),
            (800, 100, 1800, true),
            (1099, 399, 2099, true),
            (1100, 400, 400, true),
            (1101, 401, 401, false),
        ] {
            let [monotonic, wall, expected] = [monotonic, wall, expected].map(Duration::from_secs);
            assert_eq!(
                clock.read(ClockReading { wall, monotonic }),
                (expected, is_doubtful),
                "{monotonic:?}"
            );
        }
    }
}
