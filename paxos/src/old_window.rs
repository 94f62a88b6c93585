//! Closes the window of earlier leaders, so that none of their proposals takes effect later (rule L13).
//!
//! A phase-1 quorum may miss a vote for a value that was not chosen. A later election could find that vote and choose
//! the value, long after its client has timed out and written something newer. Two bounds exclude that:
//!
//! - A leader proposes a new value at most `α` slots above the last slot that was chosen under its own ballot.
//! - Its successor finds that slot in phase 1, and proposes no new value in the `α` slots above the last one found.
//!
//! The first bound does not use the chosen prefix, because a deposed leader can learn slots that its successor chose.

use crate::ballot::Slot;
use crate::context::Context;
use crate::mutant::{Mutant, mutated, wrong};

impl Context {
    /// Returns the horizon of a leader whose phase 1 has found no vote and no chosen value above `found`.
    pub(crate) fn horizon_after(&self, found: Slot) -> Slot {
        if !self.closes_old_window || mutated(Mutant::OldWindowOpen) {
            return found;
        }

        let mut width = self.configurations.alpha();
        wrong!(OldWindowShort => width -= 1);
        found.plus(width)
    }

    /// Returns whether every later leader will decide `slot` before it answers a client, given that `committed` was
    /// chosen under this leader's ballot.
    pub(crate) fn will_be_closed(&self, slot: Slot, committed: Slot) -> bool {
        !self.closes_old_window
            || slot <= committed.plus(self.configurations.alpha())
            || mutated(Mutant::WindowFollowsLearned)
    }
}
