//! The log as one node sees it: the window in memory, and the end of each prefix.
//!
//! `trimmed ≤ flushed ≤ applied ≤ handed ≤ chosen ≤ known`, but for a node whose state machine was lost: its `flushed`,
//! `applied` and `handed` stay below `trimmed` until it has a snapshot (C3). Prefixes only grow, and only by the functions of
//! [`Log`], each of which asserts that its prefix does not pass the next. Cells at or below `applied` are a cache for peers that
//! are slightly behind; older ones are in the journal down to `trimmed`.

use alloc::collections::VecDeque;
use core::hash::{Hash, Hasher};

use crate::ballot::{Ballot, Slot};
use crate::effect::{Logged, WriteId};
use crate::mutant::{Mutant, mutated};
use crate::value::Value;

#[derive(Clone, Debug)]
struct Cell {
    logged: Logged,
    /// The write that makes it durable.
    write: WriteId,
}

#[derive(Clone, Debug)]
pub(crate) struct Log {
    /// `cells[i]` is slot `base + 1 + i`.
    base: Slot,
    cells: VecDeque<Option<Cell>>,
    /// Bytes of the values in `cells`.
    bytes: usize,
    trimmed: Slot,
    flushed: Slot,
    applied: Slot,
    handed: Slot,
    chosen: Slot,
    known: Slot,
}

impl Log {
    /// A log of which everything up to `applied` is in the state machine, durably.
    pub(crate) fn new(trimmed: Slot, applied: Slot) -> Log {
        let base = applied.max(trimmed);
        Log {
            base,
            cells: VecDeque::new(),
            bytes: 0,
            trimmed,
            flushed: applied,
            applied,
            handed: applied,
            chosen: base,
            known: base,
        }
    }

    /// Every slot up to here is gone from the journal.
    pub(crate) fn trimmed(&self) -> Slot {
        self.trimmed
    }

    /// Effects up to here are durable in the state machine.
    pub(crate) fn flushed(&self) -> Slot {
        self.flushed
    }

    /// The state machine has applied everything up to here.
    pub(crate) fn applied(&self) -> Slot {
        self.applied
    }

    /// Everything up to here was given to the applier.
    pub(crate) fn handed(&self) -> Slot {
        self.handed
    }

    /// Every slot up to here is known to be chosen, and its value is known.
    pub(crate) fn chosen(&self) -> Slot {
        self.chosen
    }

    /// Some peer has said that every slot up to here is chosen.
    pub(crate) fn known(&self) -> Slot {
        self.known
    }

    /// A peer says that every slot up to `slot` is chosen.
    pub(crate) fn raise_known(&mut self, slot: Slot) {
        self.known = self.known.max(slot);
    }

    /// The slot after the chosen prefix is chosen, too.
    pub(crate) fn raise_chosen(&mut self, slot: Slot) {
        assert!(
            slot == self.chosen.next(),
            "slot {slot} does not follow the chosen prefix, which ends at {}",
            self.chosen
        );
        self.chosen = slot;
        self.raise_known(slot);
    }

    /// The slot after the handed prefix goes to the applier.
    pub(crate) fn raise_handed(&mut self, slot: Slot) {
        assert!(
            slot == self.handed.next() && slot <= self.chosen,
            "slot {slot} is handed over after {}, and {} are chosen",
            self.handed,
            self.chosen
        );
        self.handed = slot;
    }

    /// The state machine has applied everything up to `slot`.
    pub(crate) fn raise_applied(&mut self, slot: Slot) {
        assert!(
            slot <= self.handed,
            "slot {slot} is reported applied but only {} was handed over",
            self.handed
        );
        self.applied = self.applied.max(slot);
    }

    /// Effects up to `slot` are durable in the state machine.
    pub(crate) fn raise_flushed(&mut self, slot: Slot) {
        assert!(
            slot <= self.applied,
            "slot {slot} is reported flushed but only {} was applied",
            self.applied
        );
        self.flushed = self.flushed.max(slot);
    }

    /// C4: the journal forgets every slot up to `slot`.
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

    fn cell(&self, slot: Slot) -> Option<&Cell> {
        self.cells.get(self.index(slot)?)?.as_ref()
    }

    /// The content of a slot, if it is in memory.
    pub(crate) fn at(&self, slot: Slot) -> Option<&Logged> {
        self.cell(slot).map(|cell| &cell.logged)
    }

    /// The value in a slot, if it is in memory.
    pub(crate) fn value(&self, slot: Slot) -> Option<&Value> {
        self.at(slot).map(Logged::value)
    }

    /// The write that makes a slot's cell durable, if the cell is in memory.
    pub(crate) fn write_of(&self, slot: Slot) -> Option<WriteId> {
        self.cell(slot).map(|cell| cell.write)
    }

    /// Puts a vote or a learned value into a slot above the evicted ones.
    pub(crate) fn put(&mut self, slot: Slot, logged: Logged, write: WriteId) {
        let index = self
            .index(slot)
            .unwrap_or_else(|| panic!("slot {slot} is at or below the evicted {}", self.base));
        if index >= self.cells.len() {
            self.cells.resize(index + 1, None);
        }
        self.bytes += logged.value().size();
        if let Some(old) = self.cells[index].replace(Cell { logged, write }) {
            self.bytes -= old.logged.value().size();
        }
    }

    /// The highest slot that holds anything, or the chosen prefix if that is higher.
    pub(crate) fn last(&self) -> Slot {
        let held = self
            .cells
            .iter()
            .rposition(Option::is_some)
            .map_or(self.base, |at| self.base.plus(at as u64 + 1));
        held.max(self.chosen)
    }

    /// Bytes of all values in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes of the values in memory that are chosen, or voted for in `ballot`, in slots before `slot`; the chosen prefix counts whole.
    pub(crate) fn bytes_before(&self, ballot: Ballot, slot: Slot) -> usize {
        let open = (self.chosen.0 + 1..=self.last().0).map(Slot);
        let held = open.filter_map(|at| Some((at, self.at(at)?)));
        let others =
            held.filter(|(at, logged)| *at >= slot || matches!(logged, Logged::Voted(voted, _) if *voted != ballot));
        self.bytes - others.map(|(_, logged)| logged.value().size()).sum::<usize>()
    }

    /// Every slot up to here is trimmed, or applied, durable in the journal as it was chosen, and no longer in memory.
    pub(crate) fn evicted(&self) -> Slot {
        self.base
    }

    /// Lets go of the oldest applied cells while more than `keep` bytes are held. A cell whose write is not durable
    /// stays: the journal could not answer for it yet.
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
    }

    /// For [`Replica::fingerprint`](crate::Replica::fingerprint): of a cell's write, how far it is from being durable.
    pub(crate) fn fingerprint(&self, persisted: WriteId, into: &mut impl Hasher) {
        let Log {
            base,
            cells,
            bytes: _,
            trimmed,
            flushed,
            applied,
            handed,
            chosen,
            known,
        } = self;
        (base, trimmed, flushed, applied, handed, chosen, known).hash(into);
        for cell in cells {
            let cell = cell.as_ref();
            cell.map(|cell| (&cell.logged, cell.write.0.saturating_sub(persisted.0)))
                .hash(into);
        }
    }
}
