//! I16, real time: an operation that begins after another has ended comes after it in the log's order (D1, D2, D6).
//!
//! Slots define the order: a write takes effect in its own slot, and a read after the last slot of the state that it
//! saw. One comparison per operation, together with the check of the reply in [`replies`](super::replies), proves that
//! the whole history is linearizable, across all keys and transactions.

use paxos::Slot;

use crate::verification::checker::{CheckResult, ensure};
use crate::world::workload::OpId;

#[derive(Default)]
pub(crate) struct RealTimeChecker {
    /// The highest slot whose effect any completed operation has observed.
    shown: Slot,
}

impl RealTimeChecker {
    /// Returns the slot after which an operation that begins now must be ordered.
    pub(crate) fn begin(&self) -> Slot {
        self.shown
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
