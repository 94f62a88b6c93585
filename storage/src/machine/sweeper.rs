//! Garbage collection: removes compacted versions from the tables.
//!
//! A collection cycle reads all versions once, in short steps, each of which ends with a small batch of deletions.
//! Writes and reads never wait for it. It removes only versions dropped by a compaction that is already visible to
//! readers, so reads stay correct: [`Reader`](super::Reader) retries a read that a compaction overtook.
//!
//! A key's tombstone is removed last, because an older version would otherwise become visible again. A tombstone in the
//! compacted revision itself stays until the next cycle, because a watch may begin there. A cycle does not begin until
//! the watches have received the events that need its versions, because events may contain the previous value of a key.
//!
//! The progress of a cycle is stored together with the deletions. After a crash, the cycle resumes from there, and may
//! read some rows again.
//!
//! A step reads at most 2000 rows or 1 MiB, and the calling thread then sleeps twice as long as it has worked.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::keys;
use super::leftovers::{Fate, Leftovers};
use super::progress::Shared;
use super::surveyor::Surveyor;
use super::watch::mutant::{StorageMutant, mutated};
use crate::tables::{Caching, Step, TableBatch, Tables, TablesError};

/// Removes compacted versions from the tables. Each call of [`step`](GarbageCollector::step) does a bounded amount of
/// work.
pub struct Sweeper<T: Tables> {
    shared: Arc<Shared<T>>,
    /// The compacted revision up to which all old versions are removed.
    done: i64,
    sweep: Option<Sweep>,
    bared: i64,
    /// A mutant for tests: tombstones are removed immediately.
    #[cfg(test)]
    hasty: bool,
}

/// A running garbage collection cycle.
struct Sweep {
    /// The compacted revision that the cycle collects up to.
    target: i64,
    /// The table key of the next row.
    from: Vec<u8>,
    /// The prefix of the current key's versions, where the cycle resumes after a crash.
    group: Vec<u8>,
    leftovers: Leftovers,
    /// A deletion that is removed after all versions that it hides.
    tombstone: Option<Dropped>,
}

/// A row to remove.
struct Dropped {
    table_key: Vec<u8>,
    /// Whether the row's value is stored separately.
    is_apart: bool,
}

/// The limits of one garbage collection step.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Stride {
    /// Maximum number of rows.
    pub rows: u64,
    /// The number of bytes read after which the step ends.
    pub bytes: u64,
}

impl Default for Stride {
    fn default() -> Stride {
        Stride {
            rows: 2000,
            bytes: 1 << 20,
        }
    }
}

/// The result of one garbage collection step.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Swept {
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
struct Mark {
    done: i64,
    /// The target of the running cycle, and the group of its current key.
    sweep: Option<(i64, Vec<u8>)>,
    /// The compacted revision whose own deletions may be missing.
    bared: i64,
}

impl Mark {
    fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![FORMAT]).expect("writing to a vector does not fail")
    }

    /// Decodes a checkpoint. Returns `None` if it is unreadable.
    fn decode(bytes: &[u8], compacted: i64) -> Option<Mark> {
        match bytes {
            [FORMAT, rest @ ..] => postcard::from_bytes(rest).ok(),
            [FORMAT_1, rest @ ..] => {
                let (done, sweep) = postcard::from_bytes(rest).ok()?;
                Some(Mark {
                    done,
                    sweep,
                    bared: compacted,
                })
            }
            _ => None,
        }
    }
}

impl Sweep {
    fn new(target: i64, group: Vec<u8>) -> Sweep {
        Sweep {
            target,
            from: group.clone(),
            group,
            leftovers: Leftovers::new(target),
            tombstone: None,
        }
    }
}

impl<T: Tables> Sweeper<T> {
    pub(super) fn open(shared: Arc<Shared<T>>) -> Result<Sweeper<T>, TablesError> {
        let compacted = shared.progress().compacted;
        let mark = shared.tables.get(keys::SWEPT)?;
        let mark = mark.and_then(|bytes| Mark::decode(&bytes, compacted)).filter(|mark| {
            let target = mark.sweep.as_ref().map_or(mark.done, |(target, _)| *target);
            mark.done <= target && target <= compacted
        });
        // A state without a checkpoint may have come from a peer, which may or may not have collected its garbage.
        let mark = mark.unwrap_or(Mark {
            done: -1,
            sweep: None,
            bared: compacted,
        });
        shared.note_swept(mark.done);
        shared.note_bared(mark.bared);
        let sweeper = Sweeper {
            shared,
            done: mark.done,
            bared: mark.bared,
            sweep: mark.sweep.clone().map(|(target, group)| Sweep::new(target, group)),
            #[cfg(test)]
            hasty: false,
        };
        sweeper.remove(&[], &mark)?;
        Ok(sweeper)
    }

    /// Runs one step; `None` if there is nothing to remove.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn step(&mut self, stride: Stride) -> Result<Option<Swept>, TablesError> {
        let compacted = self.shared.progress().compacted;
        if self.sweep.is_none() {
            let heard = compacted <= self.shared.feed.heard() || mutated(StorageMutant::SweepHasty);
            if compacted <= self.done || !heard {
                return Ok(None);
            }
            self.sweep = Some(Sweep::new(compacted, keys::BEGIN.to_vec()));
        }
        let (seen, dropped, ended) = self.look(stride)?;
        let sweep = self.sweep.as_ref().expect("a cycle was started above");
        let target = sweep.target;
        let mark = if ended {
            Mark {
                done: target,
                sweep: None,
                bared: self.bared,
            }
        } else {
            Mark {
                done: self.done,
                sweep: Some((target, sweep.group.clone())),
                bared: self.bared,
            }
        };
        if ended || !dropped.is_empty() {
            self.remove(&dropped, &mark)?;
        }
        if ended {
            self.done = target;
            self.sweep = None;
            self.shared.note_swept(target);
        }
        Ok(Some(Swept {
            seen,
            removed: dropped.len() as u64,
            finished: ended.then_some(target),
        }))
    }

    /// Returns the key counter, which can run on any thread. There must be only one.
    #[must_use]
    pub fn surveyor(&self) -> Surveyor<T> {
        Surveyor::new(Arc::clone(&self.shared))
    }

    /// Releases some space of removed large values; see [`Tables::collect`].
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

    /// Reads the next rows; returns their number, the rows to remove in order, and whether they were the last.
    fn look(&mut self, stride: Stride) -> Result<(u64, Vec<Dropped>, bool), TablesError> {
        let sweep = self.sweep.as_mut().expect("a cycle is running");
        let (mut seen, mut bytes, mut ended) = (0, 0, true);
        let mut dropped = Vec::new();
        let from = sweep.from.clone();
        self.shared
            .tables
            .skim(&from, Some(keys::END), Caching::Once, &mut |table_key, row| {
                let value = row.head();
                let this = || Dropped {
                    table_key: table_key.to_vec(),
                    is_apart: row.is_apart(),
                };
                if seen >= stride.rows || bytes >= stride.bytes {
                    sweep.from = table_key.to_vec();
                    ended = false;
                    return Step::Stop;
                }
                seen += 1;
                bytes += (table_key.len() + value.len()) as u64;
                if let Some((group, _)) = keys::split(table_key)
                    && group != sweep.group
                {
                    dropped.extend(sweep.tombstone.take());
                    sweep.group = group.to_vec();
                }
                match sweep.leftovers.fate(table_key, value) {
                    Fate::Kept => {}
                    Fate::Hidden => dropped.push(this()),
                    Fate::Tombstone if is_of(table_key, sweep.target) && !mutated(StorageMutant::DeletionsSwept) => {}
                    Fate::Tombstone => sweep.tombstone = Some(this()),
                }
                #[cfg(test)]
                if self.hasty {
                    dropped.extend(sweep.tombstone.take());
                }
                Step::Next
            })?;
        if ended {
            dropped.extend(sweep.tombstone.take());
        }
        Ok((seen, dropped, ended))
    }

    /// Deletes the rows and stores the checkpoint in one batch.
    fn remove(&self, dropped: &[Dropped], mark: &Mark) -> Result<(), TablesError> {
        let bytes: usize = dropped.iter().map(|row| row.table_key.len() + 16).sum();
        let mut batch = self.shared.tables.batch(bytes + 64);
        for row in dropped {
            if row.is_apart {
                batch.delete_apart(&row.table_key);
            } else {
                batch.delete(&row.table_key);
            }
        }
        batch.put(keys::SWEPT, &mark.encode());
        self.shared.tables.write(batch)
    }
}

/// Returns whether a version belongs to this revision.
fn is_of(table_key: &[u8], revision: i64) -> bool {
    keys::split(table_key).is_some_and(|(_, at)| at == revision)
}

#[cfg(test)]
mod tests;
