//! Limits bandwidth with a tail-drop queue, like a router's port.

use std::time::{Duration, Instant};

/// The bandwidth limit and queue size of one direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bandwidth {
    /// The rate, counted in datagram bytes; at least 1.
    pub bytes_per_second: u64,
    /// The maximum size of the queue in bytes, including the datagram being sent. A datagram that does not fit is
    /// dropped, but an idle link accepts any size. Routers often size their queues to the bandwidth-delay product.
    pub queue: usize,
}

/// A bandwidth limiter. It stores no datagrams, only the time at which its queue will be empty.
#[derive(Debug, Default)]
pub(super) struct TrafficShaper {
    bandwidth: Option<Bandwidth>,
    idle_at: Option<Instant>,
}

impl TrafficShaper {
    pub(super) fn set_bandwidth(&mut self, bandwidth: Option<Bandwidth>) {
        self.bandwidth = bandwidth;
    }

    /// Returns the time at which a datagram that arrived at `now` is sent, or `None` if the queue is full.
    pub(super) fn send(&mut self, now: Instant, length: usize) -> Option<Instant> {
        let Some(bandwidth) = self.bandwidth else {
            return Some(now);
        };
        let begin = self.idle_at.map_or(now, |idle_at| idle_at.max(now));
        let left = begin + bandwidth.time_for(length);
        if begin > now && left - now > bandwidth.time_for(bandwidth.queue) {
            return None;
        }
        self.idle_at = Some(left);
        Some(left)
    }
}

impl Bandwidth {
    fn time_for(self, bytes: usize) -> Duration {
        let nanos = bytes as u128 * 1_000_000_000 / u128::from(self.bytes_per_second.max(1));
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(bytes_per_second: u64, queue: usize) -> TrafficShaper {
        let mut line = TrafficShaper::default();
        line.set_bandwidth(Some(Bandwidth {
            bytes_per_second,
            queue,
        }));
        line
    }

    /// Sends `count` datagrams of a kilobyte evenly during `millis`, and counts those that pass.
    fn passed(line: &mut TrafficShaper, count: u32, millis: u64) -> usize {
        let begin = Instant::now();
        let gap = Duration::from_millis(millis) / count;
        (0..count)
            .filter(|number| line.send(begin + gap * *number, 1000).is_some())
            .count()
    }

    #[test]
    fn a_line_carries_its_bandwidth_and_what_its_queue_holds() {
        // 1 MB/s for one second, plus the 100 kB that are still queued when the last datagram arrives, 0.1 ms before
        // the end.
        assert_eq!(passed(&mut line(1_000_000, 100_000), 10_000, 1000), 1099);
        assert_eq!(passed(&mut line(1_000_000, 100_000), 900, 1000), 900);
        assert_eq!(passed(&mut TrafficShaper::default(), 10_000, 0), 10_000);
    }

    #[test]
    fn an_idle_line_takes_a_datagram_that_is_larger_than_its_queue() {
        let (mut line, now) = (line(1000, 10), Instant::now());
        let left = now + Duration::from_millis(100);
        assert_eq!(line.send(now, 100), Some(left));
        assert_eq!(line.send(now, 1), None);
        assert_eq!(line.send(left, 100), Some(left + Duration::from_millis(100)));
    }

    #[test]
    fn the_queue_drains_at_the_pace_of_the_line() {
        let (mut line, now) = (line(1_000_000, 3000), Instant::now());
        let after = |millis| now + Duration::from_millis(millis);
        for number in 1..=3 {
            assert_eq!(line.send(now, 1000), Some(after(number)));
        }
        assert_eq!(line.send(now, 1000), None);
        assert_eq!(line.send(after(1), 1000), Some(after(4)));
        assert_eq!(line.send(after(1), 1000), None);
    }
}
