//! Garbage collection: removes compacted versions from the tables.
//!
//! A collection cycle reads the changes since the previous cycle (`index_scan`), or all versions if the change index
//! does not cover them (`key_scan`). It runs in short steps, each with at most one small batch of deletions.
//! Writes and reads never wait for the cycle. It removes only versions dropped by a compaction that is already visible
//! to readers. Reads therefore stay correct: [`Reader`](super::Reader) retries a read if its revision was compacted
//! while the read ran.
//!
//! A key's tombstone is removed last, because an older version would otherwise become visible again. A tombstone in the
//! compacted revision itself stays until the next cycle, because a watch may begin at that revision. A cycle begins
//! only after the watches have processed all events up to the compacted revision, because an event may need the
//! previous value of its key.
//!
//! The progress of a cycle is stored together with the deletions. After a crash, the cycle resumes from there, and may
//! read some rows again.
//!
//! A step reads at most 2000 rows or 1 MiB, and the calling thread then sleeps twice as long as it has worked.

mod index_scan;
mod key_scan;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::index_scan::IndexScan;
use self::key_scan::KeyScan;
use super::change_index::ChangePosition;
use super::key_counter::KeyCounter;
use super::progress::SharedState;
use super::rollback::RollbackProgress;
use super::watch::mutant::{StorageMutant, mutated};
use super::{keys, tagged};
use crate::encoding;
use crate::tables::{LARGE_VALUE_BYTES, TableBatch, Tables, TablesError};

/// Removes compacted versions from the tables. Each call of [`step`](GarbageCollector::step) does a bounded amount of
/// work.
pub struct GarbageCollector<T: Tables> {
    shared: Arc<SharedState<T>>,
    /// The compacted revision up to which all old versions are removed.
    done: i64,
    cycle: Option<GcCycle>,
    deletions_missing_at: i64,
    /// The revision below which this collector has removed the rows of the change index.
    index_trimmed: i64,
    /// See [`GcCheckpoint::needs_key_scan`].
    needs_key_scan: bool,
}

/// A running garbage collection cycle.
struct GcCycle {
    /// The compacted revision that the cycle collects up to.
    target: i64,
    scan: GarbageScan,
}

/// The phase of a cycle. The keys are scanned only if the index was not sufficient.
enum GarbageScan {
    Index(IndexScan),
    Keys(KeyScan),
}

/// The findings of one step.
#[derive(Default)]
struct Garbage {
    /// The number of rows or changes read.
    seen: u64,
    versions: Vec<GarbageRow>,
    /// The table keys of obsolete rows of the change index.
    index_rows: Vec<Vec<u8>>,
    /// Whether the scan needs another step.
    has_more: bool,
}

/// A version to remove.
struct GarbageRow {
    table_key: Vec<u8>,
    /// Whether the value may be stored outside the row.
    may_be_large: bool,
}

/// The limits of one garbage collection step.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct GcLimits {
    /// Maximum number of rows.
    pub rows: u64,
    /// The number of bytes read after which the step ends.
    pub bytes: u64,
}

impl Default for GcLimits {
    fn default() -> GcLimits {
        GcLimits {
            rows: 2000,
            bytes: 1 << 20,
        }
    }
}

/// The result of one garbage collection step.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct GcStepResult {
    /// Number of rows read.
    pub seen: u64,
    /// Number of removed versions.
    pub removed: u64,
    /// The compacted revision that is now fully collected, if this was the last step of a cycle.
    pub finished: Option<i64>,
}

/// The format version of the checkpoint. Format 1 has no `deletions_missing_at`, because it comes from a build that
/// removed all tombstones.
const FORMAT: u8 = 2;
const FORMAT_1: u8 = 1;

/// The byte after a checkpoint that needs no key scan. Earlier builds ignore it, and omit it when they write.
const COMPLETE_SUFFIX: u8 = 1;

/// The stored progress of garbage collection.
#[derive(Serialize, Deserialize)]
struct GcCheckpoint {
    done: i64,
    /// The target revision of the running cycle, and the table key prefix at which the cycle resumes.
    sweep: Option<(i64, Vec<u8>)>,
    /// A compacted revision for which the tombstones in that same revision may be missing, so that a watch cannot begin
    /// there.
    bared: i64,
    /// Whether compacted versions may remain that the change index does not lead to. Builds up to 0.4.0 could skip
    /// versions after a read error. Such a version would become visible again when its key's tombstone is removed.
    #[serde(skip)]
    needs_key_scan: bool,
}

impl GcCheckpoint {
    fn encode(&self) -> Vec<u8> {
        let mut row = encoding::append(vec![FORMAT], self);
        row.extend((!self.needs_key_scan).then_some(COMPLETE_SUFFIX));
        row
    }

    /// Decodes a checkpoint. Returns `None` if it is unreadable.
    fn decode(bytes: &[u8], compacted: i64) -> Option<GcCheckpoint> {
        match bytes {
            [FORMAT, rest @ ..] => {
                let (checkpoint, suffix) = postcard::take_from_bytes(rest).ok()?;
                Some(GcCheckpoint {
                    needs_key_scan: suffix != [COMPLETE_SUFFIX],
                    ..checkpoint
                })
            }
            [FORMAT_1, rest @ ..] => {
                let (done, cycle) = postcard::from_bytes(rest).ok()?;
                Some(GcCheckpoint {
                    done,
                    sweep: cycle,
                    needs_key_scan: true,
                    bared: compacted,
                })
            }
            _ => None,
        }
    }
}

impl GcCycle {
    /// Returns a cycle that scans the keys, from the table key `group` on.
    fn over_keys(target: i64, group: Vec<u8>) -> GcCycle {
        let scan = GarbageScan::Keys(KeyScan::new(target, group));
        GcCycle { target, scan }
    }
}

impl<T: Tables> GarbageCollector<T> {
    pub(super) fn open(shared: Arc<SharedState<T>>) -> Result<GarbageCollector<T>, TablesError> {
        let compacted = shared.progress().compacted;
        let checkpoint = shared.tables.get(keys::GC_PROGRESS)?;
        let checkpoint = checkpoint
            .and_then(|bytes| GcCheckpoint::decode(&bytes, compacted))
            .filter(|checkpoint| {
                let target = checkpoint.sweep.as_ref().map_or(checkpoint.done, |(target, _)| *target);
                checkpoint.done <= target && target <= compacted
            });
        // A rollback compacts the store at a revision that has no changes.
        let rollback: RollbackProgress = tagged::load_row(&shared.tables, keys::ROLLBACK)?;
        let has_no_deletions = rollback.outcome.is_some_and(|outcome| outcome.revision == compacted);
        // A state without a checkpoint may have come from a peer, which may or may not have collected its garbage.
        let checkpoint = checkpoint.unwrap_or(GcCheckpoint {
            done: -1,
            sweep: None,
            needs_key_scan: false,
            bared: if has_no_deletions { -1 } else { compacted },
        });
        shared.set_collected(checkpoint.done);
        shared.set_deletions_missing_at(checkpoint.bared);
        let collector = GarbageCollector {
            shared,
            done: checkpoint.done,
            deletions_missing_at: checkpoint.bared,
            cycle: checkpoint
                .sweep
                .map(|(target, group)| GcCycle::over_keys(target, group)),
            index_trimmed: 0,
            needs_key_scan: checkpoint.needs_key_scan,
        };
        collector.remove(&Garbage::default())?;
        Ok(collector)
    }

    /// Runs one step; `None` if there is nothing to remove.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn step(&mut self, limits: GcLimits) -> Result<Option<GcStepResult>, TablesError> {
        let Some(mut cycle) = self.cycle.take().or_else(|| self.begin_cycle()) else {
            return Ok(None);
        };
        let target = cycle.target;
        let garbage = match &mut cycle.scan {
            GarbageScan::Index(scan) => {
                let garbage = scan.step(&self.shared.tables, target, limits)?;
                self.shared.garbage_memory.set_used(scan.bytes as u64);
                garbage
            }
            GarbageScan::Keys(scan) => scan.step(&self.shared.tables, target, limits)?,
        };
        if !garbage.has_more && matches!(cycle.scan, GarbageScan::Index(_)) {
            self.index_trimmed = target;
        }
        self.cycle = match &cycle.scan {
            _ if garbage.has_more => Some(cycle),
            GarbageScan::Index(IndexScan { collected: None, .. }) => {
                Some(GcCycle::over_keys(target, keys::BEGIN.to_vec()))
            }
            _ => None,
        };
        let ended = self.cycle.is_none();
        if ended {
            self.done = target;
        }
        if ended || !garbage.versions.is_empty() || !garbage.index_rows.is_empty() {
            self.remove(&garbage)?;
        }
        self.shared.set_collected(self.done);
        Ok(Some(GcStepResult {
            seen: garbage.seen,
            removed: garbage.versions.len() as u64,
            finished: ended.then_some(target),
        }))
    }

    /// Begins a cycle, if the store was compacted and no watch or deferred read needs the dropped versions.
    fn begin_cycle(&mut self) -> Option<GcCycle> {
        let target = self.shared.pins.collectable(self.shared.progress().compacted);
        let is_delivered = target <= self.shared.feed.processed() || mutated(StorageMutant::SweepHasty);
        if target <= self.done || !is_delivered {
            return None;
        }
        if std::mem::take(&mut self.needs_key_scan) {
            return Some(GcCycle::over_keys(target, keys::BEGIN.to_vec()));
        }
        Some(GcCycle {
            target,
            scan: GarbageScan::Index(IndexScan::new(
                ChangePosition::start_of(self.index_trimmed),
                Some(self.done).filter(|done| self.shared.changes.covers(*done)),
            )),
        })
    }

    /// Returns the underlying tables.
    #[must_use]
    pub fn tables(&self) -> &T {
        &self.shared.tables
    }

    /// Returns the key counter, which can run on any thread. There must be only one.
    #[must_use]
    pub fn key_counter(&self) -> KeyCounter<T> {
        KeyCounter::new(Arc::clone(&self.shared))
    }

    /// Frees some of the disk space of removed large values; see [`Tables::collect`].
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn collect(&self) -> Result<bool, TablesError> {
        self.shared.tables.collect()
    }

    /// Makes removals durable, so that their space can be released.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn flush(&self) -> Result<(), TablesError> {
        self.shared.tables.flush()
    }

    /// Deletes the rows and stores the checkpoint in one batch. A scan of the index needs no stored position, because
    /// it deletes the rows that it has read.
    fn remove(&self, garbage: &Garbage) -> Result<(), TablesError> {
        let bytes: usize = garbage.versions.iter().map(|row| row.table_key.len() + 16).sum();
        // A large value adds a second deletion.
        let mut batch = self.shared.tables.batch(2 * bytes + 64);
        garbage.index_rows.iter().for_each(|table_key| batch.delete(table_key));
        let has_lower_threshold = self.tables().large_bytes() < LARGE_VALUE_BYTES;
        for row in &garbage.versions {
            if row.may_be_large || has_lower_threshold {
                batch.delete_apart(&row.table_key);
            } else {
                batch.delete(&row.table_key);
            }
        }
        let checkpoint = GcCheckpoint {
            done: self.done,
            sweep: self.cycle.as_ref().and_then(|cycle| match &cycle.scan {
                GarbageScan::Index(_) => None,
                GarbageScan::Keys(scan) => Some((cycle.target, scan.group.clone())),
            }),
            bared: self.deletions_missing_at,
            needs_key_scan: self.needs_key_scan,
        };
        batch.put(keys::GC_PROGRESS, &checkpoint.encode());
        self.shared.tables.write(batch)
    }
}

/// Returns whether a cycle up to `target` keeps a tombstone of `revision`.
fn keeps_tombstone(revision: i64, target: i64) -> bool {
    revision == target && !mutated(StorageMutant::DeletionsSwept)
}

#[cfg(test)]
mod tests;
