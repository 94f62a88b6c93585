//! A node's disk: its journal, and the durable part of its state machine.

use std::collections::BTreeMap;

use paxos::{Configurations, JournalEntry, Record, RecoveredState, Slot, Value};

/// A state machine that only lists the values that it has applied.
#[derive(Clone, Debug, Default)]
pub(crate) struct StateMachine {
    pub(crate) values: Vec<Value>,
    pub(crate) applied: Slot,
}

/// The durable data of a node.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The entries of the journal.
    pub log: BTreeMap<Slot, JournalEntry>,
    /// The journal's other records.
    pub(crate) metadata: RecoveredState,
    /// The configurations as recorded in the journal, which remain if the state is lost.
    journal: Option<Configurations>,
    pub(crate) state: StateMachine,
}

impl Disk {
    pub(crate) fn persist(&mut self, record: Record) {
        match record {
            Record::Promised(ballot) => self.metadata.promised = ballot,
            Record::Voted { slot, ballot, value } => drop(self.log.insert(slot, JournalEntry::Voted(ballot, value))),
            Record::Learned { slot, value } => drop(self.log.insert(slot, JournalEntry::Learned(value))),
            Record::Chosen(slot) => self.metadata.chosen = slot,
            Record::Configurations(configurations) => {
                self.journal = Some(configurations.clone());
                self.metadata.configurations = Some(configurations);
            }
            Record::Heard(heard) => self.metadata.heard = heard,
        }
    }

    /// Deletes the entries up to `slot`.
    pub(crate) fn trim(&mut self, slot: Slot) {
        self.metadata.trimmed = self.metadata.trimmed.max(slot);
        self.log = self.log.split_off(&slot.next());
    }

    /// Makes a state durable, with the configurations as of its slot.
    pub(crate) fn flush(&mut self, state: StateMachine, configurations: Configurations) {
        self.state = state;
        self.metadata.configurations = Some(match self.metadata.configurations.take() {
            Some(known) => known.newer(configurations),
            None => configurations,
        });
    }

    /// A7: installs a snapshot as the state. The entries up to its slot are deleted; the promise and the later votes
    /// stay.
    pub(crate) fn install(&mut self, state: StateMachine, configurations: Configurations) {
        self.trim(state.applied);
        self.metadata.chosen = self.metadata.chosen.max(state.applied);
        self.flush(state, configurations);
    }

    /// Discards the state, but not the journal.
    pub(crate) fn lose_state(&mut self) {
        self.state = StateMachine::default();
        self.metadata.configurations = self.journal.clone();
    }

    /// Returns what a starting process recovers from this disk.
    pub(crate) fn recovered(&self) -> RecoveredState {
        let above = self.log.range(self.state.applied.next()..);
        RecoveredState {
            log: above.map(|(slot, logged)| (*slot, logged.clone())).collect(),
            recorded: self.metadata.chosen,
            applied: self.state.applied,
            ..self.metadata.clone()
        }
    }
}
