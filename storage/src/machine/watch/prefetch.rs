//! Reads the versions of many past events in one scan, because a step of a scan costs a fraction of a lookup.
//!
//! This only saves lookups. The [loader](super::loader) looks up each version that the scan has not delivered, and
//! decides what a missing one means.
//!
//! A scan gains nothing for large values: a lookup finds their references in memory, and copies them once less.

use std::cmp::Reverse;
use std::sync::Arc;

use super::cursor::Change;
use super::event::WatchEvent;
use crate::machine::keys;
use crate::tables::{CachePolicy, ScanStep, Tables, TablesError};

/// The number of changes that are looked up first, to estimate the size of an event.
const SAMPLE_CHANGES: usize = if cfg!(test) { 1 } else { 8 };
/// Fewer versions are not worth a scan.
const MIN_VERSIONS: usize = if cfg!(test) { 2 } else { 8 };
/// The number of steps towards the next version, after which the scan seeks.
const MAX_STEPS: usize = 16;
/// What a lookup and a seek cost, in steps of a scan. A seek positions a cursor in every level of RocksDB.
const LOOKUP_COST: usize = 8;
const SEEK_COST: usize = 32;
/// The scan ends once it has cost this much more than the lookups that it has saved.
const MAX_EXCESS_COST: usize = 2 * (MAX_STEPS + SEEK_COST);

/// The rows of an event that are read already.
#[derive(Default)]
pub(super) struct EventRows {
    pub(super) version: Option<Vec<u8>>,
    pub(super) previous: Option<Vec<u8>>,
}

/// Reads ahead in the changes of one window.
pub(super) struct Prefetcher<'c> {
    changes: &'c [Change],
    with_previous: bool,
    /// The size of the window. The rows that are read ahead exceed it by at most one row.
    max_bytes: usize,
    /// The number of changes that were handed out, and the rows of the next ones.
    taken: usize,
    ahead: std::vec::IntoIter<EventRows>,
}

impl<'c> Prefetcher<'c> {
    pub(super) fn new(changes: &'c [Change], with_previous: bool, max_bytes: usize) -> Prefetcher<'c> {
        Prefetcher {
            changes,
            with_previous,
            max_bytes,
            taken: 0,
            ahead: Vec::new().into_iter(),
        }
    }

    /// Returns the next change with its rows. `loaded` has the events of the earlier changes, of `loaded_bytes` in all.
    ///
    /// # Panics
    /// Panics if no change is left.
    pub(super) fn take(
        &mut self,
        tables: &impl Tables,
        loaded: &[Arc<WatchEvent>],
        loaded_bytes: usize,
    ) -> Result<(&'c Change, EventRows), TablesError> {
        let rest = &self.changes[self.taken..];
        if self.ahead.len() == 0 && self.taken >= SAMPLE_CHANGES {
            let changes = &rest[..self.estimate_count(rest, loaded_bytes)];
            let mut rows: Vec<_> = changes.iter().map(|_| EventRows::default()).collect();
            if !ends_with_large_values(loaded, tables.large_bytes()) {
                self.read(tables, changes, &mut rows)?;
            }
            self.ahead = rows.into_iter();
        }

        self.taken += 1;
        Ok((&rest[0], self.ahead.next().unwrap_or_default()))
    }

    /// Estimates how many more changes the window takes. It ends with a whole revision.
    fn estimate_count(&self, rest: &[Change], loaded_bytes: usize) -> usize {
        let event_bytes = (loaded_bytes / self.taken).max(1);
        let fitting = |bytes: usize| (bytes / event_bytes + 1).min(rest.len());
        let last = &rest[fitting(self.max_bytes.saturating_sub(loaded_bytes)) - 1];
        rest[..fitting(self.max_bytes)].partition_point(|change| change.revision <= last.revision)
    }

    fn read(&self, tables: &impl Tables, changes: &[Change], rows: &mut [EventRows]) -> Result<(), TablesError> {
        let mut wanted = Vec::with_capacity(changes.len());
        for (change, rows) in changes.iter().zip(rows) {
            let key = &change.key[..];
            if !change.deleted {
                wanted.push((key, change.revision, &mut rows.version));
            }
            if let Some(revision @ 1..) = change.previous_revision.filter(|_| self.with_previous) {
                wanted.push((key, revision, &mut rows.previous));
            }
        }

        if wanted.len() >= MIN_VERSIONS {
            wanted.sort_by_key(|(key, revision, _)| (*key, Reverse(*revision)));
            scan(tables, &mut wanted, self.max_bytes)?;
        }
        Ok(())
    }
}

fn ends_with_large_values(events: &[Arc<WatchEvent>], large_bytes: usize) -> bool {
    let sample = events.iter().rev().take(SAMPLE_CHANGES);
    let mut versions = sample.flat_map(|event| event.previous().into_iter().chain([&event.kv]));
    versions.any(|version| version.value.len() >= large_bytes)
}

/// The key and the revision of a version, and the place for its row.
type WantedVersion<'w> = (&'w [u8], i64, &'w mut Option<Vec<u8>>);

/// Reads versions, which are in table key order, until they exceed `max_bytes` or turn out to be too far apart.
fn scan(tables: &impl Tables, wanted: &mut [WantedVersion<'_>], max_bytes: usize) -> Result<(), TablesError> {
    let (mut target, mut end) = (Vec::new(), Vec::new());
    let ((first_key, first_revision, _), (last_key, last_revision, _)) = (&wanted[0], &wanted[wanted.len() - 1]);
    keys::version_key(&mut target, first_key, *first_revision);
    keys::version_key(&mut end, last_key, *last_revision);
    end.push(0);

    let (mut next, mut bytes, mut steps, mut cost, mut result) = (0, 0, 0, 0, Ok(()));
    tables.skim(
        &target.clone(),
        Some(&end),
        CachePolicy::Again,
        &mut |table_key, row| {
            // Two events need the same version if one replaces the other.
            while *table_key >= *target {
                if *table_key == *target {
                    match row.whole() {
                        Ok(row) => bytes += wanted[next].2.insert(row.to_vec()).len(),
                        Err(error) => result = Err(error),
                    }
                }
                next += 1;
                let Some((key, revision, _)) = wanted.get(next).filter(|_| result.is_ok() && bytes < max_bytes) else {
                    return ScanStep::Stop;
                };
                keys::version_key(&mut target, key, *revision);
                steps = 0;
            }

            steps += 1;
            cost += if steps > MAX_STEPS { SEEK_COST } else { 1 };
            if cost > next * LOOKUP_COST + MAX_EXCESS_COST {
                ScanStep::Stop
            } else if steps > MAX_STEPS {
                ScanStep::Seek(target.clone())
            } else {
                ScanStep::Next
            }
        },
    )?;
    result
}
