//! Scans all keys of the old etcd to copy or verify them, and compacts the mirror up to the last verified revision at
//! most.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::admin::RETRY_DELAY;
use client::admin::import::CopyError;
use proto::etcdserverpb::RangeRequest;
use status::MigrationStatus;
use storage::machine::{CopiedVersion, Fingerprint, MirrorRange, MirrorRejection, MirrorStep};

use super::bound::RangeLimiter;
use super::etcd::{EtcdClient, all_keys};
use super::feed::{size, take_batch, version};
use super::replicator::Replicator;

/// Limits of one read.
const MAX_PAGE_KEYS: usize = 5000;
const MAX_PAGE_BYTES: usize = 8 << 20;

/// The pause after a scan that found no differences, in seconds.
const SCAN_INTERVAL_SECONDS: u64 = 600;

/// Throttles background verification: after each page, the scan pauses for this multiple of the time that the page
/// took.
const PAUSE_FACTOR: u32 = 4;

/// How often the old etcd's compacted revision is checked.
const COMPACTION_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Reads the old etcd's keys in pages, and paces the scans.
pub(super) struct KeyScanner {
    /// The number of keys in the next read.
    limit: usize,
    bound: RangeLimiter,
    /// The rate limit, in bytes per second.
    rate: Option<usize>,
    /// Whether scans run without pauses, because a cutover or trial is waiting for a scan that finds no differences.
    hurry: bool,
    /// Whether the next scan starts without a pause.
    scan_requested: bool,
    /// The earliest time of the next read.
    next: Instant,
    /// A lower bound of the mirror's compacted revision.
    compacted: i64,
    next_compaction: Instant,
    /// The number of keys in the old etcd, as of the last unbounded read.
    pub(super) total: u64,
    /// For each lease seen in the last scan, one key that is attached to it.
    pub(super) leased: BTreeMap<i64, Bytes>,
}

/// One page of the old etcd's keys.
pub(super) struct KeyPage {
    pub(super) versions: VecDeque<CopiedVersion>,
    /// The first key of the next page.
    pub(super) end: Option<Bytes>,
    /// The number of keys from this page to the end, if etcd has counted them.
    left: Option<u64>,
}

impl KeyScanner {
    pub(super) fn new(rate: Option<usize>) -> KeyScanner {
        KeyScanner {
            limit: 16,
            bound: RangeLimiter::default(),
            rate,
            hurry: false,
            scan_requested: false,
            next: Instant::now(),
            compacted: 1,
            next_compaction: Instant::now(),
            total: 0,
            leased: BTreeMap::new(),
        }
    }

    /// Requests one more scan, and disables throttling for all further scans.
    pub(super) fn hurry(&mut self) {
        (self.hurry, self.scan_requested) = (true, true);
    }

    /// Reads a page of keys starting at `first`, at `revision` (0 means the current one). Returns `None` if the member
    /// does not have that revision.
    pub(super) fn read(
        &mut self,
        etcd: &EtcdClient,
        first: &Bytes,
        revision: i64,
    ) -> Result<Option<KeyPage>, CopyError> {
        std::thread::sleep(self.next.saturating_duration_since(Instant::now()));
        let (started_at, all, end) = (Instant::now(), all_keys(), self.bound.end(first));
        let request = RangeRequest {
            key: first.max(&all.key).clone(),
            range_end: end.clone().unwrap_or(all.range_end),
            limit: self.limit as i64,
            revision,
            serializable: true,
            ..all
        };
        // After an error, fall back to one key per page, because the page may have been too large.
        let read = etcd.read(&request).inspect_err(|_| self.limit = 1);
        let Some(response) = read? else { return Ok(None) };
        let versions: VecDeque<_> = response.kvs.into_iter().map(|kv| version(kv, true)).collect();
        if first.is_empty() {
            self.leased.clear();
        }
        for version in versions.iter().filter(|version| version.lease() != 0) {
            // Copy the key, because it shares its allocation with the whole page.
            let key = || Bytes::copy_from_slice(&version.key);
            self.leased.entry(version.lease()).or_insert_with(key);
        }
        let bytes = versions.iter().map(size).sum::<usize>().max(1);
        let wanted = self.rate.map_or(MAX_PAGE_BYTES, |rate| rate.min(MAX_PAGE_BYTES));
        let ends = versions.front().zip(versions.back());
        if ends.is_some() {
            self.limit = (versions.len() * wanted / bytes).clamp(1, (2 * self.limit).min(MAX_PAGE_KEYS));
        }
        let count = response.count.cast_unsigned();
        self.bound
            .record(count, ends.map(|(first, last)| (&first.key[..], &last.key[..])));
        if let Some(rate) = self.rate {
            self.next = started_at + Duration::from_secs_f64(bytes as f64 / rate as f64);
        }
        let last = versions.back().filter(|_| response.more);
        Ok(Some(KeyPage {
            left: end.is_none().then_some(count),
            end: last.map(|last| [&last.key[..], &[0]].concat().into()).or(end),
            versions,
        }))
    }
}

impl Replicator<'_> {
    /// Returns whether the last scan found no differences and the next one is not due yet.
    pub(super) fn is_compared(&self) -> bool {
        let is_fresh = |equal: u64| MigrationStatus::now().abs_diff(equal) < SCAN_INTERVAL_SECONDS;
        !self.rounds.scan_requested && self.mirror.round.next.is_empty() && self.mirror.equal.is_some_and(is_fresh)
    }

    /// Returns whether it is time to read the next page. No page is read while the mirror has only part of a revision's
    /// changes.
    pub(super) fn is_page_due(&self) -> bool {
        self.mirror.part == 0 && !self.is_compared() && Instant::now() >= self.rounds.next
    }

    /// Reads the next page of the scan at the mirror's revision, and copies or compares it.
    pub(super) fn scan_page(&mut self) -> Result<(), CopyError> {
        let (started_at, at) = (Instant::now(), self.revision);
        let Some(mut page) = self.rounds.read(self.etcd, &self.mirror.round.next, at)? else {
            // Wait for the watch to deliver a later revision.
            self.rounds.next = started_at + RETRY_DELAY;
            return Ok(());
        };
        if let Some(left) = page.left {
            self.rounds.total = self.mirror.round.keys + left;
        }
        if self.skip_unstorable(&page.versions)? {
            return Ok(());
        }
        loop {
            let versions = take_batch(&mut page.versions, self.step_bytes(), |_, _| true);
            let first = self.mirror.round.next.clone();
            let end = page.versions.front().map(|next| next.key.clone()).or(page.end.clone());
            let begins = first.is_empty();
            self.compare_or_copy(MirrorRange { at, first, end }, versions)?;
            self.rounds.scan_requested &= !begins;
            if page.versions.is_empty() {
                break;
            }
        }
        if self.mirror.unfilled.is_none() && !self.rounds.hurry {
            self.rounds.next = self
                .rounds
                .next
                .max(Instant::now() + PAUSE_FACTOR * started_at.elapsed());
        }
        Ok(())
    }

    /// Compares a batch with the mirror, and sends the keys through the log only if they are missing or differ.
    fn compare_or_copy(&mut self, extent: MirrorRange, versions: Vec<CopiedVersion>) -> Result<(), CopyError> {
        if self.mirror.covers(&extent.first) {
            match self.send(MirrorStep::Compare(extent.clone(), Fingerprint::of(&versions))) {
                Err(CopyError::Rejected(MirrorRejection::Differs)) => {}
                compared => return compared,
            }
        }
        self.send(MirrorStep::Page(extent, versions))
    }

    /// Compacts the mirror up to the old etcd's compacted revision, but no further than rule B9 allows. No watch event
    /// reports etcd's compacted revision, so it is found by binary search.
    pub(super) fn compact(&mut self) -> Result<(), CopyError> {
        if Instant::now() < self.rounds.next_compaction {
            return Ok(());
        }
        self.rounds.next_compaction = Instant::now() + COMPACTION_CHECK_INTERVAL;
        // The read is linearizable, so that a lagging member is not mistaken for a compacted one.
        let read = |revision| {
            let (range_end, count_only) = (Bytes::new(), true);
            self.etcd.read(&RangeRequest {
                range_end,
                count_only,
                revision,
                ..all_keys()
            })
        };
        let revision = first_uncompacted(
            self.rounds.compacted,
            self.mirror.verified,
            |at| Ok(read(at)?.is_some()),
        )?;
        if revision == std::mem::replace(&mut self.rounds.compacted, revision) {
            return Ok(());
        }
        match self.send(MirrorStep::Compact(revision)) {
            // An earlier run has already compacted the mirror.
            Err(CopyError::Rejected(MirrorRejection::Misplaced)) => Ok(()),
            compacted => compacted,
        }
    }
}

/// Returns the first revision in `low..=high` that is not compacted, or `high` if there is none.
fn first_uncompacted(
    mut low: i64,
    mut high: i64,
    is_kept: impl Fn(i64) -> Result<bool, CopyError>,
) -> Result<i64, CopyError> {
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
            let found = first_uncompacted(before, verified, |revision| Ok(revision >= original));
            assert_eq!(found.ok(), Some(expected));
        }
    }
}
