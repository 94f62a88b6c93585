//! A node's view of the log: the slots in memory, and the end of each prefix.
//!
//! The invariant is `trimmed ≤ flushed ≤ applied ≤ dispatched ≤ chosen ≤ known`. The exception is a node that has lost
//! its state: its `flushed`, `applied` and `dispatched` stay below `trimmed` until it installs a snapshot (C3).
//! Prefixes only grow, and only through the methods of [`Log`], each of which asserts that its prefix does not pass the
//! next. Cells at or below `applied` are a cache for peers that are slightly behind; older slots are in the journal,
//! down to `trimmed`.

use alloc::collections::VecDeque;
use core::hash::{Hash, Hasher};

use crate::ballot::{Ballot, Slot};
use crate::effect::{JournalEntry, WriteId};
use crate::mutant::{Mutant, mutated};
use crate::value::Value;

#[derive(Clone, Debug)]
struct LogCell {
    logged: JournalEntry,
    /// The write that makes the entry durable.
    write: WriteId,
}

#[derive(Clone, Debug)]
pub(crate) struct Log {
    /// `cells[i]` is slot `base + 1 + i`.
    base: Slot,
    cells: VecDeque<Option<LogCell>>,
    /// Bytes of the values in `cells`.
    bytes: usize,
    trimmed: Slot,
    flushed: Slot,
    applied: Slot,
    dispatched: Slot,
    chosen: Slot,
    known: Slot,
}

impl Log {
    /// Creates a log whose slots up to `applied` are durable in the state machine.
    pub(crate) fn new(trimmed: Slot, applied: Slot) -> Log {
        let base = applied.max(trimmed);
        Log {
            base,
            cells: VecDeque::new(),
            bytes: 0,
            trimmed,
            flushed: applied,
            applied,
            dispatched: applied,
            chosen: base,
            known: base,
        }
    }

    /// Returns the last slot deleted from the journal.
    pub(crate) fn trimmed(&self) -> Slot {
        self.trimmed
    }

    /// Returns the last slot whose effects are durable in the state machine.
    pub(crate) fn flushed(&self) -> Slot {
        self.flushed
    }

    /// Returns the last slot applied to the state machine.
    pub(crate) fn applied(&self) -> Slot {
        self.applied
    }

    /// Returns the last slot passed to the applier.
    pub(crate) fn dispatched(&self) -> Slot {
        self.dispatched
    }

    /// Returns the end of the chosen prefix, in which the chosen value of every slot is known.
    pub(crate) fn chosen(&self) -> Slot {
        self.chosen
    }

    /// Returns the longest chosen prefix that any peer has reported.
    pub(crate) fn known(&self) -> Slot {
        self.known
    }

    /// Records a chosen prefix that a peer has reported.
    pub(crate) fn raise_known(&mut self, slot: Slot) {
        self.known = self.known.max(slot);
    }

    /// Extends the chosen prefix by one slot.
    pub(crate) fn raise_chosen(&mut self, slot: Slot) {
        assert!(
            slot == self.chosen.next(),
            "slot {slot} does not follow the chosen prefix, which ends at {}",
            self.chosen
        );
        self.chosen = slot;
        self.raise_known(slot);
    }

    /// Records that the next slot is passed to the applier.
    pub(crate) fn raise_dispatched(&mut self, slot: Slot) {
        assert!(
            slot == self.dispatched.next() && slot <= self.chosen,
            "slot {slot} is dispatched after {}, and {} are chosen",
            self.dispatched,
            self.chosen
        );
        self.dispatched = slot;
    }

    /// Records that the state machine has applied the slots up to `slot`.
    pub(crate) fn raise_applied(&mut self, slot: Slot) {
        assert!(
            slot <= self.dispatched,
            "slot {slot} is reported applied but only {} was dispatched",
            self.dispatched
        );
        self.applied = self.applied.max(slot);
    }

    /// Records that the effects up to `slot` are durable in the state machine.
    pub(crate) fn raise_flushed(&mut self, slot: Slot) {
        assert!(
            slot <= self.applied,
            "slot {slot} is reported flushed but only {} was applied",
            self.applied
        );
        self.flushed = self.flushed.max(slot);
    }

    /// C4: records that the journal deletes the slots up to `slot`.
    pub(crate) fn raise_trimmed(&mut self, slot: Slot) {
        assert!(
            slot <= self.flushed || mutated(Mutant::TrimmedUnflushed),
            "slot {slot} is trimmed but only {} is durable in the state machine",
            self.flushed
        );
        self.trimmed = self.trimmed.max(slot);
    }

    fn index(&self, slot: Slot) -> Option<usize> {
        let distance = slot.0.checked_sub(self.base.0 + 1)?;
        usize::try_from(distance).ok()
    }

    fn cell(&self, slot: Slot) -> Option<&LogCell> {
        self.cells.get(self.index(slot)?)?.as_ref()
    }

    /// Returns the content of a slot, if it is in memory.
    pub(crate) fn at(&self, slot: Slot) -> Option<&JournalEntry> {
        self.cell(slot).map(|cell| &cell.logged)
    }

    /// Returns the value in a slot, if it is in memory.
    pub(crate) fn value(&self, slot: Slot) -> Option<&Value> {
        self.at(slot).map(JournalEntry::value)
    }

    /// Returns the write that makes a slot's cell durable, if the cell is in memory.
    pub(crate) fn write_of(&self, slot: Slot) -> Option<WriteId> {
        self.cell(slot).map(|cell| cell.write)
    }

    /// Puts a vote or a learned value into a slot above the evicted ones.
    pub(crate) fn put(&mut self, slot: Slot, logged: JournalEntry, write: WriteId) {
        let index = self
            .index(slot)
            .unwrap_or_else(|| panic!("slot {slot} is at or below the evicted {}", self.base));
        if index >= self.cells.len() {
            self.cells.resize(index + 1, None);
        }

        self.bytes += logged.value().size();
        if let Some(old) = self.cells[index].replace(LogCell { logged, write }) {
            self.bytes -= old.logged.value().size();
        }
    }

    /// Returns the highest slot that holds anything, or the chosen prefix if that is higher.
    pub(crate) fn last(&self) -> Slot {
        let held = match self.cells.iter().rposition(Option::is_some) {
            Some(index) => self.base.plus(index as u64 + 1),
            None => self.base,
        };
        held.max(self.chosen)
    }

    /// Bytes of all values in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size of the values in memory that precede `slot`: all those in the chosen prefix, and beyond it
    /// those that are learned or were voted for in `ballot`.
    pub(crate) fn bytes_before(&self, ballot: Ballot, slot: Slot) -> usize {
        let open = (self.chosen.0 + 1..=self.last().0).map(Slot);
        let held = open.filter_map(|at| Some((at, self.at(at)?)));
        let others = held
            .filter(|(at, logged)| *at >= slot || matches!(logged, JournalEntry::Voted(voted, _) if *voted != ballot));
        self.bytes - others.map(|(_, logged)| logged.value().size()).sum::<usize>()
    }

    /// Returns the last slot evicted from memory. Evicted slots are either trimmed, or applied and durable in the
    /// journal with their chosen value.
    pub(crate) fn evicted(&self) -> Slot {
        self.base
    }

    /// Evicts the oldest applied cells while more than `keep` bytes are held. A cell whose write is not durable stays,
    /// because it could not be read back from the journal yet.
    pub(crate) fn evict(&mut self, keep: usize, persisted: WriteId) {
        while self.base < self.applied && (self.bytes > keep || self.cells.len() > 1 << 16) {
            match self.cells.front() {
                Some(Some(cell)) if cell.write > persisted => return,
                Some(Some(cell)) => self.bytes -= cell.logged.value().size(),
                Some(None) | None => {}
            }
            self.cells.pop_front();
            self.base = self.base.next();
        }

        assert!(
            !self.cells.is_empty() || self.bytes == 0,
            "{} bytes are counted, but no slot above {} is in memory",
            self.bytes,
            self.base
        );
    }

    /// Hashes the state for [`Replica::fingerprint`](crate::Replica::fingerprint). Write IDs are hashed relative to
    /// `persisted`.
    pub(crate) fn fingerprint(&self, persisted: WriteId, into: &mut impl Hasher) {
        let Log {
            base,
            cells,
            bytes: _,
            trimmed,
            flushed,
            applied,
            dispatched,
            chosen,
            known,
        } = self;

        (base, trimmed, flushed, applied, dispatched, chosen, known).hash(into);
        for cell in cells {
            let cell = cell.as_ref();
            cell.map(|cell| (&cell.logged, cell.write.0.saturating_sub(persisted.0)))
                .hash(into);
        }
    }
}
