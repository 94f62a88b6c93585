//! Decides when to flush the memtable, so that a flush writes as little as possible.
//!
//! Entries are trimmed soon after they are written, and an entry that is trimmed before the flush never reaches an SST
//! file. A large memtable is therefore flushed only when it is full, or right after a trim that leaves few of its
//! entries live (not trimmed). While the whole journal is small, flushes and compactions are cheap, so the memtable is
//! flushed early to save memory. They are also worthwhile after a trim that leaves mostly trimmed entries in the files,
//! because RocksDB would otherwise keep those until the fourth flush, which can take days in a quiet keyspace.

use paxos::Slot;

use super::entry_sizes::EntrySizes;

/// A memtable is flushed, and a small journal is compacted, if at most `1 / LIVE_DIVISOR` of it is live.
const LIVE_DIVISOR: u64 = 3;

/// A journal with at most this many live bytes counts as small.
const SMALL_JOURNAL_BYTES: u64 = 24 << 20;
/// A small journal is flushed after this many bytes were written.
const EARLY_FLUSH_BYTES: u64 = 3 << 20;
/// Files with a smaller total size are not worth a compaction.
const MIN_COMPACTION_BYTES: u64 = 1 << 20;

/// Tracks the bytes that are written to RocksDB, and how many of them are live.
#[derive(Debug, Default)]
pub(super) struct FlushPolicy {
    bytes_since_early_flush: u64,
    live: EntrySizes,
}

impl FlushPolicy {
    /// Creates the policy of a journal that already has the `live` entries.
    pub(super) fn new(live: EntrySizes) -> FlushPolicy {
        FlushPolicy {
            bytes_since_early_flush: 0,
            live,
        }
    }

    /// Records a written entry.
    pub(super) fn add(&mut self, slot: Slot, bytes: usize) {
        self.bytes_since_early_flush += bytes as u64;
        self.live.add(slot, bytes as u64);
    }

    /// Returns whether to flush now because the journal is small.
    pub(super) fn should_flush_early(&mut self) -> bool {
        let is_early = self.bytes_since_early_flush >= EARLY_FLUSH_BYTES && self.live.total() <= SMALL_JOURNAL_BYTES;
        if is_early {
            self.bytes_since_early_flush = 0;
        }
        is_early
    }

    /// Records that the entries up to `slot` are trimmed. Returns whether to flush a memtable of the given size now.
    pub(super) fn trim(&mut self, slot: Slot, memtable: u64) -> bool {
        self.live.trim(slot);
        self.live.total() <= memtable / LIVE_DIVISOR
    }

    /// Returns whether to compact a journal with files and a memtable of these sizes, once it is trimmed up to `slot`.
    pub(super) fn should_compact(&self, slot: Slot, files: u64, memtable: u64) -> bool {
        let max_live = SMALL_JOURNAL_BYTES.min((files + memtable) / LIVE_DIVISOR);
        files >= MIN_COMPACTION_BYTES && self.live.total() - self.live.up_to(slot) <= max_live
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memtable_is_written_when_most_of_it_is_trimmed() {
        let mut needed = FlushPolicy::default();
        for slot in 1..=90 {
            needed.add(Slot(slot), 1 << 20);
        }
        let memtable = 90 << 20;
        assert!(!needed.trim(Slot(0), memtable), "nothing is trimmed yet");
        assert!(!needed.trim(Slot(59), memtable));
        assert!(
            needed.trim(Slot(60), memtable),
            "only a third of the memtable is still needed"
        );
        assert!(
            !needed.trim(Slot(60), memtable / 2),
            "the same bytes are a larger share of a smaller memtable"
        );
    }

    #[test]
    fn only_a_small_journal_is_flushed_early() {
        let mut needed = FlushPolicy::default();
        let mut flushed = Vec::new();
        for slot in 1..=60 {
            needed.add(Slot(slot), 1 << 20);
            needed.trim(Slot(if slot < 55 { 0 } else { 50 }), 0);
            flushed.extend(needed.should_flush_early().then_some(slot));
        }
        assert_eq!(flushed, [3, 6, 9, 12, 15, 18, 21, 24, 55, 58]);
    }

    #[test]
    fn only_a_small_and_mostly_trimmed_journal_is_compacted() {
        let mut policy = FlushPolicy::default();
        for slot in 1..=100 {
            policy.add(Slot(slot), 1 << 20);
        }
        assert!(policy.should_compact(Slot(76), 100 << 20, 0));
        assert!(!policy.should_compact(Slot(75), 100 << 20, 0), "too much to rewrite");
        assert!(policy.should_compact(Slot(90), 28 << 20, 2 << 20));
        assert!(!policy.should_compact(Slot(90), 28 << 20, 0), "too little is trimmed");
        assert!(!policy.should_compact(Slot(100), 1 << 10, 2 << 20), "nothing to free");
    }

    #[test]
    fn small_entries_count_too() {
        let mut needed = FlushPolicy::default();
        for slot in 1..=100_000 {
            needed.add(Slot(slot), 100);
        }
        assert!(needed.trim(Slot(90_000), 10_000_000));
        assert!(!needed.trim(Slot(90_000), 1_000_000));
    }
}
