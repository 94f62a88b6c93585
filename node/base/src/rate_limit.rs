//! A rate limit that several threads share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How often a waiting thread checks whether it must stop.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A limit on bytes per second. Clones share the limit.
#[derive(Clone, Debug)]
pub struct RateLimit {
    bytes_per_second: u64,
    /// The time when the next byte may be sent or read.
    free_at: Arc<Mutex<Instant>>,
}

impl RateLimit {
    /// Creates a limit of `bytes_per_second`, which is raised to at least 1.
    #[must_use]
    pub fn new(bytes_per_second: u64) -> RateLimit {
        RateLimit {
            bytes_per_second: bytes_per_second.max(1),
            free_at: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Waits until `bytes` more may be sent; returns false if `stop` became true meanwhile.
    pub fn wait(&self, bytes: usize, stop: &AtomicBool) -> bool {
        let turn = self.reserve(bytes as u64, Instant::now());
        loop {
            if stop.load(Ordering::Relaxed) {
                return false;
            }
            let left = turn.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return true;
            }
            std::thread::sleep(left.min(STOP_POLL_INTERVAL));
        }
    }

    /// Reserves the time that `bytes` bytes take at this rate, and returns the instant from which they may be sent.
    /// Idle time earns no credit for later bursts.
    pub fn reserve(&self, bytes: u64, now: Instant) -> Instant {
        let mut free_at = self.free_at.lock();
        let turn = now.max(*free_at);
        *free_at = turn + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_follow_the_rate_and_idle_time_does_not_accumulate() {
        let limit = RateLimit::new(1000);
        let start = Instant::now() + Duration::from_secs(1);
        let second = |n: u64| start + Duration::from_secs(n);
        assert_eq!(limit.reserve(1000, start), start);
        assert_eq!(limit.reserve(3000, start), second(1));
        assert_eq!(limit.reserve(1000, second(2)), second(4));
        assert_eq!(limit.reserve(1000, second(100)), second(100));
        assert_eq!(limit.reserve(1000, second(100)), second(101));
    }

    #[test]
    fn a_node_that_stops_does_not_wait() {
        let limit = RateLimit::new(1);
        limit.reserve(1 << 30, Instant::now());
        assert!(!limit.wait(1, &AtomicBool::new(true)));
    }
}
