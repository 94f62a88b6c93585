//! I11, acknowledged writes are durable: a write that was acknowledged to a client is chosen, and a phase-2 quorum has
//! it on disk, in the log or in the state (A3, L5, C4). A disk that stored the write and was damaged later still counts
//! towards that quorum, because the cluster is designed to survive such damage. The property is checked at the
//! acknowledgement, after each fault that damages a disk, and at the end of the run.

use std::fmt::Display;

use paxos::Slot;
use quorum::NodeSet;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

#[derive(Default)]
pub(crate) struct AcknowledgedWrites {
    /// The slots with acknowledged writes, in the order of acknowledgement, without consecutive duplicates.
    slots: Vec<Slot>,
}

impl AcknowledgedWrites {
    /// Checks a write that is being acknowledged. `slot` is its slot in the ledger, and `holders` are the nodes that
    /// have that slot on disk.
    pub(crate) fn on_done(
        &mut self,
        ledger: &Ledger,
        slot: Option<Slot>,
        holders: NodeSet,
        what: &dyn Display,
    ) -> CheckResult {
        let Some(slot) = slot else {
            ensure!(false, Acknowledged, "{what} is acknowledged but chosen nowhere");
            return Ok(());
        };
        if self.slots.last() != Some(&slot) {
            self.slots.push(slot);
        }
        check_quorum_holds(ledger, slot, holders, what)
    }

    /// Checks that a quorum still holds every acknowledged write.
    pub(crate) fn audit(&self, ledger: &Ledger, holders: impl Fn(Slot) -> NodeSet) -> CheckResult {
        self.slots
            .iter()
            .try_for_each(|slot| check_quorum_holds(ledger, *slot, holders(*slot), &"a write acknowledged earlier"))
    }
}

fn check_quorum_holds(ledger: &Ledger, slot: Slot, holders: NodeSet, what: &dyn Display) -> CheckResult {
    ensure!(
        ledger.quorums(slot).is_phase2(holders),
        Acknowledged,
        "{what} is in slot {slot}, which is only on the disks of {holders:?}, not on a phase-2 quorum"
    );
    Ok(())
}
