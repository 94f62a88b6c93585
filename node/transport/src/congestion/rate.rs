//! Congestion control for links that lose packets without congestion.
//!
//! Cubic, QUIC's usual control, treats each lost packet as congestion. On a link of 70 ms that loses one packet in a hundred it uses
//! only a fiftieth of the bandwidth. This control measures the delivery rate of the path instead, as BBR does: its window is the amount
//! delivered in the shortest round trip, plus a margin, so that it finds additional bandwidth.
//!
//! ```text
//! window = highest rate of the last rounds × (shortest round trip + margin)
//! ```
//!
//! A sender that waits for answers sends a small burst in each round trip, and QUIC would spread a window over the whole round trip. So while
//! such bursts cause no queue, the window grows to a multiple of them, and they are sent at the speed of the link.
//!
//! So the queue in front of a slow link is never longer than the margin, even if its buffer is large. If the buffer is smaller, many
//! packets of a round are lost, and the margin shrinks. If other connections keep the buffer full, as cubic does, the window would
//! shrink to nothing; in that case it follows losses as theirs do, until the queue is gone.
//!
//! A path may become longer, when its route changes. The window would be too small for it, and shrink with the rate. So when all answers have
//! taken much longer than the shortest for some seconds, the control sends next to nothing for two round trips, and measures the path anew.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use super::{UNACKNOWLEDGED, disorder::Disorder};

/// Rates older than this number of rounds, and than a second, are dropped when there are newer ones.
const ROUNDS: u32 = 10;
const MEMORY: Duration = Duration::from_secs(1);
/// The maximum margin: a quarter of the round trip, plus the delay of acknowledgements by a busy processor.
const MARGIN: Duration = Duration::from_millis(8);
/// Time after which a peer acknowledges even a few packets: QUIC's default.
const ACKNOWLEDGED_LATE: Duration = Duration::from_millis(25);
/// Percentage of lost packets that indicates congestion, and the minimum number of losses for that.
const CONGESTED: u64 = 12;
const FEWEST: u64 = 8;
/// After this number of rounds with a queue longer than the margin, other connections must cause the queue.
const CROWDED_ROUNDS: u32 = 5;
/// After a round with too little data and without a queue, the next one may send this multiple of it, up to a maximum.
const BURSTS: u64 = 4;
const LARGEST_BURST: u64 = 4 << 20;
/// Time to follow losses before checking whether the other connections are still there.
const CROWDED_FOR: Duration = Duration::from_secs(5);

/// All answers must take longer than the shortest and the margin for this time before the path is measured anew.
const LONGER_FOR: Duration = Duration::from_secs(10);

/// The control of one path.
#[derive(Clone, Debug)]
pub(super) struct Rate {
    mtu: u64,
    initial: u64,
    /// Bytes a second, in rounds that were not limited by a lack of data, with the time of each.
    rates: VecDeque<(Instant, f64)>,
    round: Round,
    shortest: Duration,
    length: Length,
    /// The minimum window, for a burst after a pause. Halved when it causes losses.
    burst: u64,
    /// Slow start: without a queue or congestion so far, the window may double in each round trip.
    opening: bool,
    /// The part of the margin that the buffers on the path have room for.
    margin: f64,
    crowded: Crowd,
    /// The last round was limited by data, not by the window.
    has_room: bool,
    disorder: Disorder,
}

/// The measurement from sending a packet to its acknowledgement.
#[derive(Clone, Copy, Debug)]
struct Round {
    began: Instant,
    acked: u64,
    lost: u64,
    /// There was nothing more to send for a while.
    limited: bool,
    /// The shortest time to an acknowledgement, and the sum of all of them, weighted by bytes.
    shortest: Duration,
    waited: f64,
}

/// What is known of the length of the path.
#[derive(Clone, Copy, Debug)]
enum Length {
    /// At this time an answer took hardly longer than the shortest.
    Met(Instant),
    /// What is under way arrives, and the queue of this control with it.
    Draining,
    Measuring,
}

/// The queue of other connections.
#[derive(Clone, Copy, Debug)]
enum Crowd {
    /// Number of rounds in which the queue was longer than this control's margin.
    Suspected(u32),
    /// The window follows losses.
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

    /// The average time of acknowledgements.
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

    /// Slightly more than the number of packets after which the peer acknowledges at once. With fewer packets the peer delays its
    /// acknowledgements, which looks like a longer path, and the measured rate would keep the window small for ever.
    fn smallest(&self) -> u64 {
        u64::from(UNACKNOWLEDGED + 2) * self.mtu
    }

    /// The maximum queue that this control causes.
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
            // The same growth in a round trip as cubic's in its first seconds on such a path: a twentieth, or a packet.
            *window += (bytes / 20).max(bytes * self.mtu / (*window).max(1));
        }
    }

    /// Whether the path is being measured anew, so that this round says nothing else.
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

    /// No packet has arrived for several round trips: the path may have changed.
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
