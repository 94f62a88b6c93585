//! Congestion control for links that lose packets without congestion.
//!
//! Cubic, QUIC's default, treats every lost packet as congestion. On a 70 ms link with 1 % loss, it uses only a
//! fiftieth of the bandwidth. Like BBR, this controller measures the path's delivery rate instead. Its window is the
//! amount delivered in the minimum round trip, plus a margin that probes for more bandwidth.
//!
//! ```text
//! window = highest rate of the last rounds × (minimum round trip + margin)
//! ```
//!
//! A sender that waits for responses sends a small burst per round trip, and QUIC's pacing would spread one window over
//! the whole round trip. As long as such bursts cause no queueing, the window therefore grows to a multiple of their
//! size, so that they are sent at link speed.
//!
//! The queue at a bottleneck thus never exceeds the margin, even if the buffer there is large. If the buffer is
//! smaller, many packets of a round are lost, and the margin shrinks. If competing connections keep the buffer full, as
//! Cubic does, the window would shrink to nothing. In that case the controller becomes loss-based like them, until the
//! queue is gone.
//!
//! A route change can increase the round trip. The window would then be too small, and would shrink along with the
//! rate. So when all acknowledgements have taken much longer than the minimum for several seconds, the controller sends
//! almost nothing for two round trips and measures the minimum again.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use super::{UNACKNOWLEDGED, disorder::Disorder};

/// A rate sample expires when it is older than both this many round trips and `MIN_SAMPLE_LIFETIME`, and a newer sample
/// arrives.
const ROUNDS: u32 = 10;
const MEMORY: Duration = Duration::from_secs(1);
/// The fixed part of the margin, which covers acknowledgements that a busy CPU delays. The full margin adds a quarter
/// of the round trip.
const MARGIN: Duration = Duration::from_millis(8);
/// The maximum time for which a peer delays an acknowledgement. This is QUIC's default.
const ACKNOWLEDGED_LATE: Duration = Duration::from_millis(25);
/// The percentage of lost packets that indicates congestion, and the minimum number of lost packets for that.
const CONGESTED: u64 = 12;
const FEWEST: u64 = 8;
/// If the queue exceeds the margin for this many rounds, competing connections must be the cause.
const CROWDED_ROUNDS: u32 = 5;
/// After an application-limited round without queueing, the next round may send this multiple of its size, up to a
/// maximum.
const BURSTS: u64 = 4;
const LARGEST_BURST: u64 = 4 << 20;
/// How long the controller stays loss-based before it checks whether the competing connections are still there.
const CROWDED_FOR: Duration = Duration::from_secs(5);

/// The minimum round trip is measured again after all samples have exceeded it by more than the margin for this long.
const LONGER_FOR: Duration = Duration::from_secs(10);

/// The rate-based congestion controller of one path.
#[derive(Clone, Debug)]
pub(super) struct Rate {
    mtu: u64,
    initial: u64,
    /// The delivery rates of recent rounds that were not application-limited, in bytes per second, with their times.
    rates: VecDeque<(Instant, f64)>,
    round: Round,
    shortest: Duration,
    length: Length,
    /// The minimum window, which allows a burst after an idle period. It shrinks when bursts cause losses or queueing.
    burst: u64,
    /// Whether the controller is in slow start. Until it sees queueing or congestion, the window may double in each
    /// round trip.
    opening: bool,
    /// The fraction of the full margin that the buffers on the path can hold.
    margin: f64,
    crowded: Crowd,
    /// Whether the last round was application-limited and saw neither queueing nor congestion.
    has_room: bool,
    disorder: Disorder,
}

/// The measurements of one round, which lasts from sending a packet until its acknowledgement.
#[derive(Clone, Copy, Debug)]
struct Round {
    began: Instant,
    acked: u64,
    lost: u64,
    /// Whether the sender ran out of data during the round.
    limited: bool,
    /// The minimum round-trip sample, and the sum of all samples weighted by bytes.
    shortest: Duration,
    waited: f64,
}

/// The state of the minimum round-trip measurement.
#[derive(Clone, Copy, Debug)]
enum Length {
    /// The minimum is valid: a sample was close to it at this time.
    Met(Instant),
    /// The window is minimal, so that in-flight packets and this controller's own queue drain.
    Draining,
    Measuring,
}

/// Whether competing connections are filling the bottleneck's queue.
#[derive(Clone, Copy, Debug)]
enum Crowd {
    /// The number of consecutive rounds in which the queue exceeded this controller's margin.
    Suspected(u32),
    /// Competition was detected, so the window is loss-based.
    Joined {
        since: Instant,
        window: u64,
        reduced: Instant,
    },
}

impl Round {
    fn new(began: Instant) -> Round {
        Round {
            began,
            acked: 0,
            lost: 0,
            limited: false,
            shortest: Duration::MAX,
            waited: 0.0,
        }
    }

    /// Returns the mean round-trip sample.
    fn mean(&self) -> Duration {
        Duration::from_secs_f64(self.waited / self.acked.max(1) as f64)
    }
}

impl Rate {
    pub(super) fn new(now: Instant, initial: u64, mtu: u64) -> Rate {
        Rate {
            mtu,
            initial,
            rates: VecDeque::new(),
            round: Round::new(now),
            shortest: Duration::MAX,
            length: Length::Met(now),
            burst: initial,
            opening: true,
            margin: 1.0,
            crowded: Crowd::Suspected(0),
            has_room: false,
            disorder: Disorder::default(),
        }
    }

    /// Returns the minimum window: slightly more packets than the peer's acknowledgement threshold. With fewer packets
    /// the peer delays its acknowledgements. That looks like a longer path, and the measured rate would keep the window
    /// small forever.
    fn smallest(&self) -> u64 {
        u64::from(UNACKNOWLEDGED + 2) * self.mtu
    }

    /// Returns the maximum queueing delay that this controller causes.
    fn allowance(&self) -> Duration {
        if self.opening {
            return self.shortest + MARGIN;
        }
        (self.shortest / 4 + MARGIN).mul_f64(self.margin)
    }

    fn modelled(&self) -> u64 {
        let highest = self.rates.iter().map(|(_, rate)| *rate).fold(0.0, f64::max);
        let span = self.shortest.saturating_add(self.allowance());
        (highest * span.as_secs_f64()) as u64
    }

    pub(super) fn size(&self) -> u64 {
        if !matches!(self.length, Length::Met(_)) {
            return self.smallest();
        }
        let own = match self.crowded {
            _ if self.shortest == Duration::MAX => self.initial,
            Crowd::Joined { window, .. } => self.modelled().max(window),
            Crowd::Suspected(_) => self.modelled(),
        };
        own.max(self.burst).max(self.smallest())
    }

    pub(super) fn acked(&mut self, now: Instant, sent: Instant, bytes: u64, limited: bool) {
        let took = now.saturating_duration_since(sent);
        self.shortest = self.shortest.min(took);
        self.disorder.acked(sent, self.shortest);
        let round = &mut self.round;
        round.acked += bytes;
        round.limited |= limited;
        round.shortest = round.shortest.min(took);
        round.waited += took.as_secs_f64() * bytes as f64;
        if sent >= round.began && now > round.began {
            let round = std::mem::replace(round, Round::new(now));
            self.disorder.end_round();
            if !self.measures(now, &round) {
                self.end_round(now, round);
            }
        }
        if let Crowd::Joined { window, reduced, .. } = &mut self.crowded
            && !limited
            && sent > *reduced
        {
            // Grow about as fast per round trip as Cubic does in its first seconds on such a path: by a twentieth, or
            // by one packet.
            *window += (bytes / 20).max(bytes * self.mtu / (*window).max(1));
        }
    }

    /// Advances the minimum round-trip measurement. Returns whether this round was part of a probe, so that its rate
    /// must be ignored.
    fn measures(&mut self, now: Instant, round: &Round) -> bool {
        let (length, measures) = match self.length {
            Length::Met(_) if round.shortest <= self.shortest * 5 / 4 + MARGIN => (Length::Met(now), false),
            Length::Met(at) if now.duration_since(at) < LONGER_FOR => (Length::Met(at), false),
            Length::Met(_) => (Length::Draining, true),
            Length::Draining => (Length::Measuring, true),
            Length::Measuring => {
                self.shortest = round.shortest;
                self.crowded = Crowd::Suspected(0);
                (Length::Met(now), true)
            }
        };
        self.length = length;
        measures
    }

    fn end_round(&mut self, now: Instant, round: Round) {
        let span = now.duration_since(round.began);
        let rate = round.acked as f64 / span.as_secs_f64();
        let highest = self.rates.iter().all(|(_, known)| *known < rate);
        if !round.limited || highest {
            let memory = MEMORY.max(self.shortest * ROUNDS);
            self.rates.retain(|(at, _)| now.duration_since(*at) < memory);
            self.rates.push_back((now, rate));
        }
        let sent = round.acked + round.lost;
        let congested = round.lost >= FEWEST * self.mtu && round.lost * 100 > sent * CONGESTED;
        let queue = round.shortest.saturating_sub(self.shortest);
        let long = !round.limited && queue > (self.shortest / 4 + MARGIN) * 3 / 2;
        let late = if round.acked < self.smallest() {
            ACKNOWLEDGED_LATE
        } else {
            Duration::ZERO
        };
        let wait = round.mean().saturating_sub(self.shortest + late);
        self.has_room = round.limited && !congested && wait < self.allowance() / 2;
        if congested || long {
            self.opening = false;
            self.burst = self.burst.min(self.modelled());
        } else if round.limited {
            if wait < self.allowance() / 2 {
                let most = (round.acked * BURSTS).min(LARGEST_BURST);
                self.burst = self.burst.max(most.min(self.burst * 9 / 8));
            } else if wait > self.allowance() {
                self.burst = (self.burst * 3 / 4).max(self.modelled());
            }
        }
        if congested {
            self.margin = (self.margin / 2.0).max(0.05);
            self.rates.iter_mut().for_each(|(_, rate)| *rate *= 0.95);
        } else {
            self.margin = (self.margin + 0.02).min(1.0);
        }
        self.crowded = match self.crowded {
            Crowd::Suspected(rounds) if long && rounds + 1 < CROWDED_ROUNDS => Crowd::Suspected(rounds + 1),
            Crowd::Suspected(_) if long => Crowd::Joined {
                since: now,
                window: self.modelled(),
                reduced: now,
            },
            Crowd::Suspected(_) => Crowd::Suspected(0),
            Crowd::Joined { since, .. } if !long || now.duration_since(since) > CROWDED_FOR => Crowd::Suspected(0),
            joined => joined,
        };
    }

    pub(super) fn lost(&mut self, now: Instant, sent: Instant, bytes: u64) {
        self.round.lost += bytes;
        if let Crowd::Joined { window, reduced, .. } = &mut self.crowded
            && sent > *reduced
        {
            *window = *window * 7 / 10;
            *reduced = now;
        }
    }

    /// Handles persistent congestion: no packet has arrived for several round trips, so the path may have changed.
    pub(super) fn interrupted(&mut self) {
        self.burst = self.smallest();
        self.rates.iter_mut().for_each(|(_, rate)| *rate /= 2.0);
    }

    pub(super) fn set_mtu(&mut self, mtu: u16) {
        self.mtu = u64::from(mtu);
    }

    pub(super) fn has_room(&self) -> bool {
        self.has_room
    }

    pub(super) fn is_disordered(&self) -> bool {
        self.disorder.is_seen()
    }

    pub(super) fn initial(&self) -> u64 {
        self.initial
    }
}

#[cfg(test)]
mod tests;
