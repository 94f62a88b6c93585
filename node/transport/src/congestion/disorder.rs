//! Detects significant packet reordering on a path.

use std::time::{Duration, Instant};

/// A packet counts as reordered if it is acknowledged after a packet that was sent later by more than the round trip
/// divided by `RTT_DIVISOR`, and by more than `MIN_REORDER_GAP`.
const PART: u32 = 32;
const LEAST: Duration = Duration::from_micros(500);

/// A round with reordering adds this many points to the score, and any other round subtracts one. A single route change
/// stays below the threshold.
const POINTS: u32 = 3;
const LIMIT: u32 = 12;

/// Detects reordering from the acknowledgements of one connection.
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

    /// Returns whether reordering has been frequent. Once true, the result stays true.
    pub(super) fn is_seen(&self) -> bool {
        self.points == LIMIT
    }
}
