//! Moves the large values that are stored in the rows of their versions to [value rows](super::value_rows).
//!
//! Both layouts are valid in any mix, and each step is one atomic batch. The migration can therefore stop at any
//! point, and stores no progress: it starts when a scan meets such a value, as that of the key counter does after each
//! start.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use tracing::info;

use super::RocksTables;
use super::value_rows::RowReference;
use crate::machine::keys;
use crate::tables::{CachePolicy, ScanStep, TableBatch as _, Tables as _, TablesError};

/// The size of the rows that one step reads.
const STEP_BYTES: usize = if cfg!(test) { 32 << 10 } else { 1 << 20 };

/// Without spare space, the old copies of moved values are compacted away when they amount to the tables' size divided
/// by this.
const COMPACTION_DIVISOR: u64 = 16;

/// The state of the migration.
#[derive(Default)]
pub(super) struct LayoutMigration {
    is_requested: AtomicBool,
    pass: Mutex<Option<MigrationPass>>,
}

/// A pass over all versions.
struct MigrationPass {
    /// The table key at which the next step starts.
    next: Vec<u8>,
    /// The table key from which the old copies of moved values still exist, and their size.
    uncompacted_from: Vec<u8>,
    uncompacted_bytes: u64,
    /// The number of moved values.
    moved: u64,
}

impl LayoutMigration {
    /// Records that the row of some version contains a large value.
    pub(super) fn request(&self) {
        self.is_requested.store(true, Ordering::Relaxed);
    }

    fn begin(&self) -> Option<MigrationPass> {
        self.is_requested.swap(false, Ordering::Relaxed).then(|| MigrationPass {
            next: keys::BEGIN.to_vec(),
            uncompacted_from: keys::BEGIN.to_vec(),
            uncompacted_bytes: 0,
            moved: 0,
        })
    }
}

impl RocksTables {
    /// Runs one step of the migration to value rows. Returns whether there was anything to do. The migration
    /// temporarily needs additional disk space.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if a row cannot be read or written.
    pub fn migrate_layout(&self) -> Result<bool, TablesError> {
        self.migrate_layout_within(0)
    }

    /// Like [`RocksTables::migrate_layout`], but keeps the old copies of moved values until the end, unless the tables
    /// exceed `max_bytes`. Each removal of them rewrites most blob files, because one small SST file refers to all.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if a row cannot be read or written.
    pub fn migrate_layout_within(&self, max_bytes: u64) -> Result<bool, TablesError> {
        if !self.allows_value_rows() {
            return Ok(false);
        }
        let mut running = self.migration.pass.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(mut pass) = running.take().or_else(|| self.migration.begin()) else {
            return Ok(false);
        };
        self.move_next_values(&mut pass)?;
        let is_complete = pass.next == keys::END;
        let size = self.size();
        if !is_complete && size > max_bytes && pass.uncompacted_bytes > size / COMPACTION_DIVISOR {
            self.compact_range(Some(&pass.uncompacted_from), Some(&pass.next))?;
            pass.uncompacted_bytes = 0;
        }
        if pass.uncompacted_bytes == 0 {
            pass.uncompacted_from.clone_from(&pass.next);
        }
        if is_complete && pass.moved > 0 {
            // This includes the copies that an interrupted pass has left.
            self.compact_range(Some(keys::BEGIN), Some(keys::END))?;
            info!(
                values = pass.moved,
                "migration of large values to the new layout complete"
            );
        }
        *running = (!is_complete).then_some(pass);
        Ok(true)
    }

    fn move_next_values(&self, pass: &mut MigrationPass) -> Result<(), TablesError> {
        let _rewriting = self.lock_rewrites();
        let from = std::mem::replace(&mut pass.next, keys::END.to_vec());
        let (mut batch, mut bytes) = (self.batch(0), 0);
        self.walk_current(&from, Some(keys::END), CachePolicy::Once, &mut |key, row| {
            if bytes >= STEP_BYTES {
                pass.next = key.to_vec();
                return ScanStep::Stop;
            }
            bytes += key.len() + row.len();
            if RowReference::replacing(key, row).is_some() {
                batch.put(key, row);
                pass.uncompacted_bytes += row.len() as u64;
                pass.moved += 1;
            }
            ScanStep::Next
        })?;
        self.write_batch(batch)
    }
}
