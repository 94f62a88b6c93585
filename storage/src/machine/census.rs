//! An in-memory index that counts the keys of a range without reading all of them.
//!
//! Every page of a large range includes the total number of keys. The keys are therefore divided into *segments* of a
//! few hundred, and the number of keys in each segment is kept in memory. The applier records every created and deleted
//! key before readers see the change. The count of a range is the sum over the segments that it contains completely,
//! plus the keys before the first and after the last of these segments, which are counted in the tables.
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
//! A [`KeyCounter`](super::KeyCounter) counts and splits segments in the background: all keys after a start, and later
//! any segment that has grown too long. Until a segment is counted, ranges that contain it are counted in the tables.
//! The index is not stored on disk.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

use tracing::error;

use super::span::Span;

/// The number of keys in a new segment.
pub(super) const STRETCH: u32 = if cfg!(test) { 3 } else { 128 };

/// A segment with more keys than this is split.
const LONGEST: u32 = 2 * STRETCH;

/// The placeholder count of a segment that has not been counted.
const UNKNOWN: u32 = u32::MAX;

/// Maximum number of recent changes, and maximum size of their keys.
const RECENT: usize = if cfg!(test) { 24 } else { 16 << 10 };
const RECENT_BYTES: usize = 4 << 20;

/// The maximum number of queued changes. Beyond it, the applier waits for the lock of the segment table.
const NEWS: usize = if cfg!(test) { 8 } else { 256 << 10 };

/// A created or deleted key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Change {
    pub(super) key: Box<[u8]>,
    pub(super) revision: i64,
    pub(super) exists: bool,
}

impl Change {
    pub(super) fn difference(&self) -> i64 {
        if self.exists { 1 } else { -1 }
    }
}

/// The number of keys in the range `from..to`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Tally {
    pub(super) from: Box<[u8]>,
    /// The exclusive end of the range, or `None` if it is unbounded.
    pub(super) to: Option<Box<[u8]>>,
    pub(super) keys: i64,
}

impl Tally {
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.to.as_ref().is_none_or(|to| *key < **to)
    }
}

/// The result of counting a range: the first key and the number of keys of each new segment.
#[derive(Default, Debug)]
pub(super) struct Survey {
    /// The revision at which the keys were counted.
    pub(super) revision: i64,
    pub(super) stretches: Vec<(Box<[u8]>, u32)>,
    /// The key at which counting stopped, if it did not reach the end of the range.
    pub(super) rest: Option<Box<[u8]>>,
}

/// A range to count: its first key, and its exclusive end if it has one.
pub(super) type Errand = (Box<[u8]>, Option<Box<[u8]>>);

/// The key count index, shared by all threads.
pub(super) struct Census {
    ledger: Mutex<Ledger>,
    /// The changes that are not in the segment table yet. This lock is held only briefly, to add or take changes.
    news: Mutex<Vec<Change>>,
}

struct Ledger {
    /// The first key of each segment, in ascending order. The first one is empty.
    fences: Vec<Box<[u8]>>,
    /// The number of keys in each segment.
    keys: Vec<u32>,
    /// Whether some segment may need to be counted, split or merged.
    pressing: bool,
    /// Recent changes, oldest first.
    recent: VecDeque<Change>,
    recent_bytes: usize,
    /// All changes after this revision are in `recent`.
    since: i64,
}

impl Census {
    /// Creates the index for a store at `revision`. Unless the store is `empty`, its keys are not counted yet.
    pub(super) fn new(revision: i64, empty: bool) -> Census {
        Census {
            news: Mutex::default(),
            ledger: Mutex::new(Ledger::new(revision, empty)),
        }
    }

    /// Resets the index, because the store has received keys at `revision` that were not recorded.
    pub(super) fn lose(&self, revision: i64) {
        *self.ledger() = Ledger::new(revision, false);
    }

    fn news(&self) -> MutexGuard<'_, Vec<Change>> {
        self.news.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the segment table, and applies the queued changes.
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.entered(self.ledger.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Locks the segment table and applies the queued changes, unless another thread holds the lock.
    fn free_ledger(&self) -> Option<MutexGuard<'_, Ledger>> {
        match self.ledger.try_lock() {
            Ok(ledger) => Some(self.entered(ledger)),
            Err(TryLockError::Poisoned(ledger)) => Some(self.entered(ledger.into_inner())),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    fn entered<'l>(&self, mut ledger: MutexGuard<'l, Ledger>) -> MutexGuard<'l, Ledger> {
        let news = std::mem::take(&mut *self.news());
        news.into_iter().for_each(|change| ledger.note(change));
        ledger
    }

    /// Records changes in order, before any reader sees them in the tables.
    pub(super) fn note(&self, changes: &mut Vec<Change>) {
        if changes.is_empty() {
            return;
        }
        let waiting = {
            let mut news = self.news();
            news.append(changes);
            news.len()
        };
        if self.free_ledger().is_none() && waiting > NEWS {
            drop(self.ledger());
        }
    }

    /// Counts the keys in the segments that lie completely within `span`, at a published revision. If `hurry` is set,
    /// returns `None` instead of waiting for the lock.
    pub(super) fn count_range(&self, span: Span<'_>, revision: i64, hurry: bool) -> Option<Tally> {
        let ledger = if hurry { self.free_ledger()? } else { self.ledger() };
        ledger.count_range(span, revision)
    }

    /// Returns whether every segment is counted.
    pub(super) fn is_whole(&self) -> bool {
        !self.ledger().keys.contains(&UNKNOWN)
    }

    /// Returns the next range to count.
    pub(super) fn next_task(&self) -> Option<Errand> {
        let mut ledger = self.ledger();
        if !ledger.pressing {
            return None;
        }
        ledger.merge();
        let at = ledger.keys.iter().position(|keys| *keys > LONGEST);
        ledger.pressing = at.is_some();
        at.map(|at| (ledger.fences[at].clone(), ledger.fences.get(at + 1).cloned()))
    }

    /// Stores the result of counting a range. Returns `false` if too many keys changed in the meantime.
    pub(super) fn take(&self, task: &Errand, survey: Survey) -> bool {
        self.ledger().take(task, survey)
    }
}

impl Ledger {
    fn new(revision: i64, empty: bool) -> Ledger {
        Ledger {
            fences: vec![Box::default()],
            keys: vec![if empty { 0 } else { UNKNOWN }],
            pressing: !empty,
            recent: VecDeque::new(),
            recent_bytes: 0,
            since: revision,
        }
    }

    /// Returns the index of the segment that contains `key`.
    fn stretch(&self, key: &[u8]) -> usize {
        self.fences.partition_point(|fence| **fence <= *key) - 1
    }

    fn note(&mut self, change: Change) {
        let at = self.stretch(&change.key);
        self.count(at, &change);
        self.recent_bytes += change.key.len();
        self.recent.push_back(change);
        while self.recent.len() > RECENT || self.recent_bytes > RECENT_BYTES {
            let Some(oldest) = self.recent.pop_front() else { break };
            self.recent_bytes -= oldest.key.len();
            self.since = oldest.revision;
        }
    }

    fn count(&mut self, at: usize, change: &Change) {
        let keys = &mut self.keys[at];
        if *keys == UNKNOWN {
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
            UNKNOWN
        });
        // An empty segment also needs attention, because it may be merged.
        self.pressing |= *keys > LONGEST || *keys == 0;
    }

    fn count_range(&self, span: Span<'_>, revision: i64) -> Option<Tally> {
        if revision < self.since {
            return None;
        }
        let (from, end) = match span {
            Span::One(_) => return None,
            Span::Between(from, end) => (from, Some(end)),
            Span::From(from) => (from, None),
        };
        // Find the first segment that is completely within the span, and the first later one that is not. Keys are
        // never empty, so a span that starts at a zero byte includes the first segment.
        let from = if from == [0] { &[] } else { from };
        let first = self.fences.partition_point(|fence| **fence < *from);
        let behind = end.map_or(self.fences.len(), |end| self.stretch(end));
        if first >= behind {
            return None;
        }
        let mut keys = 0;
        for counted in &self.keys[first..behind] {
            if *counted == UNKNOWN {
                return None;
            }
            keys += i64::from(*counted);
        }
        let mut tally = Tally {
            from: self.fences[first].clone(),
            to: self.fences.get(behind).cloned(),
            keys,
        };
        // Undo the changes after `revision`. A reader's revision is never newer than the index.
        let later = self.recent.iter().rev().take_while(|change| change.revision > revision);
        tally.keys -= later
            .filter(|change| tally.covers(&change.key))
            .map(Change::difference)
            .sum::<i64>();
        Some(tally)
    }

    fn take(&mut self, (from, to): &Errand, survey: Survey) -> bool {
        let at = self.stretch(from);
        // There is only one key counter, so the segment should still have the same bounds.
        let same = self.fences[at] == *from && self.fences.get(at + 1) == to.as_ref();
        if !same || survey.revision < self.since {
            return false;
        }
        let before = self.keys[at];
        let (mut fences, mut keys): (Vec<_>, Vec<_>) = survey.stretches.into_iter().unzip();
        let counted = fences.len();
        let stopped = survey.rest.is_some();
        if let Some(rest) = survey.rest {
            fences.push(rest);
            keys.push(UNKNOWN);
        }
        self.fences.splice(at..=at, fences);
        self.keys.splice(at..=at, keys);
        // Apply the changes that happened while the range was being counted.
        let later = self
            .recent
            .iter()
            .rev()
            .take_while(|change| change.revision > survey.revision);
        let missed: Vec<Change> = later.cloned().collect();
        for change in missed.iter().rev() {
            let stretch = self.stretch(&change.key);
            if (at..at + counted).contains(&stretch) {
                self.count(stretch, change);
            }
        }
        if stopped && before != UNKNOWN {
            let found: u32 = self.keys[at..at + counted].iter().sum();
            self.keys[at + counted] = before.saturating_sub(found);
        }
        self.pressing = true;
        true
    }

    /// Merges adjacent short segments, once there are many of them.
    fn merge(&mut self) {
        let known = self.keys.iter().filter(|keys| **keys != UNKNOWN);
        let total: usize = known.map(|keys| *keys as usize).sum();
        if self.fences.len() <= 16 + 4 * total / STRETCH as usize {
            return;
        }
        let (fences, keys) = (std::mem::take(&mut self.fences), std::mem::take(&mut self.keys));
        for (fence, keys) in fences.into_iter().zip(keys) {
            match self.keys.last_mut() {
                Some(last) if *last != UNKNOWN && keys != UNKNOWN && *last + keys <= STRETCH => *last += keys,
                _ => {
                    self.fences.push(fence);
                    self.keys.push(keys);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_applier_and_short_reads_do_not_wait_for_the_ledger() {
        let census = Census::new(1, true);
        let counting = census.ledger();
        for revision in 2..10 {
            let key = [revision as u8].into();
            census.note(&mut vec![Change {
                key,
                revision,
                exists: true,
            }]);
        }
        assert_eq!(census.count_range(Span::From(b"\0"), 9, true), None);
        drop(counting);
        let keys = |revision| {
            census
                .count_range(Span::From(b"\0"), revision, true)
                .map(|tally| tally.keys)
        };
        assert_eq!((keys(9), keys(5)), (Some(8), Some(4)));
    }
}
