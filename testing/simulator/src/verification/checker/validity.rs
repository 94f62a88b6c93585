//! I3, validity: every proposal is a no-op, a requested configuration, or a batch of commands exactly as clients
//! submitted them. `Validity` in the model.

use paxos::{Slot, Value};

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::commands::CommandRegistry;
use crate::verification::ledger::Ledger;
use crate::verification::trace::digest;

/// Checks a value that no earlier ballot has proposed in this slot.
pub(crate) fn check(commands: &CommandRegistry, ledger: &Ledger, slot: Slot, value: &Value) -> CheckResult {
    if let Value::Reconfigure(change) = value {
        ensure!(
            ledger.was_requested(&change.configuration),
            Validity,
            "slot {slot} has a proposal for a configuration that no administrator requested: {:?}",
            change.configuration.proposal()
        );
    }
    let Value::Commands(batch) = value else { return Ok(()) };
    ensure!(
        !batch.is_empty(),
        Validity,
        "slot {slot} has a proposal with an empty batch"
    );
    for command in batch.iter() {
        let known = commands.get(command.id);
        ensure!(
            known.is_some_and(|known| known.payload == digest(&command.payload)),
            Validity,
            "slot {slot} has a proposal with command {:?}, which no client submitted to that process with this payload",
            command.id
        );
    }
    Ok(())
}
