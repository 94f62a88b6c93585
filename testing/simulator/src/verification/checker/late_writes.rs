//! L13: no proposal can take effect after a later leader has answered a client. X6: no cancelled command is sent.
//!
//! The check does not wait for an election to recover such a proposal. It requires that the new values of each ballot
//! are in lower slots than those of all higher ballots, and that the reads of higher ballots wait for these slots. A
//! command that is sent again counts as a new value.

use std::collections::BTreeMap;

use paxos::{Ballot, CommandId, Slot};

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::commands::CommandRegistry;

#[derive(Default)]
pub(crate) struct LateWriteChecker {
    /// For each ballot, the highest slot in which it has proposed a new value.
    last_proposed: BTreeMap<Ballot, Slot>,
    /// For each ballot, the shortest prefix on which one of its answers depends.
    first_answered: BTreeMap<Ballot, Slot>,
}

impl LateWriteChecker {
    /// Checks a command or a change that no lower ballot has proposed in this slot.
    pub(crate) fn on_new_value(&mut self, ballot: Ballot, slot: Slot) -> CheckResult {
        let last = self.last_proposed.entry(ballot).or_default();
        *last = slot.max(*last);
        let mut later = self
            .first_answered
            .range(ballot..)
            .filter(|(other, _)| **other > ballot);
        later.try_for_each(|(later, prefix)| check((ballot, slot), (*later, *prefix)))?;
        self.on_answer(ballot, Slot(slot.0 - 1))
    }

    /// Checks that a leader may answer a client once `prefix` is applied.
    pub(crate) fn on_answer(&mut self, ballot: Ballot, prefix: Slot) -> CheckResult {
        if self.first_answered.get(&ballot).is_some_and(|first| *first <= prefix) {
            return Ok(());
        }
        self.first_answered.insert(ballot, prefix);
        let mut earlier = self.last_proposed.range(..ballot);
        earlier.try_for_each(|(earlier, slot)| check((*earlier, *slot), (ballot, prefix)))
    }
}

/// X6: checks the commands that their own node forwards or proposes.
pub(crate) fn on_sent(commands: &CommandRegistry, ids: impl Iterator<Item = CommandId>) -> CheckResult {
    for id in ids {
        let is_cancelled = commands.get(id).is_some_and(|known| known.is_cancelled);
        ensure!(
            !is_cancelled,
            LateWrites,
            "command {id:?} is sent although its client has cancelled it"
        );
    }
    Ok(())
}

fn check((earlier, slot): (Ballot, Slot), (later, prefix): (Ballot, Slot)) -> CheckResult {
    ensure!(
        slot <= prefix,
        LateWrites,
        "{earlier} has proposed a new value in slot {slot}, but {later} serves clients after slot {prefix}"
    );
    Ok(())
}
