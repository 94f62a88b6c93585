//! I1, agreement: no two values are ever chosen in one slot. `Agreement` in the model; Lamport, *Paxos Made Simple*, 2.2.
//!
//! Chosen values are computed from the durable votes and the quorum system, never from what a node reports.

use paxos::{Ballot, Slot, Value};

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

/// Reports a violation if `contradicted`, which means that a second value was chosen in the slot.
pub(crate) fn check(ledger: &Ledger, slot: Slot, ballot: Ballot, value: &Value, contradicted: bool) -> CheckResult {
    if contradicted {
        let first = ledger.slot(slot).and_then(|facts| facts.chosen());
        ensure!(
            false,
            Agreement,
            "slot {slot} was chosen as {first:?} (ballot, value), and now {value:?} has a phase-2 quorum in ballot {ballot}"
        );
    }
    Ok(())
}
