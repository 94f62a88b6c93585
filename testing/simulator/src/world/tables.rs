//! The tables of a node's state machine. They are in memory and outlive the node's processes, but a crash loses all
//! unflushed rows.

use std::sync::{Arc, Mutex};

use quorum::NodeId;
use storage::machine::{CompactionFilter, is_session};
use storage::tables::{LOCAL_PREFIX, MemorySnapshot, MemoryTables, ScanStep, TableBatch, Tables, TablesError};

use crate::verification::trace::digest;

/// The key under which the state machine stores its applied slot.
const PROGRESS_KEY: &[u8] = b"m";

/// Only with a mutant: the fake node under whose ID the state machine applies commands that it should ignore.
pub(crate) const MUTANT_ORIGIN: NodeId = NodeId(u64::MAX);

fn is_mutant_session(key: &[u8]) -> bool {
    is_session(key) && key.ends_with(&MUTANT_ORIGIN.0.to_be_bytes())
}

/// The tables of one node. Clones share the same tables.
#[derive(Clone, Default)]
pub(crate) struct SimulatedTables {
    memory: Arc<MemoryTables>,
    /// Only with a mutant: the progress record that the next batch will write.
    late: Option<Arc<Mutex<Option<Vec<u8>>>>>,
}

impl SimulatedTables {
    /// Creates a mutant's tables, in which each batch writes the progress record of the previous batch.
    pub(crate) fn with_late_progress() -> SimulatedTables {
        SimulatedTables {
            memory: Arc::default(),
            late: Some(Arc::default()),
        }
    }

    /// Discards the unflushed rows, as a crash does.
    pub(crate) fn lose_unflushed(&self) {
        self.memory.lose_unflushed();
        if let Some(late) = &self.late {
            *late.lock().expect("the simulator is single-threaded") = None;
        }
    }

    /// Returns new tables that contain `memory`, with the same mutant enabled as in `self`.
    pub(crate) fn with_contents(&self, memory: MemoryTables) -> SimulatedTables {
        SimulatedTables {
            memory: Arc::new(memory),
            late: self.late.as_ref().map(|_| Arc::default()),
        }
    }

    /// Only with a mutant: returns a copy of these rows with the progress record of `other`.
    pub(crate) fn with_progress_of(&self, other: &SimulatedTables) -> SimulatedTables {
        let copy = self.copy();
        let mut batch = copy.memory.batch(64);
        if let Some(progress) = other.memory.get(PROGRESS_KEY).expect("memory does not fail") {
            batch.put(PROGRESS_KEY, &progress);
        }
        copy.memory.write(batch).expect("memory does not fail");
        copy
    }

    /// Only with a mutant: flips one bit in the last row.
    pub(crate) fn flip_bit(tables: &MemoryTables) {
        let mut last = None;
        tables
            .scan(b"", None, &mut |key, value| {
                if key.first() != Some(&LOCAL_PREFIX) && key != PROGRESS_KEY && !value.is_empty() {
                    last = Some((key.to_vec(), value.to_vec()));
                }
                ScanStep::Next
            })
            .expect("memory does not fail");
        if let Some((key, mut value)) = last {
            *value.last_mut().expect("it is not empty") ^= 1;
            let mut batch = tables.batch(64);
            batch.put(&key, &value);
            tables
                .write(batch)
                .and_then(|()| tables.flush())
                .expect("memory does not fail");
        }
    }

    /// Returns a digest of all replicated rows, excluding the versions that compaction at `compacted` has made
    /// obsolete.
    pub(crate) fn digest(&self, compacted: i64) -> u64 {
        let mut whole = 0u64;
        let mut leftovers = CompactionFilter::new(compacted);
        self.memory
            .scan(b"", None, &mut |key, value| {
                if key.first() == Some(&LOCAL_PREFIX) || is_mutant_session(key) || leftovers.drops(key, value) {
                    return ScanStep::Next;
                }
                for part in [digest(key), digest(value)] {
                    whole = (whole ^ part).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29);
                }
                ScanStep::Next
            })
            .expect("memory does not fail");
        whole
    }

    /// Returns the total size of all keys and values.
    pub(crate) fn bytes(&self) -> usize {
        let mut bytes = 0;
        let counted = self.memory.scan(b"", None, &mut |key, value| {
            bytes += key.len() + value.len();
            ScanStep::Next
        });
        counted.expect("memory does not fail");
        bytes
    }

    /// Returns an independent copy of the tables, fully flushed.
    pub(crate) fn copy(&self) -> SimulatedTables {
        let copy = MemoryTables::new();
        let mut batch = copy.batch(0);
        let copied = self.memory.scan(b"", None, &mut |key, value| {
            batch.put(key, value);
            ScanStep::Next
        });
        copied
            .and_then(|()| copy.write(batch))
            .and_then(|()| copy.flush())
            .expect("memory does not fail");
        SimulatedTables {
            memory: Arc::new(copy),
            late: self.late.as_ref().map(|_| Arc::default()),
        }
    }
}

impl Tables for SimulatedTables {
    type Batch = SimulatedTablesBatch;
    type Frozen<'t> = MemorySnapshot;

    fn batch(&self, bytes: usize) -> SimulatedTablesBatch {
        SimulatedTablesBatch {
            changes: self.memory.batch(bytes),
            late: self.late.clone(),
        }
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError> {
        self.memory.get(key)
    }

    fn first_in_group(&self, from: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), TablesError> {
        self.memory.first_in_group(from, visit)
    }

    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        self.memory.scan(from, to, visit)
    }

    fn freeze(&self) -> MemorySnapshot {
        self.memory.freeze()
    }

    fn write(&self, batch: SimulatedTablesBatch) -> Result<(), TablesError> {
        self.memory.write(batch.changes)
    }

    fn flush(&self) -> Result<(), TablesError> {
        self.memory.flush()
    }

    fn size(&self) -> u64 {
        self.memory.size()
    }

    fn rows(&self) -> u64 {
        self.memory.rows()
    }
}

/// A batch of writes to [`SimulatedTables`].
pub(crate) struct SimulatedTablesBatch {
    changes: <MemoryTables as Tables>::Batch,
    late: Option<Arc<Mutex<Option<Vec<u8>>>>>,
}

impl TableBatch for SimulatedTablesBatch {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        match &self.late {
            Some(late) if key == PROGRESS_KEY => {
                let before = late
                    .lock()
                    .expect("the simulator is single-threaded")
                    .replace(value.to_vec());
                if let Some(before) = before {
                    self.changes.put(key, &before);
                }
            }
            _ => self.changes.put(key, value),
        }
    }

    fn delete(&mut self, key: &[u8]) {
        self.changes.delete(key);
    }
}
