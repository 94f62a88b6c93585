//! Garbage collection: removes compacted versions from the tables.
//!
//! A collection cycle reads all versions once, in short steps, each of which ends with a small batch of deletions.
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

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::compaction_filter::{CompactionFilter, RowStatus};
use super::key_counter::KeyCounter;
use super::keys;
use super::progress::SharedState;
use super::watch::mutant::{StorageMutant, mutated};
use crate::tables::{CachePolicy, ScanStep, TableBatch, Tables, TablesError};

/// Removes compacted versions from the tables. Each call of [`step`](GarbageCollector::step) does a bounded amount of
/// work.
pub struct GarbageCollector<T: Tables> {
    shared: Arc<SharedState<T>>,
    /// The compacted revision up to which all old versions are removed.
    done: i64,
    cycle: Option<GcCycle>,
    deletions_missing_at: i64,
    /// A mutant for tests: tombstones are removed immediately.
    #[cfg(test)]
    remove_tombstones_early: bool,
}

/// A running garbage collection cycle.
struct GcCycle {
    /// The compacted revision that the cycle collects up to.
    target: i64,
    /// The table key of the next row.
    from: Vec<u8>,
    /// The prefix that the table keys of the current key's versions share. After a crash, the cycle resumes at this
    /// prefix.
    group: Vec<u8>,
    filter: CompactionFilter,
    /// The current key's tombstone, which is removed only after all older versions of the key.
    tombstone: Option<GarbageRow>,
}

/// A row to remove.
struct GarbageRow {
    table_key: Vec<u8>,
    /// Whether the row's value is large, and stored outside the row.
    is_apart: bool,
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

/// The stored progress of garbage collection.
#[derive(Serialize, Deserialize)]
struct GcCheckpoint {
    done: i64,
    /// The target revision of the running cycle, and the table key prefix at which the cycle resumes.
    sweep: Option<(i64, Vec<u8>)>,
    /// A compacted revision for which the tombstones in that same revision may be missing, so that a watch cannot begin
    /// there.
    bared: i64,
}

impl GcCheckpoint {
    fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![FORMAT]).expect("writing to a vector does not fail")
    }

    /// Decodes a checkpoint. Returns `None` if it is unreadable.
    fn decode(bytes: &[u8], compacted: i64) -> Option<GcCheckpoint> {
        match bytes {
            [FORMAT, rest @ ..] => postcard::from_bytes(rest).ok(),
            [FORMAT_1, rest @ ..] => {
                let (done, cycle) = postcard::from_bytes(rest).ok()?;
                Some(GcCheckpoint {
                    done,
                    sweep: cycle,
                    bared: compacted,
                })
            }
            _ => None,
        }
    }
}

impl GcCycle {
    fn new(target: i64, group: Vec<u8>) -> GcCycle {
        GcCycle {
            target,
            from: group.clone(),
            group,
            filter: CompactionFilter::new(target),
            tombstone: None,
        }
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
        // A state without a checkpoint may have come from a peer, which may or may not have collected its garbage.
        let checkpoint = checkpoint.unwrap_or(GcCheckpoint {
            done: -1,
            sweep: None,
            bared: compacted,
        });
        shared.set_collected(checkpoint.done);
        shared.set_deletions_missing_at(checkpoint.bared);
        let sweeper = GarbageCollector {
            shared,
            done: checkpoint.done,
            deletions_missing_at: checkpoint.bared,
            cycle: checkpoint
                .sweep
                .clone()
                .map(|(target, group)| GcCycle::new(target, group)),
            #[cfg(test)]
            remove_tombstones_early: false,
        };
        sweeper.remove(&[], &checkpoint)?;
        Ok(sweeper)
    }

    /// Runs one step; `None` if there is nothing to remove.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn step(&mut self, limits: GcLimits) -> Result<Option<GcStepResult>, TablesError> {
        let compacted = self.shared.progress().compacted;
        if self.cycle.is_none() {
            let heard = compacted <= self.shared.feed.processed() || mutated(StorageMutant::SweepHasty);
            if compacted <= self.done || !heard {
                return Ok(None);
            }
            self.cycle = Some(GcCycle::new(compacted, keys::BEGIN.to_vec()));
        }
        let (seen, dropped, ended) = self.scan_rows(limits)?;
        let cycle = self.cycle.as_ref().expect("a cycle was started above");
        let target = cycle.target;
        let checkpoint = if ended {
            GcCheckpoint {
                done: target,
                sweep: None,
                bared: self.deletions_missing_at,
            }
        } else {
            GcCheckpoint {
                done: self.done,
                sweep: Some((target, cycle.group.clone())),
                bared: self.deletions_missing_at,
            }
        };
        if ended || !dropped.is_empty() {
            self.remove(&dropped, &checkpoint)?;
        }
        if ended {
            self.done = target;
            self.cycle = None;
            self.shared.set_collected(target);
        }
        Ok(Some(GcStepResult {
            seen,
            removed: dropped.len() as u64,
            finished: ended.then_some(target),
        }))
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

    /// Reads the next rows. Returns the number of rows read, the rows to remove in the order of removal, and whether
    /// the end of the versions was reached.
    fn scan_rows(&mut self, limits: GcLimits) -> Result<(u64, Vec<GarbageRow>, bool), TablesError> {
        let cycle = self.cycle.as_mut().expect("a cycle is running");
        let (mut seen, mut bytes, mut ended) = (0, 0, true);
        let mut dropped = Vec::new();
        let from = cycle.from.clone();
        self.shared
            .tables
            .skim(&from, Some(keys::END), CachePolicy::Once, &mut |table_key, row| {
                let value = row.head();
                let this = || GarbageRow {
                    table_key: table_key.to_vec(),
                    is_apart: row.is_apart(),
                };
                if seen >= limits.rows || bytes >= limits.bytes {
                    cycle.from = table_key.to_vec();
                    ended = false;
                    return ScanStep::Stop;
                }
                seen += 1;
                bytes += (table_key.len() + value.len()) as u64;
                if let Some((group, _)) = keys::split(table_key)
                    && group != cycle.group
                {
                    dropped.extend(cycle.tombstone.take());
                    cycle.group = group.to_vec();
                }
                match cycle.filter.classify(table_key, value) {
                    RowStatus::Kept => {}
                    RowStatus::Hidden => dropped.push(this()),
                    RowStatus::Tombstone
                        if is_in_revision(table_key, cycle.target) && !mutated(StorageMutant::DeletionsSwept) => {}
                    RowStatus::Tombstone => cycle.tombstone = Some(this()),
                }
                #[cfg(test)]
                if self.remove_tombstones_early {
                    dropped.extend(cycle.tombstone.take());
                }
                ScanStep::Next
            })?;
        if ended {
            dropped.extend(cycle.tombstone.take());
        }
        Ok((seen, dropped, ended))
    }

    /// Deletes the rows and stores the checkpoint in one batch.
    fn remove(&self, dropped: &[GarbageRow], checkpoint: &GcCheckpoint) -> Result<(), TablesError> {
        let bytes: usize = dropped.iter().map(|row| row.table_key.len() + 16).sum();
        let mut batch = self.shared.tables.batch(bytes + 64);
        for row in dropped {
            if row.is_apart {
                batch.delete_apart(&row.table_key);
            } else {
                batch.delete(&row.table_key);
            }
        }
        batch.put(keys::GC_PROGRESS, &checkpoint.encode());
        self.shared.tables.write(batch)
    }
}

/// Returns whether a version belongs to this revision.
fn is_in_revision(table_key: &[u8], revision: i64) -> bool {
    keys::split(table_key).is_some_and(|(_, at)| at == revision)
}

#[cfg(test)]
mod tests;
