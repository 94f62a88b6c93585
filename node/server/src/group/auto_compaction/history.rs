//! Measures how much space compactions at different revisions would free.

use base::space::CompressedSizeEstimator;
use paxos::Slot;
use storage::machine::StateRow;
use storage::tables::{CachePolicy, ScanStep, StoredRow, Tables, TablesError};

/// The number of revisions for which a scan has a result.
const CANDIDATES: i64 = 256;

/// The bytes that one step reads. Between steps, the scan keeps no file from being deleted.
const STEP_BYTES: u64 = if cfg!(test) { 4 << 10 } else { 4 << 20 };

/// The approximate space of a version in the indexes.
const VERSION_OVERHEAD_BYTES: u64 = 16;

/// The result of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HistorySizes {
    /// Ascending revisions, each with the estimated disk space that a compaction there frees beyond the previous one.
    pub(super) steps: Vec<(i64, u64)>,
}

/// A scan of all versions. It needs no snapshot, because writes do not change what an earlier compaction frees.
pub(super) struct HistoryScan {
    compacted: i64,
    /// The table key at which the next step begins.
    next: Vec<u8>,
    /// The key and the revision of the previous row. The versions of a key come newest first.
    previous: (Vec<u8>, i64),
    /// As in [`HistorySizes`], but before compression.
    steps: Vec<(i64, u64)>,
    history: CompressedSizeEstimator,
    read_bytes: u64,
}

impl HistoryScan {
    /// Prepares a scan for the compactions after `compacted`, up to the revision `newest`.
    pub(super) fn new(compacted: i64, newest: i64) -> HistoryScan {
        let first = StateRow::Version {
            key: Vec::new().into(),
            revision: i64::MAX,
            put: None,
        };
        let width = (newest - compacted) / CANDIDATES + 1;
        let candidates = (0..CANDIDATES).rev().map(|index| newest - index * width);
        let candidates = candidates.filter(|revision| *revision > compacted);
        HistoryScan {
            compacted,
            next: first.row(Slot::ZERO).expect("a version has a row").0,
            previous: (Vec::new(), 0),
            steps: candidates.map(|revision| (revision, 0)).collect(),
            history: CompressedSizeEstimator::default(),
            read_bytes: 0,
        }
    }

    /// Reads the next versions, and returns whether there may be more.
    pub(super) fn step(&mut self, tables: &impl Tables) -> Result<bool, TablesError> {
        let (from, end) = (std::mem::take(&mut self.next), self.read_bytes + STEP_BYTES);
        let mut has_more = Ok(false);
        tables.skim(&from, None, CachePolicy::Once, &mut |table_key, row| {
            if self.read_bytes >= end {
                (self.next, has_more) = (table_key.to_vec(), Ok(true));
                return ScanStep::Stop;
            }
            self.add(table_key, row).unwrap_or_else(|error| {
                has_more = Err(error);
                ScanStep::Stop
            })
        })?;
        has_more
    }

    fn add(&mut self, table_key: &[u8], row: &mut dyn StoredRow) -> Result<ScanStep, TablesError> {
        let row = row.whole()?;
        let Some(StateRow::Version { key, revision, put }) = StateRow::read(table_key, row)? else {
            return Ok(ScanStep::Stop);
        };
        let bytes = (table_key.len() + row.len()) as u64 + VERSION_OVERHEAD_BYTES;
        self.read_bytes += bytes;

        let dropped_at = match put {
            None => revision,
            Some(_) if *key == *self.previous.0 => self.previous.1,
            Some(_) => i64::MAX,
        };
        self.previous = (key.into_owned(), revision);
        let index = self.steps.partition_point(|(candidate, _)| *candidate < dropped_at);
        if let Some((_, freed)) = self.steps.get_mut(index).filter(|_| dropped_at > self.compacted) {
            *freed += bytes;
            self.history.add(table_key);
            self.history.add(row);
        }
        Ok(ScanStep::Next)
    }

    /// Returns the result for a store that takes `store_bytes` on the disk.
    pub(super) fn finish(self, store_bytes: u64) -> HistorySizes {
        // The history takes at least its compressed size. It takes more while its values are in the value log.
        let raw = self.history.raw().max(1);
        let compression = self.history.compressed() as f64 / raw as f64;
        let ratio = (store_bytes as f64 / self.read_bytes.max(1) as f64).clamp(compression.min(1.0), 1.0);
        let scale = |(revision, bytes)| (revision, (bytes as f64 * ratio) as u64);
        HistorySizes {
            steps: self.steps.into_iter().map(scale).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::machine::KeyVersion;
    use storage::tables::{MemoryTables, TableBatch};

    use super::*;

    /// Returns the freed space of each step, in values of 10 kB.
    fn scan(compacted: i64, newest: i64, store_bytes: u64) -> Vec<(i64, u64)> {
        let (tables, value) = (MemoryTables::new(), vec![7; 10_000]);
        let mut batch = tables.batch(0);
        let puts = [("a", 2), ("a", 3), ("a", 5), ("a", 9), ("deleted", 4), ("once", 6)];
        let changes = puts.map(|(key, revision)| (key, revision, true));
        for (key, revision, is_put) in changes.into_iter().chain([("deleted", 7, false)]) {
            let put = is_put.then_some(KeyVersion {
                create_revision: 2,
                version: 1,
                lease: 0,
                value: &value,
            });
            let key = key.as_bytes().into();
            let (table_key, row) = StateRow::Version { key, revision, put }.row(Slot::ZERO).expect("a row");
            batch.put(&table_key, &row);
        }
        tables.write(batch).expect("memory does not fail");

        let mut scan = HistoryScan::new(compacted, newest);
        while scan.step(&tables).expect("memory does not fail") {}
        let steps = scan.finish(store_bytes).steps.into_iter();
        let steps = steps.map(|(revision, bytes)| (revision, bytes / 10_000));
        steps.filter(|(_, values)| *values > 0).collect()
    }

    #[test]
    fn a_version_counts_for_the_revision_that_replaces_or_deletes_it() {
        assert_eq!(scan(-1, 9, 1 << 20), [(3, 1), (5, 1), (7, 1), (9, 1)]);
        assert_eq!(scan(3, 8, 1 << 20), [(5, 1), (7, 1)]);
        assert_eq!(scan(3, 4, 1 << 20), []);
    }

    #[test]
    fn compressed_history_counts_with_its_size_on_the_disk() {
        assert_eq!(scan(-1, 9, 1000), []);
    }

    #[test]
    fn the_candidates_are_bounded_and_end_at_the_newest_revision() {
        let steps = HistoryScan::new(10, 1 << 40).steps;
        assert_eq!((steps.len(), steps.last()), (256, Some(&(1 << 40, 0))));
        assert!(steps[0].0 > 10 && steps[0].0 < 1 << 33);
    }
}
