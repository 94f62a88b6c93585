//! A write buffer for rows that are not in RocksDB yet.
//!
//! For a small row, RocksDB spends most of its time finding the row's position among some hundred thousand others. When
//! rows arrive in key order, each search can start where the last one ended. Rows are therefore collected here, and
//! written together in order. A row that changes with every batch is also written only once.
//!
//! The buffer is invisible to readers: point reads check it first, and scans merge its rows with RocksDB's. Rows are
//! not durable before a flush, whether they are here or in RocksDB.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use rocksdb::{WriteBatch, WriteBatchIterator};

use super::rocks::group;

/// The size at which the buffer is written to RocksDB.
const FULL: usize = 1 << 20;

/// The size beyond which the applier waits for the thread that is writing the buffer. Below it the applier does not
/// wait, because that thread may have a low priority.
const TOO_MANY: usize = 8 << 20;

/// Batches with a larger average row size bypass the buffer, because copying such rows costs more than finding their
/// positions.
const LONG: usize = 2 << 10;

/// The approximate memory overhead of a row.
const ROW_BYTES: usize = 64;

/// A key and its value.
pub(super) type Row = (Arc<[u8]>, Arc<[u8]>);

type Sorted = BTreeMap<Arc<[u8]>, Arc<[u8]>>;

/// How full the buffer is.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) enum Level {
    /// The rows can stay in the buffer.
    Low,
    /// The rows should be written soon.
    Full,
    /// The rows must be written now.
    TooMany,
}

#[derive(Default)]
pub(super) struct Unwritten {
    rows: RwLock<Rows>,
}

#[derive(Default)]
struct Rows {
    newest: Sorted,
    bytes: usize,
    /// The older rows that are being written to RocksDB.
    moving: Option<Arc<Sorted>>,
    /// The number of completed writes to RocksDB.
    moves: u64,
}

impl Unwritten {
    /// Adds the rows of a batch, which become visible to readers atomically. Returns `None`, and adds nothing, unless
    /// the batch has only short puts.
    pub(super) fn add(&self, batch: &WriteBatch) -> Option<Level> {
        if batch.size_in_bytes() > LONG * batch.len() {
            return None;
        }
        let mut puts = Puts {
            rows: Vec::with_capacity(batch.len()),
            only: true,
        };
        batch.iterate(&mut puts);
        if !puts.only {
            return None;
        }
        let mut rows = self.change();
        for (key, value) in puts.rows {
            let beside = key.len() + ROW_BYTES;
            rows.bytes += beside + value.len();
            if let Some(before) = rows.newest.insert(key, value) {
                rows.bytes -= beside + before.len();
            }
        }
        Some(match rows.bytes {
            0..FULL => Level::Low,
            FULL..TOO_MANY => Level::Full,
            _ => Level::TooMany,
        })
    }

    /// Returns the value of exactly this key.
    pub(super) fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        let rows = self.read();
        let moving = || rows.moving.as_ref()?.get(key);
        rows.newest.get(key).or_else(moving).cloned()
    }

    /// Returns the first row at or after `from` in its group, and the number of completed writes. Rows that left the
    /// buffer by then are in RocksDB.
    pub(super) fn first_in_group(&self, from: &[u8]) -> (Option<Row>, u64) {
        let rows = self.read();
        let first = |rows: &Sorted| {
            let (key, value) = rows
                .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
                .next()?;
            (key.len() == from.len() && group(key) == group(from)).then(|| (key.clone(), value.clone()))
        };
        let (newest, moving) = (first(&rows.newest), rows.moving.as_deref().and_then(first));
        let found = match (newest, moving) {
            (Some(newest), Some(moving)) if moving.0 < newest.0 => Some(moving),
            (newest, moving) => newest.or(moving),
        };
        (found, rows.moves)
    }

    /// Returns the rows in the range `from..to`, and the number of completed writes. `to` must be above `from`. Only
    /// the newest rows are copied under the lock, because the applier needs the lock and the caller may have a low
    /// priority.
    pub(super) fn between(&self, from: &[u8], to: Option<&[u8]>) -> (Vec<Row>, u64) {
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let within = |rows: &Sorted| {
            let rows = rows.range::<[u8], _>(bounds);
            rows.map(|(key, value)| (key.clone(), value.clone()))
                .collect::<Vec<Row>>()
        };
        let (newest, moving, moves) = {
            let rows = self.read();
            (within(&rows.newest), rows.moving.clone(), rows.moves)
        };
        let older = moving.as_deref().map_or(Vec::new(), within);
        if older.is_empty() {
            return (newest, moves);
        }
        let mut merged = Sorted::from_iter(older);
        merged.extend(newest);
        (merged.into_iter().collect(), moves)
    }

    /// Returns the number of completed writes to RocksDB.
    pub(super) fn moves(&self) -> u64 {
        self.read().moves
    }

    /// Returns the approximate size of the buffered rows, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.read().bytes as u64
    }

    /// Returns whether there is no row.
    pub(super) fn is_empty(&self) -> bool {
        let rows = self.read();
        rows.newest.is_empty() && rows.moving.is_none()
    }

    /// Starts a write: returns all rows as a sorted batch, or `None` if the buffer is empty. Only one thread may write
    /// at a time.
    pub(super) fn begin(&self) -> Option<WriteBatch> {
        let mut rows = self.change();
        assert!(rows.moving.is_none(), "rows are written by one thread at a time");
        if rows.newest.is_empty() {
            return None;
        }
        let bytes = std::mem::take(&mut rows.bytes);
        let moving = Arc::new(std::mem::take(&mut rows.newest));
        rows.moving = Some(moving.clone());
        drop(rows);
        let mut batch = WriteBatch::with_capacity_bytes(bytes);
        for (key, value) in moving.iter() {
            batch.put(key, value);
        }
        Some(batch)
    }

    /// Completes a write: drops the rows that are now in RocksDB.
    pub(super) fn end(&self) {
        let written = {
            let mut rows = self.change();
            rows.moves += 1;
            rows.moving.take()
        };
        // Free the rows outside the lock.
        drop(written);
    }

    fn read(&self) -> RwLockReadGuard<'_, Rows> {
        self.rows.read().expect("no thread panics while it holds the lock")
    }

    fn change(&self) -> RwLockWriteGuard<'_, Rows> {
        self.rows.write().expect("no thread panics while it holds the lock")
    }
}

/// Collects the puts of a batch.
struct Puts {
    rows: Vec<Row>,
    /// Whether the batch contains only puts.
    only: bool,
}

impl WriteBatchIterator for Puts {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.rows.push((key.into(), value.into()));
    }

    fn delete(&mut self, _: &[u8]) {
        self.only = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_rows_take_the_place_of_those_that_are_being_written() {
        let unwritten = Unwritten::default();
        let put = |rows: [(&str, &str); 3]| {
            let mut batch = WriteBatch::default();
            rows.iter().for_each(|(key, value)| batch.put(key, value));
            assert_eq!(unwritten.add(&batch), Some(Level::Low));
        };
        let between = || {
            let (rows, moves) = unwritten.between(b"a", Some(b"d"));
            let rows = rows.iter().map(|(key, value)| [&key[..], &value[..]].concat());
            (rows.collect::<Vec<_>>().concat(), moves)
        };
        put([("a", "1"), ("b", "1"), ("d", "1")]);
        assert!(unwritten.begin().is_some());
        put([("b", "2"), ("c", "2"), ("d", "2")]);
        assert_eq!(between(), (b"a1b2c2".to_vec(), 0));
        unwritten.end();
        assert_eq!(between(), (b"b2c2".to_vec(), 1));
    }
}
