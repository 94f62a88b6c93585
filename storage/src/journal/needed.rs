//! Decides when to flush the memtable, so that a flush writes as little as possible.
//!
//! Entries are trimmed soon after they are written, and an entry that is trimmed before the flush never reaches an SST
//! file. A large memtable is therefore flushed right after a trim, when little of it is live, or when it is full. While
//! the whole journal is small, flushes and compactions are cheap, so the memtable is flushed early to save memory.

use std::collections::VecDeque;

use paxos::Slot;

/// The number of bytes between two checkpoints.
const APART: u64 = 1 << 20;

/// A memtable is flushed if at most `1 / LIVE_DIVISOR` of it is live.
const PART: u64 = 3;

/// A journal with at most this many live bytes counts as small.
const SMALL: u64 = 24 << 20;
/// A small journal is flushed after this many bytes were written.
const EARLY: u64 = 3 << 20;

/// Tracks the size of written entries by slot, to estimate how much of the memtable is live.
#[derive(Debug, Default)]
pub(super) struct Needed {
    /// The total number of bytes written.
    written: u64,
    /// The value of `written` at the last early flush.
    flushed: u64,
    /// Pairs of a slot and the total number of bytes written up to that slot, oldest first.
    marks: VecDeque<(Slot, u64)>,
}

impl Needed {
    /// Records a written entry.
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

    /// Returns whether to flush now because the journal is small.
    pub(super) fn should_flush_early(&mut self) -> bool {
        let trimmed = self.marks.front().map_or(0, |(_, written)| *written);
        let is_early = self.written >= self.flushed + EARLY && self.written - trimmed <= SMALL;
        if is_early {
            self.flushed = self.written;
        }
        is_early
    }

    /// Records that the entries up to `slot` are trimmed. Returns whether to flush a memtable of the given size now.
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
            flushed.extend(needed.should_flush_early().then_some(slot));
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
