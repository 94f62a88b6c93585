//! The latest round-trip samples of a connection, which limit the round trip that the transport reports.
//!
//! When either process is paused, one acknowledgement takes as long as the pause. QUIC's smoothed round trip forgets
//! only an eighth of that with each later sample, and an idle connection has about one sample per second. So a pause of
//! three seconds would lengthen the timeouts that are derived from the round trip for the next twenty. A path that is
//! really slower has only long samples, and is not affected by the limit.
//!
//! A sample that is far longer than the recent ones is ignored, together with those of all packets that were in flight
//! with it. The next packet shows whether the path is really slower. So a long pause never affects a timeout.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The number of short samples in a row after which a long one is forgotten.
const SAMPLES: usize = 3;

/// A sample that exceeds all recent ones by this much may be due to a pause.
const MIN_PAUSE: Duration = Duration::from_millis(250);

/// The latest samples, in microseconds. Clones share them, so a reader needs no lock on the connection.
#[derive(Clone, Debug)]
pub(crate) struct RecentRoundTrips {
    samples: Arc<[AtomicU64; SAMPLES]>,
    /// The index of the oldest sample.
    oldest: usize,
    /// The end of a suspected pause, until a packet that was sent afterwards is acknowledged.
    pause_end: Option<Instant>,
}

impl Default for RecentRoundTrips {
    fn default() -> RecentRoundTrips {
        RecentRoundTrips {
            samples: Arc::new([const { AtomicU64::new(u64::MAX) }; SAMPLES]),
            oldest: 0,
            pause_end: None,
        }
    }
}

impl RecentRoundTrips {
    /// Records that a packet which was `sent` is acknowledged `now`.
    pub(super) fn on_ack(&mut self, sent: Instant, now: Instant) {
        let sample = now.saturating_duration_since(sent);
        match self.pause_end {
            Some(end) if sent < end => {}
            None if sample - self.limit(sample) > MIN_PAUSE => self.pause_end = Some(now),
            _ => {
                self.pause_end = None;
                self.record(sample);
            }
        }
    }

    fn record(&mut self, sample: Duration) {
        let micros = u64::try_from(sample.as_micros()).unwrap_or(u64::MAX);
        self.samples[self.oldest].store(micros, Ordering::Relaxed);
        self.oldest = (self.oldest + 1) % SAMPLES;
    }

    /// Returns the shortest recent sample.
    pub(crate) fn shortest(&self) -> Duration {
        let samples = self.samples.iter().map(|sample| sample.load(Ordering::Relaxed));
        Duration::from_micros(samples.fold(u64::MAX, u64::min))
    }

    /// Returns the `smoothed` round trip, or the longest recent sample if that is shorter. Samples include the peer's
    /// acknowledgement delay, so on a steady path the result is `smoothed`.
    pub(crate) fn limit(&self, smoothed: Duration) -> Duration {
        let samples = self.samples.iter().map(|sample| sample.load(Ordering::Relaxed));
        smoothed.min(Duration::from_micros(samples.fold(0, u64::max)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records `samples`, and returns what a reader makes of the smoothed round trip after each. All are milliseconds.
    fn reported(samples: &[u64], smoothed: u64) -> Vec<u128> {
        let mut recent = RecentRoundTrips::default();
        let reader = recent.clone();
        let report = |sample: &u64| {
            recent.record(Duration::from_millis(*sample));
            reader.limit(Duration::from_millis(smoothed)).as_millis()
        };
        samples.iter().map(report).collect()
    }

    #[test]
    fn a_pause_is_forgotten_after_three_short_samples() {
        assert_eq!(reported(&[3000, 70, 95, 72, 71], 400), [400, 400, 400, 95, 95]);
    }

    #[test]
    fn a_much_longer_round_trip_counts_only_if_a_later_packet_confirms_it() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        for next in [70, 3000] {
            let mut recent = RecentRoundTrips::default();
            for (sent, acknowledged) in [(0, 70), (100, 170), (200, 270), (300, 3300), (1300, 3300), (2300, 3301)] {
                recent.on_ack(at(sent), at(acknowledged));
            }
            assert_eq!(recent.limit(Duration::MAX), Duration::from_millis(70));
            recent.on_ack(at(3400), at(3400 + next));
            assert_eq!(recent.limit(Duration::MAX), Duration::from_millis(next));
        }
    }

    #[test]
    fn a_slow_or_jittery_path_keeps_its_smoothed_round_trip() {
        assert_eq!(reported(&[410, 420, 405, 415], 400), [400; 4]);
        assert_eq!(reported(&[70, 900, 70, 70, 900, 70], 400), [400; 6]);
    }
}
