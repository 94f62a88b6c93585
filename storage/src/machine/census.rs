//! Counts the keys of a range without reading all of them.
//!
//! Every page of a large range includes the count of its keys. So the keys are divided into *stretches* of some hundred, and the number
//! of keys in each is kept in memory: the applier records every created and deleted key before readers see the change. The count of a
//! range is the sum of its complete stretches, and only the keys before the first and after the last of them are counted in the tables.
//!
//! Recent changes are kept as well, because all pages of a listing are read at the revision of the first page, and need the count of
//! that revision.
//!
//! Surveys and long reads run on threads with a low priority. Such a thread may get no processor for seconds while it holds the lock of
//! the ledger. So the applier does not wait for that lock: it queues its changes, and the next thread with the lock enters them.
//!
//! ```text
//! fences   ""        "d"       "k"       "q"                 count("f".."s") = look("f".."k") + 118 + look("q".."s")
//! keys     | 97      | 130     | 118     | 75      |
//! ```
//!
//! A [`Surveyor`](super::surveyor::Surveyor) divides stretches in the background: after a start all keys, and later stretches that
//! have become too long. The count of a stretch is unknown before its survey, and ranges that contain such a stretch are counted
//! in the tables. The census is not stored on disk.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

use tracing::error;

use super::span::Span;

/// Number of keys in a new stretch.
pub(super) const STRETCH: u32 = if cfg!(test) { 3 } else { 128 };

/// A stretch with more keys is divided.
const LONGEST: u32 = 2 * STRETCH;

/// Means an unknown number of keys.
const UNKNOWN: u32 = u32::MAX;

/// Maximum number of recent changes, and maximum size of their keys.
const RECENT: usize = if cfg!(test) { 24 } else { 16 << 10 };
const RECENT_BYTES: usize = 4 << 20;

/// Maximum number of queued changes. With more, the applier waits for the ledger.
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

/// The number of keys from `from` on and before `to`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Tally {
    pub(super) from: Box<[u8]>,
    /// `None`: there is no end.
    pub(super) to: Option<Box<[u8]>>,
    pub(super) keys: i64,
}

impl Tally {
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.to.as_ref().is_none_or(|to| *key < **to)
    }
}

/// The result of a survey: the first keys of stretches, and the number of keys in each.
#[derive(Default, Debug)]
pub(super) struct Survey {
    /// The revision of the survey.
    pub(super) revision: i64,
    pub(super) stretches: Vec<(Box<[u8]>, u32)>,
    /// Where it stopped, if it did not reach the end of its part.
    pub(super) rest: Option<Box<[u8]>>,
}

/// The part to survey: from the first key on, and before the second if there is one.
pub(super) type Errand = (Box<[u8]>, Option<Box<[u8]>>);

/// The stretches, shared by all threads.
pub(super) struct Census {
    ledger: Mutex<Ledger>,
    /// Changes that are not in the ledger yet. This lock is held only for queueing.
    news: Mutex<Vec<Change>>,
}

struct Ledger {
    /// First key of each stretch, ascending; the first is empty.
    fences: Vec<Box<[u8]>>,
    /// The number of keys in each.
    keys: Vec<u32>,
    /// Some stretch is unknown or too long.
    pressing: bool,
    /// Recent changes, oldest first.
    recent: VecDeque<Change>,
    recent_bytes: usize,
    /// All changes after this revision are in `recent`.
    since: i64,
}

impl Census {
    /// For a store at `revision` with unknown content, or an empty one.
    pub(super) fn new(revision: i64, empty: bool) -> Census {
        Census {
            news: Mutex::default(),
            ledger: Mutex::new(Ledger::new(revision, empty)),
        }
    }

    /// Begins again, for a store that has got keys at `revision` that were not noted.
    pub(super) fn lose(&self, revision: i64) {
        *self.ledger() = Ledger::new(revision, false);
    }

    fn news(&self) -> MutexGuard<'_, Vec<Change>> {
        self.news.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The ledger with all queued changes.
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.entered(self.ledger.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The ledger with all queued changes, unless another thread holds the lock.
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

    /// Counts the complete stretches of a span, at a revision that readers see. With `hurry` nothing is counted while another thread
    /// holds the lock.
    pub(super) fn tally(&self, span: Span<'_>, revision: i64, hurry: bool) -> Option<Tally> {
        let ledger = if hurry { self.free_ledger()? } else { self.ledger() };
        ledger.tally(span, revision)
    }

    /// Whether every stretch is counted.
    pub(super) fn is_whole(&self) -> bool {
        !self.ledger().keys.contains(&UNKNOWN)
    }

    /// The next part to survey.
    pub(super) fn errand(&self) -> Option<Errand> {
        let mut ledger = self.ledger();
        if !ledger.pressing {
            return None;
        }
        ledger.merge();
        let at = ledger.keys.iter().position(|keys| *keys > LONGEST);
        ledger.pressing = at.is_some();
        at.map(|at| (ledger.fences[at].clone(), ledger.fences.get(at + 1).cloned()))
    }

    /// Enters the result of a survey; returns false if there were too many changes meanwhile.
    pub(super) fn take(&self, errand: &Errand, survey: Survey) -> bool {
        self.ledger().take(errand, survey)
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

    /// The stretch that a key belongs to.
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
            // No client's data depend on the census, so the node continues and counts again.
            error!(
                keys = now,
                revision = change.revision,
                "the census has miscounted a stretch of keys"
            );
            UNKNOWN
        });
        // Empty stretches are merged together with other changes.
        self.pressing |= *keys > LONGEST || *keys == 0;
    }

    fn tally(&self, span: Span<'_>, revision: i64) -> Option<Tally> {
        if revision < self.since {
            return None;
        }
        let (from, end) = match span {
            Span::One(_) => return None,
            Span::Between(from, end) => (from, Some(end)),
            Span::From(from) => (from, None),
        };
        // The first stretch that is completely in the span, and the first one after it that is not. No key is empty, so none is
        // before the shortest one.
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
        // A reader's revision is never newer than the census.
        let later = self.recent.iter().rev().take_while(|change| change.revision > revision);
        tally.keys -= later
            .filter(|change| tally.covers(&change.key))
            .map(Change::difference)
            .sum::<i64>();
        Some(tally)
    }

    fn take(&mut self, (from, to): &Errand, survey: Survey) -> bool {
        let at = self.stretch(from);
        // There is only one surveyor, so the stretch still has the same limits.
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
        // Changes during the survey.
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

    /// Merges neighbours that have become short, once there are many of them.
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
        assert_eq!(census.tally(Span::From(b"\0"), 9, true), None);
        drop(counting);
        let keys = |revision| census.tally(Span::From(b"\0"), revision, true).map(|tally| tally.keys);
        assert_eq!((keys(9), keys(5)), (Some(8), Some(4)));
    }
}
