//! Congestion control for links that lose packets without congestion.
//!
//! Cubic, QUIC's default, treats every lost packet as congestion. On a 70 ms link with 1 % loss, it uses only a
//! fiftieth of the bandwidth. Like BBR, this controller measures the path's delivery rate instead. Its window is the
//! amount of data that the path delivers in the minimum round trip plus a time *margin*. The margin probes for more
//! bandwidth.
//!
//! ```text
//! window = highest rate of the last rounds × (minimum round trip + margin)
//! ```
//!
//! A sender that waits for responses sends a small burst per round trip. QUIC's pacing spreads one window over the
//! whole round trip, which would delay such a burst. As long as the bursts cause no queueing, the window therefore
//! grows to a multiple of their size, so that they are sent at link speed.
//!
//! With this window, the queueing delay at a bottleneck never exceeds the margin, even if the bottleneck has a large
//! buffer. If the buffer is too small for the margin, many packets of a round are lost, and the margin shrinks. If
//! competing connections keep the buffer full, as Cubic does, the window would shrink to nothing. In that case the
//! controller switches to loss-based control, like its competitors, until the queue is gone.
//!
//! A route change can increase the round trip. The window would then be too small, which would lower the measured rate
//! and shrink the window further. So when all acknowledgements have taken much longer than the minimum round trip for
//! several seconds, the controller sends almost nothing for two round trips and measures the minimum again.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use super::{ACK_THRESHOLD, RecentRoundTrips, reordering::ReorderDetector};

/// The lifetime of a rate sample, in round trips. It is at least `MIN_SAMPLE_LIFETIME`. An expired sample is discarded
/// only when a newer sample arrives.
const SAMPLE_LIFETIME_ROUNDS: u32 = 10;
const MIN_SAMPLE_LIFETIME: Duration = Duration::from_secs(1);
/// The fixed part of the margin, which allows for acknowledgements that are delayed by a busy CPU. The full margin is
/// this value plus a quarter of the minimum round trip.
const BASE_MARGIN: Duration = Duration::from_millis(8);
/// The maximum time for which a peer delays an acknowledgement. This is QUIC's default.
const MAX_ACK_DELAY: Duration = Duration::from_millis(25);
/// A round counts as congested if more than this percentage of its packets is lost, and at least
/// `CONGESTION_MIN_LOSSES` packets.
const CONGESTION_LOSS_PERCENT: u64 = 12;
const CONGESTION_MIN_LOSSES: u64 = 8;
/// If the queueing delay exceeds the margin for this many consecutive rounds, competing connections are assumed to be
/// the cause.
const COMPETITION_ROUNDS: u32 = 5;
/// After an application-limited round without queueing, the burst allowance may grow to this multiple of the bytes sent
/// in that round, up to `MAX_BURST_BYTES`.
const BURST_GAIN: u64 = 4;
const MAX_BURST_BYTES: u64 = 4 << 20;
/// How long the controller stays loss-based before it checks whether the competing connections are still there.
const LOSS_BASED_DURATION: Duration = Duration::from_secs(5);

/// The minimum round trip is measured again once all round-trip samples have exceeded the known minimum by more than
/// the margin for this long.
const MIN_RTT_EXPIRY: Duration = Duration::from_secs(10);

/// The rate-based congestion controller of one path.
#[derive(Clone, Debug)]
pub(super) struct RateController {
    mtu: u64,
    initial: u64,
    /// The delivery rates of recent rounds that were not application-limited, in bytes per second, with their times.
    rates: VecDeque<(Instant, f64)>,
    round: RoundStats,
    min_rtt: Duration,
    rtt_probe: RttProbe,
    /// The burst allowance: a lower bound on the window, which lets the sender send a burst after an idle period. It
    /// shrinks when bursts cause losses or queueing.
    burst: u64,
    /// Whether the controller is in slow start. Until it sees queueing or congestion, the window may double in each
    /// round trip.
    slow_start: bool,
    /// The fraction of the full margin that is in use. It shrinks when losses show that the buffers on the path are too
    /// small.
    margin: f64,
    competition: Competition,
    /// Whether the last round was application-limited and saw neither queueing nor congestion.
    has_spare_capacity: bool,
    reordering: ReorderDetector,
    pub(super) recent_round_trips: RecentRoundTrips,
}

/// The measurements of one round, which lasts from sending a packet until its acknowledgement.
#[derive(Clone, Copy, Debug)]
struct RoundStats {
    began: Instant,
    acked: u64,
    lost: u64,
    /// Whether the sender ran out of data during the round.
    app_limited: bool,
    /// The minimum round-trip sample, and the sum of all samples weighted by bytes.
    min_rtt: Duration,
    weighted_rtt_sum: f64,
}

/// The state of the minimum round-trip measurement.
#[derive(Clone, Copy, Debug)]
enum RttProbe {
    /// No measurement is needed. The value is the last time at which a sample was close to the known minimum.
    Valid(Instant),
    /// The window is kept at its minimum, so that the packets in flight and the queue that this connection has built up
    /// can drain.
    Draining,
    Measuring,
}

/// Whether competing connections are filling the bottleneck's queue.
#[derive(Clone, Copy, Debug)]
enum Competition {
    /// Competition has not been detected yet. The value is the number of consecutive rounds in which the queueing delay
    /// exceeded the margin.
    Suspected(u32),
    /// Competition was detected, so the window is loss-based.
    LossBased {
        since: Instant,
        window: u64,
        reduced: Instant,
    },
}

impl RoundStats {
    fn new(began: Instant) -> RoundStats {
        RoundStats {
            began,
            acked: 0,
            lost: 0,
            app_limited: false,
            min_rtt: Duration::MAX,
            weighted_rtt_sum: 0.0,
        }
    }

    /// Returns the mean round-trip sample.
    fn mean(&self) -> Duration {
        Duration::from_secs_f64(self.weighted_rtt_sum / self.acked.max(1) as f64)
    }
}

impl RateController {
    pub(super) fn new(now: Instant, initial: u64, mtu: u64) -> RateController {
        RateController {
            mtu,
            initial,
            rates: VecDeque::new(),
            round: RoundStats::new(now),
            min_rtt: Duration::MAX,
            rtt_probe: RttProbe::Valid(now),
            burst: initial,
            slow_start: true,
            margin: 1.0,
            competition: Competition::Suspected(0),
            has_spare_capacity: false,
            reordering: ReorderDetector::default(),
            recent_round_trips: RecentRoundTrips::default(),
        }
    }

    /// Returns the minimum window, which is slightly more packets than the peer's acknowledgement threshold. With fewer
    /// packets in flight, the peer delays its acknowledgements. The delay would lower the measured rate, which would
    /// keep the window small forever.
    fn min_window(&self) -> u64 {
        u64::from(ACK_THRESHOLD + 2) * self.mtu
    }

    /// Returns the maximum queueing delay that this controller causes.
    fn max_queue_delay(&self) -> Duration {
        if self.slow_start {
            return self.min_rtt + BASE_MARGIN;
        }
        (self.min_rtt / 4 + BASE_MARGIN).mul_f64(self.margin)
    }

    fn rate_window(&self) -> u64 {
        let highest = self.rates.iter().map(|(_, rate)| *rate).fold(0.0, f64::max);
        let span = self.min_rtt.saturating_add(self.max_queue_delay());
        (highest * span.as_secs_f64()) as u64
    }

    pub(super) fn current_window(&self) -> u64 {
        if !matches!(self.rtt_probe, RttProbe::Valid(_)) {
            return self.min_window();
        }
        let own = match self.competition {
            _ if self.min_rtt == Duration::MAX => self.initial,
            Competition::LossBased { window, .. } => self.rate_window().max(window),
            Competition::Suspected(_) => self.rate_window(),
        };
        own.max(self.burst).max(self.min_window())
    }

    pub(super) fn acked(&mut self, now: Instant, sent: Instant, bytes: u64, limited: bool) {
        let took = now.saturating_duration_since(sent);
        self.min_rtt = self.min_rtt.min(took);
        self.recent_round_trips.on_ack(sent, now);
        self.reordering.on_ack(sent, self.min_rtt);
        let round = &mut self.round;
        round.acked += bytes;
        round.app_limited |= limited;
        round.min_rtt = round.min_rtt.min(took);
        round.weighted_rtt_sum += took.as_secs_f64() * bytes as f64;
        if sent >= round.began && now > round.began {
            let round = std::mem::replace(round, RoundStats::new(now));
            self.reordering.end_round();
            if !self.advance_rtt_probe(now, &round) {
                self.end_round(now, round);
            }
        }
        if let Competition::LossBased { window, reduced, .. } = &mut self.competition
            && !limited
            && sent > *reduced
        {
            // Grow the window by a twentieth per round trip, but by at least one packet. This is about as fast as Cubic
            // grows in its first seconds on such a path.
            *window += (bytes / 20).max(bytes * self.mtu / (*window).max(1));
        }
    }

    /// Advances the minimum round-trip measurement. Returns whether this round was part of a probe, so that its rate
    /// must be ignored.
    fn advance_rtt_probe(&mut self, now: Instant, round: &RoundStats) -> bool {
        let (rtt_probe, advance_rtt_probe) = match self.rtt_probe {
            RttProbe::Valid(_) if round.min_rtt <= self.min_rtt * 5 / 4 + BASE_MARGIN => (RttProbe::Valid(now), false),
            RttProbe::Valid(at) if now.duration_since(at) < MIN_RTT_EXPIRY => (RttProbe::Valid(at), false),
            RttProbe::Valid(_) => (RttProbe::Draining, true),
            RttProbe::Draining => (RttProbe::Measuring, true),
            RttProbe::Measuring => {
                self.min_rtt = round.min_rtt;
                self.competition = Competition::Suspected(0);
                (RttProbe::Valid(now), true)
            }
        };
        self.rtt_probe = rtt_probe;
        advance_rtt_probe
    }

    fn end_round(&mut self, now: Instant, round: RoundStats) {
        let span = now.duration_since(round.began);
        let rate = round.acked as f64 / span.as_secs_f64();
        let highest = self.rates.iter().all(|(_, known)| *known < rate);
        if !round.app_limited || highest {
            let memory = MIN_SAMPLE_LIFETIME.max(self.min_rtt * SAMPLE_LIFETIME_ROUNDS);
            self.rates.retain(|(at, _)| now.duration_since(*at) < memory);
            self.rates.push_back((now, rate));
        }
        let sent = round.acked + round.lost;
        let congested =
            round.lost >= CONGESTION_MIN_LOSSES * self.mtu && round.lost * 100 > sent * CONGESTION_LOSS_PERCENT;
        let queue = round.min_rtt.saturating_sub(self.min_rtt);
        let long = !round.app_limited && queue > (self.min_rtt / 4 + BASE_MARGIN) * 3 / 2;
        let late = if round.acked < self.min_window() {
            MAX_ACK_DELAY
        } else {
            Duration::ZERO
        };
        let wait = round.mean().saturating_sub(self.min_rtt + late);
        self.has_spare_capacity = round.app_limited && !congested && wait < self.max_queue_delay() / 2;
        if congested || long {
            self.slow_start = false;
            self.burst = self.burst.min(self.rate_window());
        } else if round.app_limited {
            if wait < self.max_queue_delay() / 2 {
                let most = (round.acked * BURST_GAIN).min(MAX_BURST_BYTES);
                self.burst = self.burst.max(most.min(self.burst * 9 / 8));
            } else if wait > self.max_queue_delay() {
                self.burst = (self.burst * 3 / 4).max(self.rate_window());
            }
        }
        if congested {
            self.margin = (self.margin / 2.0).max(0.05);
            self.rates.iter_mut().for_each(|(_, rate)| *rate *= 0.95);
        } else {
            self.margin = (self.margin + 0.02).min(1.0);
        }
        self.competition = match self.competition {
            Competition::Suspected(rounds) if long && rounds + 1 < COMPETITION_ROUNDS => {
                Competition::Suspected(rounds + 1)
            }
            Competition::Suspected(_) if long => Competition::LossBased {
                since: now,
                window: self.rate_window(),
                reduced: now,
            },
            Competition::Suspected(_) => Competition::Suspected(0),
            Competition::LossBased { since, .. } if !long || now.duration_since(since) > LOSS_BASED_DURATION => {
                Competition::Suspected(0)
            }
            joined => joined,
        };
    }

    pub(super) fn lost(&mut self, now: Instant, sent: Instant, bytes: u64) {
        self.round.lost += bytes;
        if let Competition::LossBased { window, reduced, .. } = &mut self.competition
            && sent > *reduced
        {
            *window = *window * 7 / 10;
            *reduced = now;
        }
    }

    /// Handles persistent congestion: no packet has arrived for several round trips, so the path may have changed.
    pub(super) fn on_persistent_congestion(&mut self) {
        self.burst = self.min_window();
        self.rates.iter_mut().for_each(|(_, rate)| *rate /= 2.0);
    }

    pub(super) fn set_mtu(&mut self, mtu: u16) {
        self.mtu = u64::from(mtu);
    }

    pub(super) fn has_spare_capacity(&self) -> bool {
        self.has_spare_capacity
    }

    pub(super) fn has_reordering(&self) -> bool {
        self.reordering.is_detected()
    }

    pub(super) fn initial(&self) -> u64 {
        self.initial
    }
}

#[cfg(test)]
mod tests;
