//! An in-memory index that counts the keys of a range without reading all of them.
//!
//! The reply for each page of a large range includes the total number of keys in the range. To make that count cheap,
//! the keys are divided into *segments* of a few hundred, and the number of keys in each segment is kept in memory. The
//! applier records every created and deleted key before readers see the change. To count a range, the counts of the
//! segments that lie completely within it are summed. The remaining keys at both ends of the range are counted by
//! scanning the tables.
//!
//! Recent changes are kept as well, because all pages of a listing are read at the revision of the first page, and need
//! the count at that revision.
//!
//! The key counter and long reads run on low-priority threads, which may get no CPU for seconds while they hold the
//! lock of the segment table. The applier therefore does not wait for that lock: it queues its changes, and the next
//! thread that takes the lock applies them.
//!
//! ```text
//! starts   ""       "d"       "k"       "q"                 count("f".."s") = scan("f".."k") + 118 + scan("q".."s")
//! keys     | 97      | 130     | 118     | 75      |
//! ```
//!
//! A [`KeyCounter`](super::KeyCounter) counts and splits segments in the background. It counts all keys after the node
//! starts, and later recounts any segment that has grown too long, or has lost most of its keys: the recount leaves
//! [hints](super::scan_hints) for skipping them. Until a segment is counted, ranges that contain it are counted by
//! scanning the tables. The index is not stored on disk.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};

use tracing::error;

use super::scan_hints::{ListCount, MIN_DELETED_RUN, ScanHint, ScanHints};
use super::span::KeySpan;
use crate::memory::MemoryAccount;

/// The number of keys in a new segment.
pub(super) const SEGMENT_KEYS: u32 = if cfg!(test) { 3 } else { 128 };

/// A segment with more keys than this is split.
const MAX_SEGMENT_KEYS: u32 = 2 * SEGMENT_KEYS;

/// The approximate memory that a segment uses, with a key of typical length.
const SEGMENT_BYTES: usize = 80;

/// The placeholder count of a segment that has not been counted.
const UNKNOWN_COUNT: u32 = u32::MAX;

/// Maximum number of recent changes, and maximum size of their keys.
const MAX_RECENT_CHANGES: usize = if cfg!(test) { 24 } else { 16 << 10 };
const MAX_RECENT_BYTES: usize = 4 << 20;

/// The maximum number of queued changes. Beyond it, the applier waits for the lock of the segment table.
const MAX_QUEUED_CHANGES: usize = if cfg!(test) { 8 } else { 256 << 10 };

/// A created or deleted key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KeyChange {
    pub(super) key: Box<[u8]>,
    pub(super) revision: i64,
    pub(super) exists: bool,
}

impl KeyChange {
    pub(super) fn difference(&self) -> i64 {
        if self.exists { 1 } else { -1 }
    }
}

/// The number of keys in the range `from..to`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct RangeCount {
    pub(super) from: Box<[u8]>,
    /// The exclusive end of the range, or `None` if it is unbounded.
    pub(super) to: Option<Box<[u8]>>,
    pub(super) keys: i64,
}

impl RangeCount {
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.to.as_ref().is_none_or(|to| *key < **to)
    }
}

/// The result of counting a range: the first key and the number of keys of each new segment.
#[derive(Default, Debug)]
pub(super) struct SegmentCounts {
    /// The revision at which the keys were counted.
    pub(super) revision: i64,
    pub(super) segments: Vec<(Box<[u8]>, u32)>,
    /// The key at which counting stopped, if it did not reach the end of the range.
    pub(super) rest: Option<Box<[u8]>>,
}

/// A range to count: its first key, and its exclusive end if it has one.
pub(super) type SegmentCountTask = (Box<[u8]>, Option<Box<[u8]>>);

/// The key count index, shared by all threads.
pub(super) struct KeyCountIndex {
    table: Mutex<SegmentTable>,
    /// The changes that are not in the segment table yet. This lock is held only briefly, to add or take changes.
    queued: Mutex<Vec<KeyChange>>,
    /// Whether `queued` has changes. It is written under that lock, and lets most reads avoid it.
    has_queued: AtomicBool,
    /// The memory of the segment table.
    pub(super) memory: Arc<MemoryAccount>,
}

struct SegmentTable {
    /// The first key of each segment, in ascending order. The first one is empty.
    starts: Vec<Box<[u8]>>,
    /// The number of keys in each segment.
    keys: Vec<u32>,
    /// The number of deletions in each segment since it was counted.
    deletions: Vec<u32>,
    /// Whether some segment may need to be counted, split or merged.
    needs_work: bool,
    /// Recent changes, oldest first.
    recent: VecDeque<KeyChange>,
    recent_bytes: usize,
    /// All changes after this revision are in `recent`.
    since: i64,
    hints: ScanHints,
    /// The revision of the last reset. Reads up to this revision may have missed keys that were added later.
    reset_at: i64,
}

impl KeyCountIndex {
    /// Creates the index for a store at `revision`. Unless the store is `empty`, its keys are not counted yet.
    pub(super) fn new(revision: i64, empty: bool) -> KeyCountIndex {
        KeyCountIndex {
            queued: Mutex::default(),
            has_queued: AtomicBool::new(false),
            memory: Arc::default(),
            table: Mutex::new(SegmentTable::new(revision, empty)),
        }
    }

    /// Resets the index, because the store has received keys at `revision` that were not recorded.
    pub(super) fn reset(&self, revision: i64) {
        *self.table() = SegmentTable {
            reset_at: revision,
            ..SegmentTable::new(revision, false)
        };
    }

    fn queued(&self) -> MutexGuard<'_, Vec<KeyChange>> {
        self.queued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take_queued(&self) -> Vec<KeyChange> {
        let mut queued = self.queued();
        self.has_queued.store(false, Ordering::Release);
        std::mem::take(&mut queued)
    }

    /// Locks the segment table, and applies the queued changes.
    fn table(&self) -> MutexGuard<'_, SegmentTable> {
        self.apply_queued(self.table.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Locks the segment table and applies the queued changes, unless another thread holds the lock.
    fn try_table(&self) -> Option<MutexGuard<'_, SegmentTable>> {
        match self.table.try_lock() {
            Ok(table) => Some(self.apply_queued(table)),
            Err(TryLockError::Poisoned(table)) => Some(self.apply_queued(table.into_inner())),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    fn apply_queued<'l>(&self, mut table: MutexGuard<'l, SegmentTable>) -> MutexGuard<'l, SegmentTable> {
        if self.has_queued.load(Ordering::Acquire) {
            self.take_queued().into_iter().for_each(|change| table.record(change));
        }
        let recent = table.recent.capacity() * size_of::<KeyChange>() + table.recent_bytes + table.hints.bytes();
        self.memory
            .set_used((recent + table.starts.len() * SEGMENT_BYTES) as u64);
        table
    }

    /// Records changes in order, before any reader sees them in the tables.
    pub(super) fn record(&self, changes: &mut Vec<KeyChange>) {
        if changes.is_empty() {
            return;
        }
        let waiting = {
            let mut queued = self.queued();
            queued.append(changes);
            self.has_queued.store(true, Ordering::Release);
            queued.len()
        };
        if self.try_table().is_none() && waiting > MAX_QUEUED_CHANGES {
            drop(self.table());
        }
    }

    /// Counts the keys in the segments that lie completely within `span`, at `revision`, which must already be visible
    /// to readers. If `hurry` is set, returns `None` instead of waiting for the lock.
    pub(super) fn count_range(&self, span: KeySpan<'_>, revision: i64, hurry: bool) -> Option<RangeCount> {
        let table = if hurry { self.try_table()? } else { self.table() };
        table.count_range(span, revision)
    }

    /// See [`ScanHints::empty_until`]. Does not wait for the lock.
    pub(super) fn empty_until(&self, key: &[u8], revision: i64) -> Option<Vec<u8>> {
        self.try_table()?.hints.empty_until(key, revision).map(<[u8]>::to_vec)
    }

    /// See [`ScanHints::earlier_count`]. Does not wait for the lock.
    pub(super) fn earlier_count(&self, key: &[u8], range_end: &[u8], revision: i64) -> Option<ListCount> {
        self.try_table()?.hints.earlier_count(key, range_end, revision).cloned()
    }

    /// Records the hints of a read. If `hurry` is set, drops them instead of waiting for the lock.
    pub(super) fn add_hints(&self, hints: Vec<ScanHint>, hurry: bool) {
        let table = if hurry { self.try_table() } else { Some(self.table()) };
        if let Some(mut table) = table {
            table.add_hints(hints);
        }
    }

    /// Returns whether every segment is counted.
    pub(super) fn is_complete(&self) -> bool {
        !self.table().keys.contains(&UNKNOWN_COUNT)
    }

    /// Returns whether there may be a range to count.
    pub(super) fn needs_work(&self) -> bool {
        self.table().needs_work
    }

    /// Returns the next range to count.
    pub(super) fn next_task(&self) -> Option<SegmentCountTask> {
        let mut table = self.table();
        if !table.needs_work {
            return None;
        }
        table.merge();
        let at = (0..table.keys.len()).find(|at| table.needs_count(*at));
        table.needs_work = at.is_some();
        at.map(|at| (table.starts[at].clone(), table.starts.get(at + 1).cloned()))
    }

    /// Stores the result of counting a range. Returns `false` if too many keys changed in the meantime.
    pub(super) fn store_result(&self, task: &SegmentCountTask, result: SegmentCounts) -> bool {
        self.table().store_result(task, result)
    }
}

impl SegmentTable {
    fn new(revision: i64, empty: bool) -> SegmentTable {
        SegmentTable {
            starts: vec![Box::default()],
            keys: vec![if empty { 0 } else { UNKNOWN_COUNT }],
            needs_work: !empty,
            recent: VecDeque::new(),
            recent_bytes: 0,
            since: revision,
            deletions: vec![0],
            hints: ScanHints::default(),
            reset_at: 0,
        }
    }

    /// Returns the index of the segment that contains `key`.
    fn segment_of(&self, key: &[u8]) -> usize {
        self.starts.partition_point(|fence| **fence <= *key) - 1
    }

    fn needs_count(&self, at: usize) -> bool {
        let keys = self.keys[at];
        keys > MAX_SEGMENT_KEYS || self.deletions[at] >= (keys + 1) * MIN_DELETED_RUN / 2 + MIN_DELETED_RUN
    }

    /// D16: an empty range is accepted only if all later creations are known, so that they can be cut out of it.
    fn add_hints(&mut self, hints: Vec<ScanHint>) {
        let mut oldest = i64::MAX;
        for hint in hints {
            match hint {
                ScanHint::Empty(range) if range.revision >= self.since && range.revision > self.reset_at => {
                    oldest = oldest.min(range.revision);
                    self.hints.add_empty(range);
                }
                ScanHint::Count(count) if count.revision > self.reset_at => self.hints.add_count(count),
                ScanHint::Empty(_) | ScanHint::Count(_) => {}
            }
        }
        let later = self.recent.iter().rev().take_while(|change| change.revision > oldest);
        for change in later.filter(|change| change.exists) {
            self.hints.key_created(&change.key);
        }
    }

    fn record(&mut self, change: KeyChange) {
        if change.exists {
            self.hints.key_created(&change.key);
        }
        let at = self.segment_of(&change.key);
        self.count(at, &change);
        self.recent_bytes += change.key.len();
        self.recent.push_back(change);
        while self.recent.len() > MAX_RECENT_CHANGES || self.recent_bytes > MAX_RECENT_BYTES {
            let Some(oldest) = self.recent.pop_front() else { break };
            self.recent_bytes -= oldest.key.len();
            self.since = oldest.revision;
        }
    }

    fn count(&mut self, at: usize, change: &KeyChange) {
        let keys = &mut self.keys[at];
        if *keys == UNKNOWN_COUNT {
            return;
        }
        let now = i64::from(*keys) + change.difference();
        *keys = u32::try_from(now).unwrap_or_else(|_| {
            // No client data depends on this index, so the node continues and counts the segment again.
            error!(
                keys = now,
                revision = change.revision,
                "key count index is inconsistent, recounting the segment"
            );
            UNKNOWN_COUNT
        });
        self.deletions[at] = self.deletions[at].saturating_add(u32::from(!change.exists));
        // An empty segment also needs attention, because it may be merged.
        self.needs_work |= self.needs_count(at) || self.keys[at] == 0;
    }

    fn count_range(&self, span: KeySpan<'_>, revision: i64) -> Option<RangeCount> {
        if revision < self.since {
            return None;
        }
        let (from, end) = match span {
            KeySpan::One(_) => return None,
            KeySpan::Between(from, end) => (from, Some(end)),
            KeySpan::From(from) => (from, None),
        };
        // Find the segments that lie completely within the span: `first` is the first of them, and `behind` is one past
        // the last. Keys are never empty, so a span that starts at a zero byte includes segment 0.
        let from = if from == [0] { &[] } else { from };
        let first = self.starts.partition_point(|fence| **fence < *from);
        let behind = end.map_or(self.starts.len(), |end| self.segment_of(end));
        if first >= behind {
            return None;
        }
        let mut keys = 0;
        for counted in &self.keys[first..behind] {
            if *counted == UNKNOWN_COUNT {
                return None;
            }
            keys += i64::from(*counted);
        }
        let mut tally = RangeCount {
            from: self.starts[first].clone(),
            to: self.starts.get(behind).cloned(),
            keys,
        };
        // Undo the changes after `revision`. A reader's revision is never newer than the index.
        let later = self.recent.iter().rev().take_while(|change| change.revision > revision);
        tally.keys -= later
            .filter(|change| tally.covers(&change.key))
            .map(KeyChange::difference)
            .sum::<i64>();
        Some(tally)
    }

    fn store_result(&mut self, (from, to): &SegmentCountTask, result: SegmentCounts) -> bool {
        let at = self.segment_of(from);
        // There is only one key counter, so the segment should still have the same bounds.
        let same = self.starts[at] == *from && self.starts.get(at + 1) == to.as_ref();
        if !same || result.revision < self.since {
            return false;
        }
        let before = self.keys[at];
        let (mut starts, mut keys): (Vec<_>, Vec<_>) = result.segments.into_iter().unzip();
        let counted = starts.len();
        let stopped = result.rest.is_some();
        if let Some(rest) = result.rest {
            starts.push(rest);
            keys.push(UNKNOWN_COUNT);
        }
        self.deletions.splice(at..=at, vec![0; keys.len()]);
        self.starts.splice(at..=at, starts);
        self.keys.splice(at..=at, keys);
        // Apply the changes that happened while the range was being counted.
        let later = self
            .recent
            .iter()
            .rev()
            .take_while(|change| change.revision > result.revision);
        let missed: Vec<KeyChange> = later.cloned().collect();
        for change in missed.iter().rev() {
            let segment_of = self.segment_of(&change.key);
            if (at..at + counted).contains(&segment_of) {
                self.count(segment_of, change);
            }
        }
        if stopped && before != UNKNOWN_COUNT {
            let found: u32 = self.keys[at..at + counted].iter().sum();
            self.keys[at + counted] = before.saturating_sub(found);
        }
        self.needs_work = true;
        true
    }

    /// Merges adjacent short segments, if there are many more segments than the number of keys requires.
    fn merge(&mut self) {
        let known = self.keys.iter().filter(|keys| **keys != UNKNOWN_COUNT);
        let total: usize = known.map(|keys| *keys as usize).sum();
        if self.starts.len() <= 16 + 4 * total / SEGMENT_KEYS as usize {
            return;
        }
        let (starts, keys) = (std::mem::take(&mut self.starts), std::mem::take(&mut self.keys));
        for ((fence, keys), deletions) in starts.into_iter().zip(keys).zip(std::mem::take(&mut self.deletions)) {
            match self.keys.last_mut().zip(self.deletions.last_mut()) {
                Some((last, last_deletions))
                    if *last != UNKNOWN_COUNT && keys != UNKNOWN_COUNT && *last + keys <= SEGMENT_KEYS =>
                {
                    *last += keys;
                    *last_deletions = last_deletions.saturating_add(deletions);
                }
                _ => {
                    self.starts.push(fence);
                    self.keys.push(keys);
                    self.deletions.push(deletions);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_applier_and_short_reads_do_not_wait_for_the_lock() {
        let index = KeyCountIndex::new(1, true);
        let counting = index.table();
        for revision in 2..10 {
            let key = [revision as u8].into();
            index.record(&mut vec![KeyChange {
                key,
                revision,
                exists: true,
            }]);
        }
        assert_eq!(index.count_range(KeySpan::From(b"\0"), 9, true), None);
        drop(counting);
        let keys = |revision| {
            index
                .count_range(KeySpan::From(b"\0"), revision, true)
                .map(|tally| tally.keys)
        };
        assert_eq!((keys(9), keys(5)), (Some(8), Some(4)));
    }
}
