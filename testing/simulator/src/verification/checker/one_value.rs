//! I4, one value per ballot and slot: in all repeated messages and votes, a ballot has one value in a slot (L4).
//! `OneValue` in the model.

use paxos::{Ballot, Slot};

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

/// Checks a proposal that was just added to the ledger.
pub(crate) fn check(ledger: &Ledger, slot: Slot, ballot: Ballot) -> CheckResult {
    let Some(facts) = ledger.slot(slot) else { return Ok(()) };
    let mut values = facts
        .proposals
        .iter()
        .filter(|known| known.ballot == ballot)
        .map(|known| &known.value);
    let (first, second) = (values.next(), values.next());
    ensure!(
        second.is_none(),
        OneValue,
        "ballot {ballot} has {first:?} and {second:?} in slot {slot}"
    );
    Ok(())
}
