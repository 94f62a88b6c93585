//! I12, exactly once: a command takes effect once, however often it is chosen. A rejected command is never chosen, and
//! a leader never rejects a command that it proposes (X1, X2). A command whose deadline has passed is not proposed
//! (X3).

use paxos::{Ballot, CommandId, Slot, Value};
use storage::machine::Revision;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::commands::{CommandFacts, CommandOutcome, CommandRegistry};

/// Checks the commands of a slot that has just been chosen.
pub(crate) fn on_chosen(commands: &mut CommandRegistry, slot: Slot, value: &Value) -> CheckResult {
    let Value::Commands(batch) = value else { return Ok(()) };
    for command in batch.iter() {
        let Some(known) = commands.get_mut(command.id) else {
            continue;
        };
        known.chosen.get_or_insert(slot);
        ensure!(
            known.outcome != CommandOutcome::Refused,
            ExactlyOnce,
            "command {:?} was refused, yet slot {slot} has it",
            command.id
        );
    }
    Ok(())
}

/// Checks the first proposal of a value in a slot. A leader must not propose a command that it has rejected.
pub(crate) fn on_proposal(commands: &mut CommandRegistry, ballot: Ballot, value: &Value) -> CheckResult {
    let Value::Commands(batch) = value else { return Ok(()) };
    for command in batch.iter() {
        let Some(known) = commands.get_mut(command.id) else {
            continue;
        };
        let first = known.proposed.is_none_or(|lowest| ballot < lowest);
        if first {
            known.proposed = Some(ballot);
        }
        check_not_returned(known, command.id)?;
        ensure!(
            !known.late,
            ExactlyOnce,
            "command {:?} is proposed, although its deadline had passed before its node received it",
            command.id
        );
    }
    Ok(())
}

/// Records that the leader of `ballot` rejected forwarded commands and returned them to the forwarding node. By doing
/// so, the leader claims that it never proposed them.
pub(crate) fn on_returned(
    commands: &mut CommandRegistry,
    ballot: Ballot,
    ids: impl Iterator<Item = CommandId>,
) -> CheckResult {
    for id in ids {
        if let Some(known) = commands.get_mut(id) {
            known.returned.push(ballot);
            check_not_returned(known, id)?;
        }
    }
    Ok(())
}

/// Checks that the first leader that proposed a command did not also reject it. A later leader may reject it, because a
/// node that resends a command in a later ballot already treats its outcome as unknown.
fn check_not_returned(known: &CommandFacts, id: CommandId) -> CheckResult {
    ensure!(
        known.proposed.is_none_or(|lowest| !known.returned.contains(&lowest)),
        ExactlyOnce,
        "the leader of {:?} has proposed command {id:?} and refused it",
        known.proposed
    );
    Ok(())
}

/// Checks that the state machine has the same revision after `slot` as the reference store, which applies each command
/// exactly once.
pub(crate) fn on_prefix(slot: Slot, expected: Revision, found: Revision) -> CheckResult {
    ensure!(
        expected == found,
        ExactlyOnce,
        "commands up to slot {slot} give revision {expected:?} if each is done once, but the state machine is at {found:?}"
    );
    Ok(())
}

/// Checks a command whose client is told that it was definitely not applied.
pub(crate) fn on_refused(commands: &mut CommandRegistry, id: CommandId) -> CheckResult {
    let Some(known) = commands.get_mut(id) else {
        return Ok(());
    };
    known.outcome = CommandOutcome::Refused;
    ensure!(
        known.chosen.is_none(),
        ExactlyOnce,
        "command {id:?} is refused, yet slot {:?} has it",
        known.chosen
    );
    Ok(())
}
