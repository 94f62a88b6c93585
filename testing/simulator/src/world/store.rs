//! The durable content of a journal.

use std::collections::BTreeSet;

use paxos::{Ballot, Configurations, DiskWatermark, JournalEntry, MemberId, Record, RecoveredState, Slot};

use crate::verification::slots::SlotMap;

/// The durable contents of a journal.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct JournalContents {
    pub(crate) promised: Ballot,
    /// The number of the last process (X4).
    pub(crate) process: u64,
    pub(crate) chosen: Slot,
    pub(crate) trimmed: Slot,
    pub(crate) log: SlotMap<JournalEntry>,
    pub(crate) configurations: Option<Configurations>,
    /// The disk watermarks of the other nodes (A10).
    pub(crate) heard: Vec<(MemberId, DiskWatermark)>,
    /// The slots whose entries are corrupt.
    pub(crate) corrupt_slots: BTreeSet<Slot>,
    /// Whether the metadata that every start reads is corrupt.
    pub(crate) metadata_corrupt: bool,
    /// Whether the journal is missing.
    pub(crate) missing: bool,
}

impl JournalContents {
    pub(crate) fn apply(&mut self, record: &Record) {
        match record {
            Record::Promised(ballot) => self.promised = *ballot,
            Record::Voted { slot, ballot, value } => self.put_entry(*slot, JournalEntry::Voted(*ballot, value.clone())),
            Record::Learned { slot, value } => self.put_entry(*slot, JournalEntry::Learned(value.clone())),
            Record::Chosen(slot) => self.chosen = *slot,
            Record::Configurations(configurations) => self.configurations = Some(configurations.clone()),
            Record::Heard(heard) => self.heard.clone_from(heard),
        }
    }

    fn put_entry(&mut self, slot: Slot, logged: JournalEntry) {
        self.corrupt_slots.remove(&slot);
        self.log.put(slot, logged);
    }

    /// Removes the slots up to `slot`.
    pub(crate) fn trim(&mut self, slot: Slot) {
        self.trimmed = self.trimmed.max(slot);
        self.log.trim(slot);
        self.corrupt_slots = self.corrupt_slots.split_off(&slot.next());
    }

    /// Returns the entry of a slot. Fails if the entry is corrupt.
    pub(crate) fn read(&self, slot: Slot) -> Result<Option<&JournalEntry>, Slot> {
        if self.corrupt_slots.contains(&slot) {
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
