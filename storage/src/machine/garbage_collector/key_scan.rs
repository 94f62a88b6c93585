//! Finds garbage by reading all versions, for revisions that the change index does not cover.

use super::{Garbage, GarbageRow, GcLimits, keeps_tombstone};
use crate::machine::compaction_filter::{CompactionFilter, RowStatus};
use crate::machine::keys;
use crate::tables::{CachePolicy, LARGE_VALUE_BYTES, ScanStep, Tables, TablesError};

/// A scan of all versions.
pub(super) struct KeyScan {
    /// The table key of the next row.
    from: Vec<u8>,
    /// The prefix that the table keys of the current key's versions share. After a crash, the scan resumes here.
    pub(super) group: Vec<u8>,
    filter: CompactionFilter,
    /// The current key's tombstone, which is removed only after all older versions of the key.
    pub(super) tombstone: Option<GarbageRow>,
}

impl KeyScan {
    pub(super) fn new(target: i64, group: Vec<u8>) -> KeyScan {
        KeyScan {
            from: group.clone(),
            group,
            filter: CompactionFilter::new(target),
            tombstone: None,
        }
    }

    /// Reads the next rows.
    pub(super) fn step(&mut self, tables: &impl Tables, target: i64, limits: GcLimits) -> Result<Garbage, TablesError> {
        let (mut garbage, mut bytes) = (Garbage::default(), 0);
        let from = self.from.clone();
        tables.skim(&from, Some(keys::END), CachePolicy::Once, &mut |table_key, row| {
            if garbage.seen >= limits.rows || bytes >= limits.bytes {
                (self.from, garbage.has_more) = (table_key.to_vec(), true);
                return ScanStep::Stop;
            }
            garbage.seen += 1;
            bytes += (table_key.len() + row.head().len()) as u64;
            let Some((group, revision)) = keys::split(table_key) else {
                return ScanStep::Next;
            };
            if group != self.group {
                garbage.versions.extend(self.tombstone.take());
                self.group = group.to_vec();
            }
            let this = || GarbageRow {
                table_key: table_key.to_vec(),
                may_be_large: row.is_apart() || row.head().len() >= LARGE_VALUE_BYTES,
            };
            match self.filter.classify(table_key, row.head()) {
                RowStatus::Hidden => garbage.versions.push(this()),
                RowStatus::Tombstone if !keeps_tombstone(revision, target) => self.tombstone = Some(this()),
                RowStatus::Tombstone | RowStatus::Kept => {}
            }
            ScanStep::Next
        })?;
        if !garbage.has_more {
            garbage.versions.extend(self.tombstone.take());
        }
        Ok(garbage)
    }
}
