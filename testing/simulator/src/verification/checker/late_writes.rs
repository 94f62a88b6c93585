//! L13: no proposal can take effect after a later leader has answered a client. X6: no cancelled command is sent.
//!
//! The check does not wait for an election to recover such a proposal. It requires that the new values of each ballot
//! are in lower slots than those of all higher ballots, and that the reads of higher ballots wait for these slots. A
//! command that is sent again counts as a new value.
//!
//! A lower ballot can also be the later leader, if a change makes a quorum of members that never promised the higher one.
//! Before it proposes a new value, it then chooses a slot in a configuration that begins after the higher ballot's answer.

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
    /// For each ballot, the first slot of the newest configuration in which it has chosen a slot.
    configuration_start: BTreeMap<Ballot, Slot>,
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
        later.try_for_each(|(later, prefix)| self.check((ballot, slot), (*later, *prefix)))?;
        self.on_answer(ballot, Slot(slot.0 - 1))
    }

    /// Checks that a leader may answer a client once `prefix` is applied.
    pub(crate) fn on_answer(&mut self, ballot: Ballot, prefix: Slot) -> CheckResult {
        if self.first_answered.get(&ballot).is_some_and(|first| *first <= prefix) {
            return Ok(());
        }
        self.first_answered.insert(ballot, prefix);
        let mut earlier = self.last_proposed.range(..ballot);
        earlier.try_for_each(|(earlier, slot)| self.check((*earlier, *slot), (ballot, prefix)))
    }

    /// Records that `ballot` has chosen a slot of the configuration that begins at `start`.
    pub(crate) fn on_chosen(&mut self, ballot: Ballot, start: Slot) {
        let last = self.configuration_start.entry(ballot).or_default();
        *last = start.max(*last);
    }

    fn check(&self, (lower, slot): (Ballot, Slot), (higher, prefix): (Ballot, Slot)) -> CheckResult {
        let is_successor = self
            .configuration_start
            .get(&lower)
            .is_some_and(|start| *start > prefix);
        ensure!(
            slot <= prefix || is_successor,
            LateWrites,
            "{lower} has proposed a new value in slot {slot}, but {higher} serves clients after slot {prefix}"
        );
        Ok(())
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

#[cfg(test)]
mod tests {
    use quorum::NodeId;

    use super::*;

    #[test]
    fn a_lower_ballot_proposes_beyond_an_answer_only_as_the_successor() {
        let [lower, higher] = [2, 3].map(|round| Ballot {
            round,
            leader: NodeId(1),
        });
        for (start, is_allowed) in [(1, false), (4, false), (5, true)] {
            let mut checker = LateWriteChecker::default();
            assert!(checker.on_answer(higher, Slot(4)).is_ok());
            checker.on_chosen(lower, Slot(start));
            assert_eq!(checker.on_new_value(lower, Slot(6)).is_ok(), is_allowed);
        }
    }
}
