//! Finds garbage with the change index: each change up to the compacted revision hides the version that it replaced.

use std::ops::ControlFlow;

use super::{Garbage, GarbageRow, GcLimits, keeps_tombstone};
use crate::machine::change_index::{self, ChangePosition, IndexedChange};
use crate::machine::keys;
use crate::tables::{Tables, TablesError};

/// A scan of the change index, which also removes the rows that it has read.
pub(super) struct IndexScan {
    /// The next change.
    pub(super) from: ChangePosition,
    /// The target of the previous cycle. If the index does not cover all changes since then, this is `None`, and the
    /// scan removes no versions (C10).
    pub(super) collected: Option<i64>,
}

impl IndexScan {
    /// Reads the next changes up to the revision `target`.
    pub(super) fn step(&mut self, tables: &impl Tables, target: i64, limits: GcLimits) -> Result<Garbage, TablesError> {
        let (mut garbage, mut bytes) = (Garbage::default(), 0);
        change_index::scan(tables, self.from, &mut |change| {
            let revision = change.position.revision;
            if revision > target {
                return ControlFlow::Break(());
            }
            if garbage.seen >= limits.rows || bytes >= limits.bytes {
                (self.from, garbage.has_more) = (change.position, true);
                return ControlFlow::Break(());
            }
            garbage.seen += 1;
            bytes += change.key.len() as u64;
            self.add_versions(change, target, &mut garbage.versions);
            // The changes of `target` stay, for watches and for its tombstones.
            if change.ends_row && revision < target {
                garbage.index_rows.push(change.position.table_key());
            }
            ControlFlow::Continue(())
        })?;
        // The deletions are atomic, and RocksDB inserts them faster in key order.
        garbage.versions.sort_unstable_by(|a, b| a.table_key.cmp(&b.table_key));
        Ok(garbage)
    }

    fn add_versions(&self, change: IndexedChange<'_>, target: i64, versions: &mut Vec<GarbageRow>) {
        let Some(collected) = self.collected else { return };
        let mut add = |revision, may_be_large| {
            let mut table_key = Vec::with_capacity(change.key.len() + 16);
            keys::version_key(&mut table_key, change.key, revision);
            versions.push(GarbageRow {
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
