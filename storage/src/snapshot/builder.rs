//! Builds a snapshot from rows that do not come from tables, such as those of an etcd backup.

use super::chunk::{ChunkWriter, SnapshotChunk};
use super::header::{SnapshotHeader, SnapshotTotals};
use super::source::CHUNK_BYTES;
use crate::machine::CompactionFilter;

/// Splits rows into the same chunks as a [`SnapshotSource`](super::SnapshotSource) of the same state.
pub struct SnapshotBuilder {
    slot: u64,
    sums: SnapshotTotals,
    leftovers: CompactionFilter,
    number: u64,
    writer: ChunkWriter,
}

impl SnapshotBuilder {
    /// Begins a snapshot.
    #[must_use]
    pub fn new(header: &SnapshotHeader) -> SnapshotBuilder {
        let slot = header.progress.applied.0;
        SnapshotBuilder {
            slot,
            sums: SnapshotTotals::start(header),
            leftovers: CompactionFilter::new(header.progress.compacted),
            number: 0,
            writer: ChunkWriter::new(0, slot, &header.encode(), CHUNK_BYTES),
        }
    }

    /// Adds the next row, in table key order. Returns a chunk when one is full. Versions that compaction drops are
    /// skipped.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Option<SnapshotChunk> {
        if self.leftovers.drops(key, value) {
            return None;
        }
        let full = self.writer.rows > 0 && self.writer.len() + key.len() + value.len() > CHUNK_BYTES;
        let chunk = full.then(|| {
            self.number += 1;
            let next = ChunkWriter::new(self.number, self.slot, &[], CHUNK_BYTES);
            std::mem::replace(&mut self.writer, next).finish(None)
        });
        self.writer.push(key, value);
        self.sums.add(key, value);
        chunk
    }

    /// Returns the last chunk.
    #[must_use]
    pub fn finish(self) -> SnapshotChunk {
        self.writer.finish(Some(&self.sums.encode()))
    }
}

#[cfg(test)]
mod tests {
    use paxos::{ClusterId, Slot};
    use quorum::Epoch;

    use super::super::{SnapshotOrigin, SnapshotSource};
    use super::*;
    use crate::machine::{ApplyProgress, KeyVersion, Revision, StateRow, progress_row};
    use crate::tables::{MemoryTables, ScanStep, TableBatch, Tables, TablesSnapshot};

    #[test]
    fn its_chunks_are_those_of_the_same_state_in_tables() {
        let tables = MemoryTables::new();
        let mut batch = tables.batch(0);
        let progress = ApplyProgress {
            applied: Slot(1),
            revision: Revision(3000),
            digest: 0,
            compacted: 1000,
        };
        let (key, value) = progress_row(progress, true);
        batch.put(&key, &value);
        for revision in 1..3000 {
            let content = StateRow::Version {
                key: (revision % 70).to_string().into_bytes().into(),
                revision,
                put: (revision % 7 > 0).then_some(KeyVersion {
                    create_revision: 1,
                    version: 1,
                    lease: 0,
                    value: &[7; 1000],
                }),
            };
            let (key, value) = content.row(Slot(1)).expect("a version has a row");
            batch.put(&key, &value);
        }
        tables.write(batch).expect("memory");
        let origin = SnapshotOrigin {
            cluster: "c".to_owned(),
            cluster_id: ClusterId(5),
            epoch: Epoch(1),
        };
        let frozen = tables.freeze();
        let mut source = SnapshotSource::new(tables.freeze(), origin, 9, CHUNK_BYTES).expect("memory");
        let mut composer = SnapshotBuilder::new(source.header());
        let mut chunks = Vec::new();
        let pushed = frozen.scan(b"", None, &mut |key, value| {
            chunks.extend(composer.push(key, value));
            ScanStep::Next
        });
        pushed.expect("memory");
        chunks.push(composer.finish());
        assert!(chunks.len() > 1);
        for chunk in &chunks {
            assert_eq!(source.chunk(chunk.number).expect("memory").as_ref(), Some(chunk));
        }
        assert!(source.chunk(chunks.len() as u64).expect("memory").is_none());
    }
}
