//! The part of the memtable that is still needed, to flush it when that writes least.
//!
//! Entries are trimmed soon after they were written, and those trimmed before the flush are never written to a sorted file. So a
//! large memtable is flushed right after a trim, when little of it is needed, or when it is full. While the whole journal is small, flushes
//! and their compactions cost little, and they come early to save memory.

use std::collections::VecDeque;

use paxos::Slot;

/// Distance between marks in bytes.
const APART: u64 = 1 << 20;

/// A memtable is flushed if at most this part of it is needed.
const PART: u64 = 3;

/// A journal that needs no more than this …
const SMALL: u64 = 24 << 20;
/// … is flushed after so many bytes.
const EARLY: u64 = 3 << 20;

/// The size of the written entries, by slot.
#[derive(Debug, Default)]
pub(super) struct Needed {
    /// The total size so far.
    written: u64,
    /// The total size when [`Needed::is_early`] last said so.
    flushed: u64,
    /// The total size up to certain slots, oldest first.
    marks: VecDeque<(Slot, u64)>,
}

impl Needed {
    /// An entry is written.
    pub(super) fn add(&mut self, slot: Slot, bytes: usize) {
        let begun = self.written;
        self.written += bytes as u64;
        match self.marks.back_mut() {
            Some((last, written)) if begun % APART + (bytes as u64) < APART => {
                *last = slot.max(*last);
                *written = self.written;
            }
            _ => self.marks.push_back((slot, self.written)),
        }
    }

    /// Whether to flush now, because the journal is small.
    pub(super) fn is_early(&mut self) -> bool {
        let trimmed = self.marks.front().map_or(0, |(_, written)| *written);
        let is_early = self.written >= self.flushed + EARLY && self.written - trimmed <= SMALL;
        if is_early {
            self.flushed = self.written;
        }
        is_early
    }

    /// Entries up to `slot` are trimmed. Returns whether to flush a memtable of this size now.
    pub(super) fn trim(&mut self, slot: Slot, memtable: u64) -> bool {
        while self.marks.len() > 1 && self.marks[1].0 <= slot {
            self.marks.pop_front();
        }
        let trimmed = self.marks.front().filter(|(to, _)| *to <= slot);
        let left = trimmed.map_or(memtable, |(_, written)| self.written - written);
        left <= memtable / PART
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memtable_is_written_when_most_of_it_is_trimmed() {
        let mut needed = Needed::default();
        for slot in 1..=90 {
            needed.add(Slot(slot), 1 << 20);
        }
        let memtable = 90 << 20;
        assert!(!needed.trim(Slot(0), memtable), "all is needed");
        assert!(!needed.trim(Slot(59), memtable));
        assert!(needed.trim(Slot(60), memtable), "a third");
        assert!(!needed.trim(Slot(60), memtable / 2), "it is more of a smaller one");
        assert_eq!(needed.marks.len(), 31, "what is trimmed is forgotten");
    }

    #[test]
    fn only_a_small_journal_is_flushed_early() {
        let mut needed = Needed::default();
        let mut flushed = Vec::new();
        for slot in 1..=60 {
            needed.add(Slot(slot), 1 << 20);
            needed.trim(Slot(if slot < 55 { 0 } else { 50 }), 0);
            flushed.extend(needed.is_early().then_some(slot));
        }
        assert_eq!(flushed, [3, 6, 9, 12, 15, 18, 21, 24, 55, 58]);
    }

    #[test]
    fn small_entries_share_a_mark() {
        let mut needed = Needed::default();
        for slot in 1..=100_000 {
            needed.add(Slot(slot), 100);
        }
        assert!(needed.marks.len() <= 11, "{}", needed.marks.len());
        assert!(needed.trim(Slot(90_000), 10_000_000));
        assert!(!needed.trim(Slot(90_000), 1_000_000));
    }
}
