//! I10, applied: each process applies the chosen prefix slot by slot, without gaps or repetitions, and equal prefixes
//! produce equal states (C2).

use std::sync::Arc;

use paxos::{Entry, Slot};
use quorum::Configuration;
use storage::machine::{Keyspaces, Revision};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, claims, ensure};
use crate::verification::ledger::Ledger;
use crate::verification::slots::SlotMap;
use crate::world::machine::SimulatedStateMachine;
use crate::world::tables::SimulatedTables;

/// The number of slots after which the checker flushes its own state machine, to discard the undo data.
const FLUSH_INTERVAL_SLOTS: u64 = 64;

pub(crate) struct AppliedChecker {
    /// The last slot that each process was told to apply.
    last_applied: Vec<Slot>,
    /// The digest and revision after each slot, computed by the checker's own state machine.
    states: SlotMap<(u64, Revision)>,
    shadow: SimulatedStateMachine,
}

impl AppliedChecker {
    pub(crate) fn new(nodes: usize, genesis: &Configuration) -> AppliedChecker {
        AppliedChecker {
            last_applied: vec![Slot::ZERO; nodes],
            states: SlotMap::default(),
            shadow: SimulatedStateMachine::open(SimulatedTables::default(), genesis),
        }
    }

    /// Records that a process started with its state machine at `applied`.
    pub(crate) fn on_start(&mut self, host: NodeIndex, applied: Slot) {
        self.last_applied[host.index()] = applied;
    }

    /// Applies the newly chosen slots to the checker's own state machine.
    pub(crate) fn follow(&mut self, ledger: &Ledger) {
        while let Some(value) = ledger.chosen(self.shadow.applied().next()) {
            let entry = Entry {
                slot: self.shadow.applied().next(),
                value: value.clone(),
            };
            self.shadow.apply(std::slice::from_ref(&entry), |_| false);
            self.states
                .put(entry.slot, (self.shadow.digest(), self.shadow.revision()));
            if entry.slot.0.is_multiple_of(FLUSH_INTERVAL_SLOTS) {
                self.shadow.flush();
            }
        }
    }

    /// Returns the keyspace catalogue after the chosen prefix.
    pub(crate) fn keyspaces(&self) -> Arc<Keyspaces> {
        self.shadow.keyspaces()
    }

    /// Returns the revision after the chosen prefix.
    pub(crate) fn revision(&self) -> Revision {
        self.shadow.revision()
    }

    /// Returns the last chosen slot, and a digest of the raw table contents after applying that slot.
    pub(crate) fn tables_digest(&self) -> (Slot, u64) {
        (self.shadow.applied(), self.shadow.tables_digest())
    }

    /// Checks an entry that a process is told to apply.
    pub(crate) fn on_apply(&mut self, ledger: &Ledger, host: NodeIndex, entry: &Entry) -> CheckResult {
        let last_applied = &mut self.last_applied[host.index()];
        let expected = last_applied.next();
        *last_applied = entry.slot;
        ensure!(
            entry.slot == expected,
            Applied,
            "{host} applies slot {} where {expected} is next",
            entry.slot
        );
        claims::chosen(ledger, host, entry.slot, &entry.value, "applies")
    }

    /// Checks a state machine's digest and revision at its applied slot.
    pub(crate) fn on_state(&self, host: NodeIndex, machine: &SimulatedStateMachine) -> CheckResult {
        let slot = machine.applied();
        let expected = if slot == Slot::ZERO {
            Some((0, Revision::FIRST))
        } else {
            self.states.at(slot).copied()
        };
        let found = (machine.digest(), machine.revision());
        ensure!(
            expected == Some(found),
            Applied,
            "the state of {host} after slot {slot} is {found:x?}, but the chosen prefix gives {expected:x?}"
        );
        Ok(())
    }
}
