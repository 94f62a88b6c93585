//! I9, a chosen value is preserved: once value `v` is chosen in a slot in ballot `b`, every proposal for that slot in a
//! higher ballot has the value `v` (P2b of *Paxos Made Simple*). This check fails earlier than the agreement check,
//! because it fails as soon as the wrong value is proposed. `ChosenStays` in the model.

use paxos::Slot;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::{Ledger, same_value};

/// Checks a slot that has a new proposal or has just been chosen.
pub(crate) fn check(ledger: &Ledger, slot: Slot) -> CheckResult {
    let Some(facts) = ledger.slot(slot) else { return Ok(()) };
    let Some((ballot, value)) = facts.chosen() else {
        return Ok(());
    };
    let other = facts
        .proposals
        .iter()
        .find(|later| later.ballot > ballot && !same_value(&later.value, value));
    if let Some(other) = other {
        ensure!(
            false,
            ChosenStays,
            "slot {slot} is chosen as {value:?} in ballot {ballot}, but ballot {} proposes {:?} there",
            other.ballot,
            other.value
        );
    }
    Ok(())
}
