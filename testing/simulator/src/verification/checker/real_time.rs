//! I16, real time: an operation that begins after another has ended comes after it in the log's order (D1, D2, D6).
//!
//! Slots define the order: a write takes effect in its own slot, and a read is ordered after the last slot that was
//! applied to the state it read. This checker compares one pair of slots per operation, and [`replies`](super::replies)
//! checks the content of each reply. Together they prove that the whole history is linearizable, across all keys and
//! transactions.

use paxos::Slot;

use crate::verification::checker::{CheckResult, ensure};
use crate::world::workload::OpId;

#[derive(Default)]
pub(crate) struct RealTimeChecker {
    /// The highest slot whose effect any completed operation has observed.
    shown: Slot,
}

impl RealTimeChecker {
    /// Returns the highest slot that any completed operation has observed. An operation that begins now must be ordered
    /// after that slot.
    pub(crate) fn begin(&self) -> Slot {
        self.shown
    }

    /// Forgets the slots that a recovery has lost.
    pub(crate) fn forget_after(&mut self, kept: Slot) {
        self.shown = self.shown.min(kept);
    }

    /// Checks a completed write, which must be ordered after `begun`.
    pub(crate) fn on_done(&mut self, op: OpId, slot: Slot, begun: Slot) -> CheckResult {
        self.shown = self.shown.max(slot);
        ensure!(
            slot > begun,
            RealTime,
            "write {} began after slot {begun} was seen, but took effect in slot {slot}",
            op.0
        );
        Ok(())
    }

    /// Checks a completed read of the state after `slot`, which must include `begun`.
    pub(crate) fn on_read(&mut self, op: OpId, slot: Slot, begun: Slot) -> CheckResult {
        self.shown = self.shown.max(slot);
        ensure!(
            slot >= begun,
            RealTime,
            "read {} began after slot {begun} was seen, but was served from the state after slot {slot}",
            op.0
        );
        Ok(())
    }
}
