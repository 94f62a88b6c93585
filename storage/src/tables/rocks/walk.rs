//! Iterates over rows in key order, merging RocksDB's rows with those in the write buffer.
//!
//! Writing the buffer to RocksDB first would be simpler. But a client's read may run on a thread that must never block,
//! and RocksDB stalls writes while its disk is too slow.

use std::sync::atomic::Ordering;

use rocksdb::ReadOptions;

use super::RocksTables;
use super::resolver::RowVisitor;
use super::value_rows::{RowReference, VALUE_ROWS};
use crate::cursor::mutant::{CursorMutant, mutated};
use crate::cursor::{Cursor, CursorRow};
use crate::machine::keys;
use crate::tables::write_buffer::BufferedRow;
use crate::tables::{CachePolicy, ScanStep, TablesError};

/// A step of the cursor on the value rows gives up after this many deleted entries, because it reads their values.
const MAX_SKIPPED_VALUE_ROWS: u64 = 4;

fn options(caching: CachePolicy) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options.fill_cache(caching == CachePolicy::Again);
    options
}

impl RocksTables {
    /// Returns the read options for the rows before `to`, without the value rows.
    pub(super) fn row_options(&self, to: Option<&[u8]>, caching: CachePolicy) -> ReadOptions {
        let mut options = options(caching);
        if let Some(to) = to
            .into_iter()
            .chain(self.allows_value_rows().then_some(VALUE_ROWS))
            .min()
        {
            options.set_iterate_upper_bound(to);
        }
        options
    }

    /// Returns the read options for the value rows, if the rows in `from..to` may refer to one.
    pub(super) fn value_row_options(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        caching: CachePolicy,
    ) -> Option<ReadOptions> {
        let has_versions = from < keys::END && to.is_none_or(|to| to > keys::BEGIN);
        (has_versions && self.has_value_rows()).then(|| {
            let mut options = options(caching);
            options.set_max_skippable_internal_keys(MAX_SKIPPED_VALUE_ROWS);
            options
        })
    }

    /// Returns a cursor on the current rows in `from..to`, and the buffered rows in that range.
    fn current_rows(&self, from: &[u8], to: Option<&[u8]>, caching: CachePolicy) -> (Cursor<'_>, Vec<BufferedRow>) {
        loop {
            let (unwritten, generation) = self.buffer.between(from, to);
            let cursor = Cursor::open(&self.db, self.row_options(to, caching));
            // Retry if the buffer was written to RocksDB in the meantime, because the cursor may then see newer rows
            // than those copied from the buffer.
            if self.buffer.generation() == generation {
                return (cursor, unwritten);
            }
        }
    }

    /// Visits the current rows in the range `from..to`, as `visit` directs, without resolving references.
    pub(super) fn walk_current(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        caching: CachePolicy,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        let (cursor, unwritten) = self.current_rows(from, to, caching);
        self.walk(cursor, &unwritten, from, visit)
    }

    /// Like [`RocksTables::walk_current`], but `visit` can have references resolved.
    pub(super) fn skim_current(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        caching: CachePolicy,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), TablesError> {
        if to.is_some_and(|to| from >= to) {
            return Ok(());
        }
        let mut resolver = self.resolver();
        let ((cursor, unwritten), mut values) = loop {
            let sequence = self.db.latest_sequence_number();
            let rows = self.current_rows(from, to, caching);
            let values = self
                .value_row_options(from, to, caching)
                .map(|options| Cursor::open(&self.db, options));
            // C11: both cursors must see the same state. A snapshot would take RocksDB's lock.
            if values.is_none() || self.db.latest_sequence_number() == sequence {
                break (rows, values);
            }
        };
        self.walk(cursor, &unwritten, from, &mut |key, row| {
            if RowReference::replacing(key, row).is_some() {
                self.migration.request();
            }
            resolver.visit_row(key, row, values.as_mut(), |row| visit(key, row))
        })
    }

    /// Visits the cursor's rows from `from` on, merged with the buffered rows `unwritten`, which replace rows with the
    /// same key.
    pub(super) fn walk(
        &self,
        mut cursor: Cursor<'_>,
        mut unwritten: &[BufferedRow],
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        let mut written = self.check_move(cursor.seek(from), unwritten)?;
        loop {
            if self.interrupted.load(Ordering::Relaxed) {
                return Err(TablesError::Closing);
            }
            let waiting = unwritten.first();
            let is_replaced = written.zip(waiting).is_some_and(|((old, _), (new, _))| old == &new[..]);
            let (key, value, is_written) = match (written, waiting) {
                (None, None) => return Ok(()),
                (Some((key, value)), None) => (key, value, true),
                (Some((key, value)), Some((newer, _))) if key < &newer[..] => (key, value, true),
                (_, Some((key, value))) => (&key[..], &value[..], false),
            };
            match visit(key, value) {
                ScanStep::Next => {
                    if is_written || is_replaced {
                        written = self.check_move(cursor.advance(), unwritten)?;
                    }
                    if !is_written {
                        unwritten = &unwritten[1..];
                    }
                }
                ScanStep::Seek(target) => {
                    assert!(
                        target.as_slice() > key,
                        "a scan goes forward: to {target:?} from {key:?}"
                    );
                    let before = unwritten.partition_point(|(key, _)| key[..] < target[..]);
                    unwritten = &unwritten[before..];
                    written = self.check_move(cursor.seek(&target), unwritten)?;
                }
                ScanStep::Stop => return Ok(()),
            }
        }
    }

    /// C12: a failed move of the cursor ends the scan, even if buffered rows remain.
    fn check_move<'c>(
        &self,
        moved: Result<CursorRow<'c>, rocksdb::Error>,
        unwritten: &[BufferedRow],
    ) -> Result<CursorRow<'c>, TablesError> {
        match moved {
            Err(_) if !unwritten.is_empty() && mutated(CursorMutant::ReadErrorIgnored) => Ok(None),
            moved => moved.map_err(|error| self.rocks_error("read", &error)),
        }
    }
}
