//! Deletes the keys of a range or a lease, in memory that does not depend on their number.
//!
//! Keys are deleted in pages. Once a batch has too many deletions, each page is *spilled*: its rows move from the
//! pending versions to the table batch, which the tables may keep on disk. The batch is still written atomically (C2).
//! Until then, [`SpilledDeletions`](super::spilled::SpilledDeletions) hides the keys from later commands. Spilling
//! changes neither the state nor any reply, so nodes need not agree on it.

#[cfg(test)]
mod tests;

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

use super::apply::StateMachine;
use super::command::DeleteRange;
use super::metadata_cache::KeyMetadata;
use super::record::VersionRecord;
use super::span::KeySpan;
use super::view::ValueRequirement;
use crate::tables::{Tables, TablesError};

/// The memory for the deletions of one batch. It is enough for about 30,000 keys.
const MAX_PENDING_BYTES: usize = 16 << 20;

/// A page has the memory of a batch divided by this.
const PAGES_PER_BATCH: usize = 4;

/// Estimates the memory of a deletion until it is written, with all copies of its key.
fn deletion_bytes(key: &[u8]) -> usize {
    400 + 4 * key.len()
}

/// The deletions of ranges and leases in the current batch.
pub(super) struct BulkDeletions<B> {
    /// Their size, including the spilled ones.
    bytes: usize,
    max_bytes: usize,
    /// The table batch, if rows were spilled. The box and the lock only keep the state machine `Unpin` and `Sync`.
    batch: Option<Box<Mutex<B>>>,
}

impl<B> BulkDeletions<B> {
    pub(super) fn new() -> BulkDeletions<B> {
        BulkDeletions {
            bytes: 0,
            max_bytes: MAX_PENDING_BYTES,
            batch: None,
        }
    }

    fn page_bytes(&self) -> usize {
        self.max_bytes / PAGES_PER_BATCH
    }

    /// Returns whether the batch should end, so that small deletions of later entries need not be spilled.
    pub(super) fn is_batch_due(&self) -> bool {
        self.bytes >= self.page_bytes()
    }

    fn take_batch(&mut self) -> Option<B> {
        Some(self.batch.take()?.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    /// Ends the batch, and returns its spilled rows if it has any.
    pub(super) fn end_batch(&mut self) -> Option<B> {
        self.bytes = 0;
        self.take_batch()
    }
}

impl<T: Tables> StateMachine<T> {
    /// Deletes the keys of a range in `revision`, and returns their number. `may_spill` must be `false` if the command
    /// could change any key twice, because a spilled row of the change index cannot be corrected.
    pub(super) fn delete_span(
        &mut self,
        delete: &DeleteRange,
        revision: i64,
        may_spill: bool,
    ) -> Result<usize, TablesError> {
        let (mut next, mut deleted, mut has_spilled) = (Some(delete.key.clone()), 0, false);
        while let Some(from) = next.take() {
            let (mut page, mut bytes) = (Vec::new(), 0);
            let span = KeySpan::new(&from, &delete.range_end);
            self.view(revision)
                .walk(span, revision, ValueRequirement::Unneeded, &mut |found| {
                    let key = Bytes::copy_from_slice(found.key);
                    if bytes >= self.deletions.page_bytes() {
                        next = Some(key);
                        return ControlFlow::Break(());
                    }
                    bytes += deletion_bytes(&key);
                    page.push((key, found.into()));
                    ControlFlow::Continue(())
                })?;
            deleted += page.len();
            has_spilled |= self.delete_page(&page, revision, may_spill)?;
        }
        if has_spilled {
            self.pending.spilled.add_range(delete.clone(), revision);
        }
        Ok(deleted)
    }

    /// Deletes the keys of a lease in `revision`, and returns their number.
    pub(super) fn delete_attached(&mut self, id: i64, revision: i64) -> Result<usize, TablesError> {
        let shared = Arc::clone(&self.shared);
        let mut finder = shared.tables.finder();
        let (mut next, mut deleted, mut has_spilled) = (Some(Bytes::new()), 0, false);
        while let Some(from) = next {
            let mut bytes = 0;
            let fits = |key: &[u8]| {
                let fits = bytes < self.deletions.page_bytes();
                bytes += deletion_bytes(key);
                fits
            };
            let keys;
            (keys, next) = self
                .leases
                .keys_from(id, from, &shared.tables, &self.pending.spilled, fits)?;
            let mut page = Vec::with_capacity(keys.len());
            for key in keys {
                let before = self.head(&key, &mut finder)?.unwrap_or_default();
                page.push((key, KeyMetadata { lease: id, ..before }));
            }
            deleted += page.len();
            has_spilled |= self.delete_page(&page, revision, true)?;
        }
        if has_spilled {
            self.pending.spilled.add_lease(id, revision);
        }
        Ok(deleted)
    }

    /// Deletes keys, given their current versions. Returns whether the page was spilled.
    fn delete_page(
        &mut self,
        page: &[(Bytes, KeyMetadata)],
        revision: i64,
        may_spill: bool,
    ) -> Result<bool, TablesError> {
        for (key, before) in page {
            self.record_change(key, revision, VersionRecord::Deleted, *before);
            self.deletions.bytes += deletion_bytes(key);
        }
        if self.deletions.bytes <= self.deletions.max_bytes || page.is_empty() || !may_spill || self.is_unindexed() {
            return Ok(false);
        }
        let mut batch = self.deletions.take_batch().unwrap_or_else(|| self.tables().batch(0));
        self.pending.index_into(&mut batch, &self.shared.changes);
        for (key, before) in page {
            if self.pending.spill_deletion(key, &mut batch) {
                self.leases.spill_detachment(before.lease, key, &mut batch);
                self.shared.read_cache.invalidate(key, revision);
            }
        }
        self.shared.key_counts.record(&mut self.changed);
        self.tables().spill(&mut batch)?;
        self.deletions.batch = Some(Box::new(Mutex::new(batch)));
        Ok(true)
    }
}
