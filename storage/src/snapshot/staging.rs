//! Builds a new state from a snapshot.

use paxos::{ClusterId, Slot};

use super::error::SnapshotError;
use super::header::{SnapshotHeader, SnapshotSummary};
use super::installed;
use super::verifier::{AcceptedChunk, SnapshotVerifier};
use crate::tables::{MemoryTables, TableBatch, Tables, TablesError};

/// The receiver of the rows of a new state, in key order.
pub trait Sink {
    /// The new state.
    type State;

    /// Takes the next row.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if it cannot be written.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), TablesError>;

    /// Makes the state durable. Called only after all rows were verified.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if it cannot be written.
    fn finish(self, summary: &SnapshotSummary) -> Result<Self::State, TablesError>;
}

/// Builds a new state from the chunks of the announced snapshot, and returns it only if all of it is verified.
pub struct SnapshotStager<S> {
    cluster: ClusterId,
    slot: Slot,
    verifier: SnapshotVerifier,
    sink: S,
}

impl<S: Sink> SnapshotStager<S> {
    /// Creates a stager that expects the snapshot of this cluster at this slot.
    pub fn new(cluster: ClusterId, slot: Slot, sink: S) -> SnapshotStager<S> {
        SnapshotStager {
            cluster,
            slot,
            verifier: SnapshotVerifier::new(),
            sink,
        }
    }

    /// Verifies the next chunk, and writes its rows to the sink.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`], after which the stager must be dropped.
    pub fn take(&mut self, payload: &[u8]) -> Result<AcceptedChunk, SnapshotError> {
        let sink = &mut self.sink;
        let taken = self.verifier.take(payload, &mut |key, value| sink.put(key, value))?;
        let header = self.verifier.header().expect("a piece was accepted");
        let (cluster, slot) = (header.origin.cluster_id, header.progress.applied);
        if cluster != self.cluster {
            return Err(SnapshotError::Foreign {
                what: format!("it belongs to cluster {:016x}, not {:016x}", cluster.0, self.cluster.0),
            });
        }
        if slot != self.slot {
            return Err(SnapshotError::Foreign {
                what: format!("its slot is {slot}, not {}", self.slot),
            });
        }
        Ok(taken)
    }

    /// Returns the snapshot's header, once the first chunk has arrived.
    #[must_use]
    pub fn header(&self) -> Option<&SnapshotHeader> {
        self.verifier.header()
    }

    /// Returns the number of rows and bytes received so far.
    #[must_use]
    pub fn taken(&self) -> (u64, u64) {
        self.verifier.taken()
    }

    /// Makes the new state durable, and returns it.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`] if it cannot be written, or if the last chunk is missing.
    pub fn finish(self) -> Result<(S::State, SnapshotSummary), SnapshotError> {
        let Some(summary) = self.verifier.summary() else {
            return Err(SnapshotError::Foreign {
                what: "its last piece is missing".to_owned(),
            });
        };
        Ok((self.sink.finish(summary)?, summary.clone()))
    }
}

/// Builds tables in memory.
#[derive(Default)]
pub struct MemorySink {
    tables: MemoryTables,
}

impl MemorySink {
    /// Creates a sink with empty tables.
    #[must_use]
    pub fn new() -> MemorySink {
        MemorySink::default()
    }
}

impl Sink for MemorySink {
    type State = MemoryTables;

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), TablesError> {
        let mut batch = self.tables.batch(key.len() + value.len());
        batch.put(key, value);
        self.tables.write(batch)
    }

    fn finish(self, summary: &SnapshotSummary) -> Result<MemoryTables, TablesError> {
        let mut batch = self.tables.batch(64);
        installed::mark(&mut batch, summary.header.progress.applied);
        self.tables.write(batch)?;
        self.tables.flush()?;
        Ok(self.tables)
    }
}
