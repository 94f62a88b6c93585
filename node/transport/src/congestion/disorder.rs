//! Notices a path on which packets overtake each other by much.

use std::time::{Duration, Instant};

/// A packet is far behind if one has overtaken it that was sent later by this part of the round trip, and by at least this time.
const PART: u32 = 32;
const LEAST: Duration = Duration::from_micros(500);

/// A round with such a packet adds so many points, and any other takes one. A single change of route stays below the limit.
const POINTS: u32 = 3;
const LIMIT: u32 = 12;

/// What the acknowledgements of one connection show of its order.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Disorder {
    /// When the newest acknowledged packet was sent.
    newest: Option<Instant>,
    in_this_round: bool,
    points: u32,
}

impl Disorder {
    pub(super) fn acked(&mut self, sent: Instant, round_trip: Duration) {
        let newest = self.newest.map_or(sent, |newest| newest.max(sent));
        self.newest = Some(newest);
        self.in_this_round |= newest - sent > LEAST.max(round_trip / PART);
    }

    pub(super) fn end_round(&mut self) {
        if std::mem::take(&mut self.in_this_round) {
            self.points = LIMIT.min(self.points + POINTS);
        } else if !self.is_seen() {
            self.points = self.points.saturating_sub(1);
        }
    }

    /// Whether it has happened often. That stays true.
    pub(super) fn is_seen(&self) -> bool {
        self.points == LIMIT
    }
}
