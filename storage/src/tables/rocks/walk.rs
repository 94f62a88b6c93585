//! Iterates over rows in key order, merging RocksDB's rows with those in the write buffer.
//!
//! Writing the buffer to RocksDB first would be simpler. But a client's read may run on a thread that must never block,
//! and RocksDB stalls writes while its disk is too slow.

use std::sync::atomic::Ordering;

use rocksdb::{DBRawIterator, ReadOptions};

use super::RocksTables;
use crate::tables::write_buffer::BufferedRow;
use crate::tables::{CachePolicy, ScanStep, TablesError};

/// Returns the read options for rows before `to`.
pub(super) fn options(to: Option<&[u8]>) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    if let Some(to) = to {
        options.set_iterate_upper_bound(to);
    }
    options
}

impl RocksTables {
    /// Visits the current rows in the range `from..to`, as `visit` directs, without resolving references.
    pub(super) fn walk_current(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        caching: CachePolicy,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        if to.is_some_and(|to| from >= to) {
            return Ok(());
        }
        loop {
            let (unwritten, moves) = self.buffer.between(from, to);
            let mut options = options(to);
            options.fill_cache(caching == CachePolicy::Again);
            let cursor = self.db.raw_iterator_opt(options);
            // Retry if the buffer was written to RocksDB in the meantime, because the cursor may then see newer rows
            // than those copied from the buffer.
            if self.buffer.generation() == moves {
                return self.walk(cursor, &unwritten, from, visit);
            }
        }
    }

    /// Visits the cursor's rows from `from` on, merged with the buffered rows `unwritten`, which replace rows with the
    /// same key.
    pub(super) fn walk(
        &self,
        mut cursor: DBRawIterator<'_>,
        mut unwritten: &[BufferedRow],
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        cursor.seek(from);
        loop {
            if self.interrupted.load(Ordering::Relaxed) {
                return Err(TablesError::Closing);
            }
            let (written, waiting) = (cursor.item(), unwritten.first());
            let is_replaced = written.zip(waiting).is_some_and(|((old, _), (new, _))| old == &new[..]);
            let (key, value, is_written) = match (written, waiting) {
                (None, None) => break,
                (Some((key, value)), None) => (key, value, true),
                (Some((key, value)), Some((newer, _))) if key < &newer[..] => (key, value, true),
                (_, Some((key, value))) => (&key[..], &value[..], false),
            };
            match visit(key, value) {
                ScanStep::Next => {
                    if is_written || is_replaced {
                        cursor.next();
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
                    cursor.seek(target);
                }
                ScanStep::Stop => return Ok(()),
            }
        }
        cursor.status().map_err(|error| self.rocks_error("read", &error))
    }
}
