//! Removal of compacted versions from the tables.
//!
//! A sweep reads all versions once, in short steps, each of which ends with a small batch of removals. Writes and reads never
//! wait for it. It removes only versions dropped by a compaction that readers can see, so reads stay correct
//! ([`Reader`](super::Reader) repeats overtaken ones).
//!
//! The deletion of a key is removed last: without it, an older version would be visible again. A deletion in the compacted
//! revision itself stays until the next sweep, because a watch may begin there. And no sweep begins before the watches have
//! received the events that need its versions, because events may contain the previous value of a key.
//!
//! The progress of a sweep is stored together with the removals. After a crash it continues from there, and may read some rows again.
//!
//! A step takes at most 2000 rows or 1 MiB, and the sweeper rests twice as long as it has worked.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::keys;
use super::leftovers::{Fate, Leftovers};
use super::progress::Shared;
use super::surveyor::Surveyor;
use super::watch::slip::{Slip, slips};
use crate::tables::{Caching, Step, TableBatch, Tables, TablesError};

/// Sweeps the tables. Each call of [`step`](Sweeper::step) is one stride.
pub struct Sweeper<T: Tables> {
    shared: Arc<Shared<T>>,
    /// The compacted revision up to which all old versions are removed.
    done: i64,
    sweep: Option<Sweep>,
    bared: i64,
    /// For tests, a mutant: deletions are removed at once.
    #[cfg(test)]
    hasty: bool,
}

/// A running sweep.
struct Sweep {
    /// The revision of its compaction.
    target: i64,
    /// The next row.
    from: Vec<u8>,
    /// The beginning of the present key's versions: a sweep after a crash continues there.
    group: Vec<u8>,
    leftovers: Leftovers,
    /// A deletion that is removed after all versions that it hides.
    tombstone: Option<Dropped>,
}

/// A row to remove.
struct Dropped {
    table_key: Vec<u8>,
    /// Whether its value is stored apart.
    is_apart: bool,
}

/// The limits of one step.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Stride {
    /// Maximum number of rows.
    pub rows: u64,
    /// Bytes of rows after which it ends.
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

/// The result of one stride.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Swept {
    /// Number of rows read.
    pub seen: u64,
    /// Number of removed versions.
    pub removed: u64,
    /// The revision of the finished compaction, if this was the sweep's last step.
    pub finished: Option<i64>,
}

/// The first byte of a mark. A mark of format 1 has no `bared`: it is from a build that removed all deletions.
const FORMAT: u8 = 2;
const FORMAT_1: u8 = 1;

/// The stored progress of a sweep.
#[derive(Serialize, Deserialize)]
struct Mark {
    done: i64,
    /// The target of the running sweep, and its present group.
    sweep: Option<(i64, Vec<u8>)>,
    /// Deletions in the revision of this compaction may be gone.
    bared: i64,
}

impl Mark {
    fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![FORMAT]).expect("writing to a vector does not fail")
    }

    /// The progress in a mark. An unreadable mark counts as none.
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
        // A state without a mark may have come from a peer, swept or not.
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
    /// [`TablesError`]: the node must stop.
    pub fn step(&mut self, stride: Stride) -> Result<Option<Swept>, TablesError> {
        let compacted = self.shared.progress().compacted;
        if self.sweep.is_none() {
            let heard = compacted <= self.shared.feed.heard() || slips(Slip::SweepHasty);
            if compacted <= self.done || !heard {
                return Ok(None);
            }
            self.sweep = Some(Sweep::new(compacted, keys::BEGIN.to_vec()));
        }
        let (seen, dropped, ended) = self.look(stride)?;
        let sweep = self.sweep.as_ref().expect("it was begun above");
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

    /// Counts the stored versions, from any thread; there must be only one surveyor.
    #[must_use]
    pub fn surveyor(&self) -> Surveyor<T> {
        Surveyor::new(Arc::clone(&self.shared))
    }

    /// Releases some space of removed large values; see [`Tables::collect`].
    ///
    /// # Errors
    /// [`TablesError`]: the node must stop.
    pub fn collect(&self) -> Result<bool, TablesError> {
        self.shared.tables.collect()
    }

    /// Makes removals durable, so that their space can be released.
    ///
    /// # Errors
    /// [`TablesError`]: the node must stop.
    pub fn flush(&self) -> Result<(), TablesError> {
        self.shared.tables.flush()
    }

    /// Reads the next rows; returns their number, the rows to remove in order, and whether they were the last.
    fn look(&mut self, stride: Stride) -> Result<(u64, Vec<Dropped>, bool), TablesError> {
        let sweep = self.sweep.as_mut().expect("a sweep was begun");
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
                    Fate::Tombstone if is_of(table_key, sweep.target) && !slips(Slip::DeletionsSwept) => {}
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

    /// Removals and mark in one batch.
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

/// Whether a version belongs to this revision.
fn is_of(table_key: &[u8], revision: i64) -> bool {
    keys::split(table_key).is_some_and(|(_, at)| at == revision)
}

#[cfg(test)]
mod tests;
