//! Writes a batch, and decides where each of its large values is stored.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{MutexGuard, PoisonError};

use bytes::Bytes;
use rocksdb::WriteBatch;

use super::RocksTables;
use super::references::{ValueReference, back_ref_key};
use super::spill::SpilledRows;
use super::value_rows::{RowReference, value_row_key};
use crate::tables::{TableBatch, Tables as _, TablesError, ValueSource};
use crate::values::mutant::{ValueLogMutant, mutated};

/// Deletions are worth a flush if they amount to the tables' rows or bytes divided by this.
const FLUSH_DELETIONS_DIVISOR: u64 = 32;

/// A batch of writes for [`RocksTables`].
pub struct RocksBatch {
    pub(super) spilled: Option<SpilledRows>,
    pub(super) rows: WriteBatch,
    /// Rows with values that may be in the value log: key, head, value.
    large: Vec<(Vec<u8>, Vec<u8>, Bytes, ValueSource)>,
    /// The keys of removed rows that may be references.
    removed: Vec<Vec<u8>>,
    deletions: u64,
    allows_value_rows: bool,
    /// Whether `rows` has a value row.
    has_value_rows: bool,
}

impl RocksBatch {
    pub(super) fn new(bytes: usize, allows_value_rows: bool) -> RocksBatch {
        RocksBatch {
            spilled: None,
            rows: WriteBatch::with_capacity_bytes(bytes),
            large: Vec::new(),
            removed: Vec::new(),
            deletions: 0,
            allows_value_rows,
            has_value_rows: false,
        }
    }
}

impl TableBatch for RocksBatch {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        match RowReference::replacing(key, value).filter(|_| self.allows_value_rows) {
            Some(reference) => {
                self.has_value_rows = true;
                self.rows.put(key, reference.encode());
                self.rows.put(value_row_key(key), value);
            }
            None => self.rows.put(key, value),
        }
    }

    fn put_large(&mut self, key: &[u8], head: &[u8], value: &Bytes, source: ValueSource) {
        self.large.push((key.to_vec(), head.to_vec(), value.clone(), source));
    }

    fn delete(&mut self, key: &[u8]) {
        self.rows.delete(key);
        self.deletions += 1;
    }

    fn delete_apart(&mut self, key: &[u8]) {
        self.delete(key);
        self.removed.push(key.to_vec());
    }
}

/// The deletions since the last flush.
#[derive(Default)]
pub(super) struct UnflushedDeletions {
    rows: AtomicU64,
    /// The size of the deleted large values that are stored in RocksDB.
    bytes: AtomicU64,
    /// See [`RocksTables::defer_compactions`].
    pub(super) defers_compactions: AtomicBool,
}

impl UnflushedDeletions {
    pub(super) fn reset(&self) {
        self.rows.store(0, Ordering::Relaxed);
        self.bytes.store(0, Ordering::Relaxed);
    }
}

impl RocksTables {
    /// Returns whether a flush would let RocksDB release a noticeable share of its space. A file of deletions starts a
    /// compaction however small it is, so a few deletions are better flushed with later writes.
    #[must_use]
    pub fn has_many_unflushed_deletions(&self) -> bool {
        let scaled = |counter: &AtomicU64| counter.load(Ordering::Relaxed) * FLUSH_DELETIONS_DIVISOR;
        scaled(&self.deletions.rows) > self.rows() || scaled(&self.deletions.bytes) > self.size()
    }

    /// Sets whether more deletions follow. Until then, a file of deletions starts no compaction, because each would
    /// rewrite the same rows. Compactions of full levels still run, provided that one thread calls this regularly.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if RocksDB cannot store its options.
    pub fn defer_compactions(&self, more_follow: bool) -> Result<(), TablesError> {
        let defers = more_follow && self.property("rocksdb.estimate-pending-compaction-bytes") == 0;
        let defers = defers || !self.rewrite_limits.may_compact.load(Ordering::Relaxed);
        if self.deletions.defers_compactions.swap(defers, Ordering::Relaxed) == defers {
            return Ok(());
        }
        self.db
            .set_options(&[("disable_auto_compactions", &defers.to_string())])
            .map_err(|error| self.rocks_error("set up", &error))
    }

    /// Takes the lock for reading a version and then replacing or deleting it, so that a deleted version is never
    /// written again. The applier only adds versions, and does not need the lock.
    pub(super) fn lock_rewrites(&self) -> MutexGuard<'_, ()> {
        self.rewriting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the stored row of a version that the caller then replaces or deletes.
    pub(super) fn read_for_rewrite(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError> {
        self.links
            .recent
            .remove(key)
            .map_or_else(|| self.get_raw(key), |row| Ok(Some(row)))
    }

    pub(super) fn write_batch(&self, mut batch: RocksBatch) -> Result<(), TablesError> {
        let _rewriting = (!batch.removed.is_empty()).then(|| self.lock_rewrites());
        self.add_large_values(&mut batch);
        self.delete_large_values(&mut batch)?;
        self.deletions.rows.fetch_add(batch.deletions, Ordering::Relaxed);
        if batch.has_value_rows {
            self.mark_value_rows()?;
        }
        match batch.spilled {
            Some(spilled) => self.write_spilled(spilled, &batch.rows)?,
            None if batch.has_value_rows && !mutated(ValueLogMutant::ValueRowBuffered) => {
                self.write_unbuffered(batch.rows)?
            }
            None if batch.deletions > 0 => self.write_unbuffered(batch.rows)?,
            None => self.write_rows(batch.rows)?,
        }
        Ok(())
    }

    /// Adds references for the values that are in the value log, and rows for the others.
    fn add_large_values(&self, batch: &mut RocksBatch) {
        for (key, head, value, source) in std::mem::take(&mut batch.large) {
            let Some(place) = self.links.acquire(&self.dir, source, value.len()) else {
                batch.put(&key, &[&head[..], &value].concat());
                continue;
            };
            let mut encoded = Vec::with_capacity(size_of_val(&place));
            place.encode(&mut encoded);
            batch.rows.put(back_ref_key(place.file, &key), encoded);
            let row = ValueReference::new(&head, &value, place).encode();
            self.links.recent.insert(&key, &row);
            batch.rows.put(key, row);
        }
    }

    /// Deletes what the removed versions refer to.
    fn delete_large_values(&self, batch: &mut RocksBatch) -> Result<(), TablesError> {
        let (mut released, mut back_refs) = (Vec::new(), Vec::new());
        for key in &batch.removed {
            let row = self.read_for_rewrite(key)?.unwrap_or_default();
            let mut bytes = row.len() as u64;
            if let Some(reference) = ValueReference::decode(key, &row) {
                back_refs.push((reference.place.file, key));
                released.push(reference.place);
            } else if let Some(reference) = RowReference::decode(key, &row) {
                batch.rows.delete(value_row_key(key));
                bytes = reference.length.into();
            }
            self.deletions.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        // RocksDB inserts rows faster in key order.
        back_refs.sort_by_key(|(file, _)| *file);
        for (file, key) in back_refs {
            batch.rows.delete(back_ref_key(file, key));
        }
        self.links.release(&released);
        Ok(())
    }
}
