//! Detects significant packet reordering on a path.

use std::time::{Duration, Instant};

/// A packet counts as reordered if a packet that was sent significantly later is acknowledged first. The gap between
/// the two send times must exceed both the round trip divided by `RTT_DIVISOR`, and `MIN_REORDER_GAP`.
const RTT_DIVISOR: u32 = 32;
const MIN_REORDER_GAP: Duration = Duration::from_micros(500);

/// A round with reordering adds `POINTS_PER_ROUND` to the score, and any other round subtracts one. Reordering is
/// detected at `SCORE_THRESHOLD`, which a single route change does not reach.
const POINTS_PER_ROUND: u32 = 3;
const SCORE_THRESHOLD: u32 = 12;

/// Detects reordering from the acknowledgements of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReorderDetector {
    /// When the newest acknowledged packet was sent.
    newest: Option<Instant>,
    in_this_round: bool,
    score: u32,
}

impl ReorderDetector {
    pub(super) fn on_ack(&mut self, sent: Instant, round_trip: Duration) {
        let newest = self.newest.map_or(sent, |newest| newest.max(sent));
        self.newest = Some(newest);
        self.in_this_round |= newest - sent > MIN_REORDER_GAP.max(round_trip / RTT_DIVISOR);
    }

    pub(super) fn end_round(&mut self) {
        if std::mem::take(&mut self.in_this_round) {
            self.score = SCORE_THRESHOLD.min(self.score + POINTS_PER_ROUND);
        } else if !self.is_detected() {
            self.score = self.score.saturating_sub(1);
        }
    }

    /// Returns whether reordering has been frequent. Once true, the result stays true.
    pub(super) fn is_detected(&self) -> bool {
        self.score == SCORE_THRESHOLD
    }
}
