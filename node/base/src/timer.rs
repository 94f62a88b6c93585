//! Timers for the periodic work of keyspaces. Waking a thread costs more than most of that work, so these timers expire
//! at common times.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

/// The time between two common expiry times. A longer one would let a thousand keyspaces delay requests noticeably.
const GRANULARITY: Duration = Duration::from_millis(50);

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

fn round_down(at: Instant) -> Instant {
    let excess = at.duration_since(*ORIGIN).as_nanos() % GRANULARITY.as_nanos();
    at - Duration::from_nanos(excess as u64)
}

/// Returns the first common expiry time after `deadline`.
#[must_use]
pub fn coalesced(deadline: Instant) -> Instant {
    round_down(deadline) + GRANULARITY
}

/// Returns an interval that ticks at once, and then at common expiry times if `period` is a multiple of 50 ms.
#[must_use]
pub fn coalesced_interval(period: Duration) -> Interval {
    let mut interval = interval_at(round_down(Instant::now()), period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearby_deadlines_share_an_expiry_time_that_precedes_none_of_them() {
        let at = |milliseconds| *ORIGIN + Duration::from_millis(milliseconds);
        assert_eq!([1001, 1049, 1051].map(at).map(coalesced), [1050, 1050, 1100].map(at));
    }
}
