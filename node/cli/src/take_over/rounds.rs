//! The rounds through all keys of the old etcd, and the compactions that they allow.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use status::TakeOver;
use storage::machine::{CopiedVersion, Extent, Fingerprint, MirrorStep, Objection};

use super::bound::Bound;
use super::etcd::{Etcd, all_keys};
use super::feed::{portion, size, version};
use super::follower::Follower;
use crate::copy::{PAUSE, Trouble};

/// Limits of one read.
const PAGE_KEYS: usize = 5000;
const PAGE_BYTES: usize = 8 << 20;

/// Seconds from an equal round to the next.
const BETWEEN: u64 = 600;

/// A comparison that nobody waits for pauses this many times as long as it works.
const REST: u32 = 4;

/// Interval of the looks at the old etcd's compacted revision.
const COMPACTION: Duration = Duration::from_secs(60);

/// The pace of the rounds.
pub(super) struct Rounds {
    /// The number of keys in the next read.
    limit: usize,
    bound: Bound,
    /// Bytes a second.
    rate: Option<usize>,
    /// Somebody waits for an equal round.
    hurry: bool,
    /// The next round begins without a pause.
    is_wanted: bool,
    /// The earliest time of the next read.
    next: Instant,
    /// The mirror is compacted here or later.
    compacted: i64,
    next_compaction: Instant,
    /// The number of the old etcd's keys, at the last read without an end.
    pub(super) total: u64,
    /// One key of each lease that keys of the last round are attached to.
    pub(super) leased: BTreeMap<i64, Bytes>,
}

/// Keys of the old etcd.
pub(super) struct Page {
    pub(super) versions: VecDeque<CopiedVersion>,
    /// The beginning of the next page.
    pub(super) end: Option<Bytes>,
    /// The number of keys from the first on, if etcd has counted them.
    left: Option<u64>,
}

impl Rounds {
    pub(super) fn new(rate: Option<usize>) -> Rounds {
        Rounds {
            limit: 16,
            bound: Bound::default(),
            rate,
            hurry: false,
            is_wanted: false,
            next: Instant::now(),
            compacted: 1,
            next_compaction: Instant::now(),
            total: 0,
            leased: BTreeMap::new(),
        }
    }

    /// Has one more round begin, and all go at full speed.
    pub(super) fn hurry(&mut self) {
        (self.hurry, self.is_wanted) = (true, true);
    }

    /// Reads the keys from `first` on at a revision, 0 for the present one; `None` if the member does not have that revision.
    pub(super) fn read(&mut self, etcd: &Etcd, first: &Bytes, revision: i64) -> Result<Option<Page>, Trouble> {
        std::thread::sleep(self.next.saturating_duration_since(Instant::now()));
        let (begun, all, end) = (Instant::now(), all_keys(), self.bound.end(first));
        let request = RangeRequest {
            key: first.max(&all.key).clone(),
            range_end: end.clone().unwrap_or(all.range_end),
            limit: self.limit as i64,
            revision,
            serializable: true,
            ..all
        };
        // The page may have been too large.
        let read = etcd.read(&request).inspect_err(|_| self.limit = 1);
        let Some(answer) = read? else { return Ok(None) };
        let versions: VecDeque<_> = answer.kvs.into_iter().map(|kv| version(kv, true)).collect();
        if first.is_empty() {
            self.leased.clear();
        }
        for version in versions.iter().filter(|version| version.lease() != 0) {
            // A copy, because the key shares its memory with the whole page.
            let key = || Bytes::copy_from_slice(&version.key);
            self.leased.entry(version.lease()).or_insert_with(key);
        }
        let bytes = versions.iter().map(size).sum::<usize>().max(1);
        let wanted = self.rate.map_or(PAGE_BYTES, |rate| rate.min(PAGE_BYTES));
        let ends = versions.front().zip(versions.back());
        if ends.is_some() {
            self.limit = (versions.len() * wanted / bytes).clamp(1, (2 * self.limit).min(PAGE_KEYS));
        }
        let count = answer.count.cast_unsigned();
        self.bound
            .note(count, ends.map(|(first, last)| (&first.key[..], &last.key[..])));
        if let Some(rate) = self.rate {
            self.next = begun + Duration::from_secs_f64(bytes as f64 / rate as f64);
        }
        let last = versions.back().filter(|_| answer.more);
        Ok(Some(Page {
            left: end.is_none().then_some(count),
            end: last.map(|last| [&last.key[..], &[0]].concat().into()).or(end),
            versions,
        }))
    }
}

impl Follower<'_> {
    /// Whether the last round was equal, and the next is not due.
    pub(super) fn is_compared(&self) -> bool {
        let is_fresh = |equal: u64| TakeOver::now().abs_diff(equal) < BETWEEN;
        !self.rounds.is_wanted && self.mirror.round.next.is_empty() && self.mirror.equal.is_some_and(is_fresh)
    }

    /// Pages are read between revisions.
    pub(super) fn is_page_due(&self) -> bool {
        self.mirror.part == 0 && !self.is_compared() && Instant::now() >= self.rounds.next
    }

    /// Reads the next keys of the round at the mirror's revision, and has them copied or compared.
    pub(super) fn page(&mut self) -> Result<(), Trouble> {
        let (begun, at) = (Instant::now(), self.revision);
        let Some(mut page) = self.rounds.read(self.etcd, &self.mirror.round.next, at)? else {
            // The watch brings a later revision.
            self.rounds.next = begun + PAUSE;
            return Ok(());
        };
        if let Some(left) = page.left {
            self.rounds.total = self.mirror.round.keys + left;
        }
        page.versions.iter().try_for_each(|version| self.admit(version))?;
        loop {
            let versions = portion(&mut page.versions, self.step_bytes(), |_, _| true);
            let first = self.mirror.round.next.clone();
            let end = page.versions.front().map(|next| next.key.clone()).or(page.end.clone());
            let begins = first.is_empty();
            self.pass(Extent { at, first, end }, versions)?;
            self.rounds.is_wanted &= !begins;
            if page.versions.is_empty() {
                break;
            }
        }
        if self.mirror.unfilled.is_none() && !self.rounds.hurry {
            self.rounds.next = self.rounds.next.max(Instant::now() + REST * begun.elapsed());
        }
        Ok(())
    }

    /// Only keys that the mirror lacks go through the log.
    fn pass(&mut self, extent: Extent, versions: Vec<CopiedVersion>) -> Result<(), Trouble> {
        if self.mirror.covers(&extent.first) {
            match self.send(MirrorStep::Compare(extent.clone(), Fingerprint::of(&versions))) {
                Err(Trouble::Refused(Objection::Differs)) => {}
                compared => return compared,
            }
        }
        self.send(MirrorStep::Page(extent, versions))
    }

    /// Compacts the mirror where the old etcd is compacted, as far as B9 allows. No event tells that revision.
    pub(super) fn compact(&mut self) -> Result<(), Trouble> {
        if Instant::now() < self.rounds.next_compaction {
            return Ok(());
        }
        self.rounds.next_compaction = Instant::now() + COMPACTION;
        // Linearizable, so that no member lacks a revision because it is behind.
        let read = |revision| {
            let (range_end, count_only) = (Bytes::new(), true);
            self.etcd.read(&RangeRequest {
                range_end,
                count_only,
                revision,
                ..all_keys()
            })
        };
        let revision = first_kept(
            self.rounds.compacted,
            self.mirror.verified,
            |at| Ok(read(at)?.is_some()),
        )?;
        if revision == std::mem::replace(&mut self.rounds.compacted, revision) {
            return Ok(());
        }
        match self.send(MirrorStep::Compact(revision)) {
            // An earlier command has done it.
            Err(Trouble::Refused(Objection::Misplaced)) => Ok(()),
            compacted => compacted,
        }
    }
}

/// The first revision from `low` on that is kept, but `high` at most.
fn first_kept(mut low: i64, mut high: i64, is_kept: impl Fn(i64) -> Result<bool, Trouble>) -> Result<i64, Trouble> {
    while low < high {
        let middle = low + (high - low) / 2;
        if is_kept(middle)? {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(low)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mirror_is_compacted_like_its_original_but_not_beyond_its_last_round() {
        for (before, verified, original, expected) in [(1, 0, 5, 1), (1, 90, 0, 1), (1, 90, 37, 37), (37, 90, 95, 90)] {
            let found = first_kept(before, verified, |revision| Ok(revision >= original));
            assert_eq!(found.ok(), Some(expected));
        }
    }
}
