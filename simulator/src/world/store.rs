//! The durable content of a journal.

use std::collections::BTreeSet;

use paxos::{Ballot, Configurations, DiskWatermark, JournalEntry, MemberId, Record, RecoveredState, Slot};

use crate::judge::slots::Slots;

/// The durable contents of a journal.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Store {
    pub(crate) promised: Ballot,
    pub(crate) chosen: Slot,
    pub(crate) trimmed: Slot,
    pub(crate) log: Slots<JournalEntry>,
    pub(crate) configurations: Option<Configurations>,
    /// The disk watermarks of the other nodes (A10).
    pub(crate) heard: Vec<(MemberId, DiskWatermark)>,
    /// The slots whose entries are corrupt.
    pub(crate) rotten: BTreeSet<Slot>,
    /// Whether the metadata that every start reads is corrupt.
    pub(crate) broken: bool,
    /// Whether the journal is missing.
    pub(crate) gone: bool,
}

impl Store {
    pub(crate) fn keep(&mut self, record: &Record) {
        match record {
            Record::Promised(ballot) => self.promised = *ballot,
            Record::Voted { slot, ballot, value } => self.enter(*slot, JournalEntry::Voted(*ballot, value.clone())),
            Record::Learned { slot, value } => self.enter(*slot, JournalEntry::Learned(value.clone())),
            Record::Chosen(slot) => self.chosen = *slot,
            Record::Configurations(configurations) => self.configurations = Some(configurations.clone()),
            Record::Heard(heard) => self.heard.clone_from(heard),
        }
    }

    fn enter(&mut self, slot: Slot, logged: JournalEntry) {
        self.rotten.remove(&slot);
        self.log.put(slot, logged);
    }

    /// Removes the slots up to `slot`.
    pub(crate) fn trim(&mut self, slot: Slot) {
        self.trimmed = self.trimmed.max(slot);
        self.log.forget(slot);
        self.rotten = self.rotten.split_off(&slot.next());
    }

    /// Returns the entry of a slot. Fails if the entry is corrupt.
    pub(crate) fn read(&self, slot: Slot) -> Result<Option<&JournalEntry>, Slot> {
        if self.rotten.contains(&slot) {
            return Err(slot);
        }
        Ok(self.log.at(slot))
    }

    /// Returns the recovered data for a process whose state is durable up to `applied`. Ignores corruption.
    pub(crate) fn recovered(&self, applied: Slot) -> RecoveredState {
        let above = self.log.range(applied.next(), self.log.last());
        RecoveredState {
            promised: self.promised,
            chosen: self.chosen,
            recorded: self.chosen,
            applied,
            trimmed: self.trimmed,
            log_bytes: 0,
            log: above.map(|(slot, logged)| (slot, logged.clone())).collect(),
            configurations: self.configurations.clone(),
            heard: self.heard.clone(),
        }
    }
}
