//! Finds garbage with the change index: each change up to the compacted revision hides the version that it replaced.
//!
//! The index is in revision order, but RocksDB deletes neighbouring rows several times faster than scattered ones. So the
//! scan collects the garbage of several steps, sorts it, and removes it over the following steps.

use std::ops::ControlFlow;

use super::{Garbage, GarbageRow, GcLimits, keeps_tombstone};
use crate::machine::change_index::{self, ChangePosition, IndexedChange};
use crate::machine::keys;
use crate::tables::{Tables, TablesError};

/// The memory of the collected garbage at which its removal begins.
const MAX_COLLECTED_BYTES: usize = if cfg!(test) { 512 } else { 8 << 20 };
/// The approximate memory of a collected row in addition to its key.
const ROW_OVERHEAD_BYTES: usize = 64;

/// A scan of the change index, which also removes the rows that it has read.
pub(super) struct IndexScan {
    /// The next change, or `None` after the last one.
    from: Option<ChangePosition>,
    /// The target of the previous cycle. If the index does not cover all changes since then, this is `None`, and the
    /// scan removes no versions (C10).
    pub(super) collected: Option<i64>,
    /// The versions to remove.
    versions: Vec<GarbageRow>,
    /// The rows of the index that lead to `versions`, and are therefore removed after them.
    index_rows: Vec<ChangePosition>,
    /// The memory of all that was read since both lists were empty.
    pub(super) bytes: usize,
}

impl IndexScan {
    pub(super) fn new(from: ChangePosition, collected: Option<i64>) -> IndexScan {
        IndexScan {
            from: Some(from),
            collected,
            versions: Vec::new(),
            index_rows: Vec::new(),
            bytes: 0,
        }
    }

    /// Reads the next changes up to the revision `target`, or returns the next rows to remove, or both.
    pub(super) fn step(&mut self, tables: &impl Tables, target: i64, limits: GcLimits) -> Result<Garbage, TablesError> {
        let mut garbage = Garbage {
            has_more: true,
            ..Garbage::default()
        };
        if let Some(from) = self.next_read() {
            garbage.seen = self.read(tables, from, target, limits)?;
            if self.next_read().is_some() {
                return Ok(garbage);
            }
            self.versions.sort_unstable_by(|a, b| a.table_key.cmp(&b.table_key));
        }
        let (rows, mut bytes) = (usize::try_from(limits.rows).unwrap_or(usize::MAX), 0);
        // A key's older versions sort last, so taking from the end removes its tombstone after them.
        let taken = self.versions.iter().rev().take(rows).take_while(|row| {
            let fits = bytes < limits.bytes;
            bytes += row.table_key.len() as u64;
            fits
        });
        garbage.versions = self.versions.split_off(self.versions.len() - taken.count());
        if self.versions.is_empty() {
            let positions = self.index_rows.drain(..rows.min(self.index_rows.len()));
            garbage.index_rows = positions.map(|position| position.table_key()).collect();
            if self.index_rows.is_empty() {
                (self.bytes, garbage.has_more) = (0, self.from.is_some());
            }
        }
        Ok(garbage)
    }

    /// Returns the next change to read, unless the collected garbage must be removed first.
    fn next_read(&self) -> Option<ChangePosition> {
        self.from.filter(|_| self.bytes < MAX_COLLECTED_BYTES)
    }

    /// Collects the garbage of the next changes, and returns their number.
    fn read(
        &mut self,
        tables: &impl Tables,
        from: ChangePosition,
        target: i64,
        limits: GcLimits,
    ) -> Result<u64, TablesError> {
        let (mut seen, mut bytes, mut next) = (0, 0, None);
        change_index::scan(tables, from, &mut |change| {
            let revision = change.position.revision;
            if revision > target {
                return ControlFlow::Break(());
            }
            if seen >= limits.rows || bytes >= limits.bytes {
                next = Some(change.position);
                return ControlFlow::Break(());
            }
            seen += 1;
            bytes += change.key.len() as u64;
            self.add_versions(change, target);
            // The changes of `target` stay, for watches and for its tombstones.
            if change.ends_row && revision < target {
                self.index_rows.push(change.position);
                self.bytes += size_of::<ChangePosition>();
            }
            ControlFlow::Continue(())
        })?;
        self.from = next;
        Ok(seen)
    }

    fn add_versions(&mut self, change: IndexedChange<'_>, target: i64) {
        let Some(collected) = self.collected else { return };
        let mut add = |revision, may_be_large| {
            let mut table_key = Vec::with_capacity(change.key.len() + 16);
            keys::version_key(&mut table_key, change.key, revision);
            self.bytes += table_key.len() + ROW_OVERHEAD_BYTES;
            self.versions.push(GarbageRow {
                table_key,
                may_be_large,
            });
        };
        let revision = change.position.revision;
        if revision > collected && change.previous.revision > 0 {
            add(change.previous.revision, change.previous.may_be_large);
        }
        if revision >= collected && change.deleted && !keeps_tombstone(revision, target) {
            add(revision, false);
        }
    }
}
