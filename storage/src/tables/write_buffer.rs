//! A write buffer for rows that are not in RocksDB yet.
//!
//! Inserting a small row into RocksDB mostly costs the search for its position among the several hundred thousand rows
//! of the memtable. When rows arrive in key order, each search can start where the last one ended. Rows are therefore
//! collected here, and written together in key order. A row that changes with every batch is then also written only
//! once.
//!
//! The buffer is transparent to readers: point reads check it first, and scans merge its rows with RocksDB's. Rows are
//! not durable before a flush, whether they are here or in RocksDB.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use rocksdb::{WriteBatch, WriteBatchIterator};

use super::rocks::group;
use crate::memory::MemoryAccount;

/// The size at which the buffer is written to RocksDB.
const FLUSH_BYTES: usize = 1 << 20;

/// The size beyond which the applier waits for the thread that is writing the buffer. Below it the applier does not
/// wait, because that thread may have a low priority.
const MAX_BUFFER_BYTES: usize = 8 << 20;

/// Batches with a larger average row size bypass the buffer, because copying such rows costs more than finding their
/// positions.
const MAX_AVERAGE_ROW_BYTES: usize = 2 << 10;

/// The approximate memory overhead of a row.
const ROW_OVERHEAD: usize = 64;

/// A key and its value.
pub(super) type BufferedRow = (Arc<[u8]>, Arc<[u8]>);

type SortedRows = BTreeMap<Arc<[u8]>, Arc<[u8]>>;

/// How full the buffer is.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) enum BufferFillLevel {
    /// The rows can stay in the buffer.
    Low,
    /// The rows should be written soon.
    Full,
    /// The rows must be written now.
    TooMany,
}

#[derive(Default)]
pub(super) struct WriteBuffer {
    rows: RwLock<BufferState>,
    memory: Arc<MemoryAccount>,
}

#[derive(Default)]
struct BufferState {
    newest: SortedRows,
    bytes: usize,
    /// The older rows that are being written to RocksDB.
    in_flight: Option<Arc<SortedRows>>,
    /// The number of completed writes to RocksDB.
    generation: u64,
}

impl WriteBuffer {
    /// Creates an empty buffer, which reports its size to `memory`.
    pub(super) fn new(memory: Arc<MemoryAccount>) -> WriteBuffer {
        let rows = RwLock::default();
        WriteBuffer { rows, memory }
    }

    /// Adds the rows of a batch, which become visible to readers atomically. If the batch contains deletions or large
    /// rows, adds nothing and returns `None`.
    pub(super) fn add(&self, batch: &WriteBatch) -> Option<BufferFillLevel> {
        if batch.size_in_bytes() > MAX_AVERAGE_ROW_BYTES * batch.len() {
            return None;
        }
        let mut puts = PutCollector {
            rows: Vec::with_capacity(batch.len()),
            only_puts: true,
        };
        batch.iterate(&mut puts);
        if !puts.only_puts {
            return None;
        }
        let mut rows = self.write();
        for (key, value) in puts.rows {
            let beside = key.len() + ROW_OVERHEAD;
            rows.bytes += beside + value.len();
            if let Some(before) = rows.newest.insert(key, value) {
                rows.bytes -= beside + before.len();
            }
        }
        self.memory.set_used(rows.bytes as u64);
        Some(match rows.bytes {
            0..FLUSH_BYTES => BufferFillLevel::Low,
            FLUSH_BYTES..MAX_BUFFER_BYTES => BufferFillLevel::Full,
            _ => BufferFillLevel::TooMany,
        })
    }

    /// Returns the value of exactly this key.
    pub(super) fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        let rows = self.read();
        let in_flight = || rows.in_flight.as_ref()?.get(key);
        rows.newest.get(key).or_else(in_flight).cloned()
    }

    /// Returns the first buffered row at or after `from` in the same group, and the number of completed writes to
    /// RocksDB. A RocksDB cursor that is created after those writes sees all rows that have left the buffer.
    pub(super) fn first_in_group(&self, from: &[u8]) -> (Option<BufferedRow>, u64) {
        let rows = self.read();
        let first = |rows: &SortedRows| {
            let (key, value) = rows
                .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
                .next()?;
            (key.len() == from.len() && group(key) == group(from)).then(|| (key.clone(), value.clone()))
        };
        let (newest, in_flight) = (first(&rows.newest), rows.in_flight.as_deref().and_then(first));
        let found = match (newest, in_flight) {
            (Some(newest), Some(in_flight)) if in_flight.0 < newest.0 => Some(in_flight),
            (newest, in_flight) => newest.or(in_flight),
        };
        (found, rows.generation)
    }

    /// Returns the buffered rows in the range `from..to`, and the number of completed writes to RocksDB. `to` must be
    /// above `from`. The rows that are being written are copied after the lock is released, because the applier needs
    /// the lock and the caller may have a low priority.
    pub(super) fn between(&self, from: &[u8], to: Option<&[u8]>) -> (Vec<BufferedRow>, u64) {
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let within = |rows: &SortedRows| {
            let rows = rows.range::<[u8], _>(bounds);
            rows.map(|(key, value)| (key.clone(), value.clone()))
                .collect::<Vec<BufferedRow>>()
        };
        let (newest, in_flight, generation) = {
            let rows = self.read();
            (within(&rows.newest), rows.in_flight.clone(), rows.generation)
        };
        let older = in_flight.as_deref().map_or(Vec::new(), within);
        if older.is_empty() {
            return (newest, generation);
        }
        let mut merged = SortedRows::from_iter(older);
        merged.extend(newest);
        (merged.into_iter().collect(), generation)
    }

    /// Returns the number of completed writes to RocksDB.
    pub(super) fn generation(&self) -> u64 {
        self.read().generation
    }

    /// Returns the approximate size of the buffered rows, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.read().bytes as u64
    }

    /// Returns whether there is no row.
    pub(super) fn is_empty(&self) -> bool {
        let rows = self.read();
        rows.newest.is_empty() && rows.in_flight.is_none()
    }

    /// Starts a write: returns all rows as a sorted batch, or `None` if the buffer is empty. Only one thread may write
    /// at a time.
    pub(super) fn begin(&self) -> Option<WriteBatch> {
        let mut rows = self.write();
        assert!(rows.in_flight.is_none(), "rows are written by one thread at a time");
        if rows.newest.is_empty() {
            return None;
        }
        let bytes = std::mem::take(&mut rows.bytes);
        self.memory.set_used(0);
        let in_flight = Arc::new(std::mem::take(&mut rows.newest));
        rows.in_flight = Some(in_flight.clone());
        drop(rows);
        let mut batch = WriteBatch::with_capacity_bytes(bytes);
        for (key, value) in in_flight.iter() {
            batch.put(key, value);
        }
        Some(batch)
    }

    /// Completes a write: drops the rows that are now in RocksDB.
    pub(super) fn end(&self) {
        let written = {
            let mut rows = self.write();
            rows.generation += 1;
            rows.in_flight.take()
        };
        // Free the rows outside the lock.
        drop(written);
    }

    fn read(&self) -> RwLockReadGuard<'_, BufferState> {
        self.rows.read().expect("no thread panics while it holds the lock")
    }

    fn write(&self) -> RwLockWriteGuard<'_, BufferState> {
        self.rows.write().expect("no thread panics while it holds the lock")
    }
}

/// Collects the puts of a batch.
struct PutCollector {
    rows: Vec<BufferedRow>,
    /// Whether the batch contains only puts.
    only_puts: bool,
}

impl WriteBatchIterator for PutCollector {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.rows.push((key.into(), value.into()));
    }

    fn delete(&mut self, _: &[u8]) {
        self.only_puts = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_rows_take_the_place_of_those_that_are_being_written() {
        let unwritten = WriteBuffer::default();
        let put = |rows: [(&str, &str); 3]| {
            let mut batch = WriteBatch::default();
            rows.iter().for_each(|(key, value)| batch.put(key, value));
            assert_eq!(unwritten.add(&batch), Some(BufferFillLevel::Low));
        };
        let between = || {
            let (rows, generation) = unwritten.between(b"a", Some(b"d"));
            let rows = rows.iter().map(|(key, value)| [&key[..], &value[..]].concat());
            (rows.collect::<Vec<_>>().concat(), generation)
        };
        put([("a", "1"), ("b", "1"), ("d", "1")]);
        assert!(unwritten.begin().is_some());
        put([("b", "2"), ("c", "2"), ("d", "2")]);
        assert_eq!(between(), (b"a1b2c2".to_vec(), 0));
        unwritten.end();
        assert_eq!(between(), (b"b2c2".to_vec(), 1));
    }
}
