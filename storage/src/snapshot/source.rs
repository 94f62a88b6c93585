//! Reads a snapshot of the tables chunk by chunk.

use super::chunk::{ChunkWriter, SnapshotChunk};
use super::header::{SnapshotHeader, SnapshotOrigin, SnapshotTotals};
use crate::machine::access::remove_tokens;
use crate::machine::auth::{SecretHasher, seal_row};
use crate::machine::rollback::UnfinishedSwitch;
use crate::machine::{ApplyProgress, CompactionFilter, configurations};
use crate::tables::{LOCAL_PREFIX, ScanStep, TablesError, TablesSnapshot};

/// Approximate size of a chunk. A single row may be longer.
pub const CHUNK_BYTES: usize = 1 << 20;

/// Reads the chunks of one state. It remembers where each chunk starts, so that any chunk can be read again.
pub struct SnapshotSource<F> {
    frozen: F,
    header: SnapshotHeader,
    unfinished: UnfinishedSwitch,
    chunk_bytes: usize,
    /// For a backup: the function that hashes the token signing secret.
    seal: Option<SecretHasher>,
    /// The start position of each chunk read so far, followed by that of the next chunk.
    starts: Vec<ChunkStart>,
    /// The number of chunks, once it is known.
    chunks: Option<u64>,
}

/// Where a chunk begins.
struct ChunkStart {
    key: Vec<u8>,
    /// The totals over all earlier rows.
    sums: SnapshotTotals,
}

impl<F: TablesSnapshot> SnapshotSource<F> {
    /// Creates a source for `frozen`, which has about `estimated_rows` rows, with chunks of about `chunk_bytes`. All
    /// nodes must use the same chunk size to produce equal chunks; see [`CHUNK_BYTES`].
    ///
    /// The epoch in `origin` must be that of the first configuration. If the configuration has changed, the epoch is
    /// read from the state instead.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if it cannot be read.
    pub fn new(
        frozen: F,
        mut origin: SnapshotOrigin,
        estimated_rows: u64,
        chunk_bytes: usize,
    ) -> Result<SnapshotSource<F>, TablesError> {
        let progress = ApplyProgress::from_snapshot(&frozen)?;
        if let Some(configurations) = configurations::read_from_snapshot(&frozen)? {
            origin.epoch = configurations.of(progress.applied).epoch();
        }
        let header = SnapshotHeader {
            origin,
            progress,
            estimated_rows,
        };
        let first = ChunkStart {
            key: Vec::new(),
            sums: SnapshotTotals::start(&header),
        };
        Ok(SnapshotSource {
            unfinished: UnfinishedSwitch::find(&frozen, progress.revision.0)?,
            frozen,
            header,
            chunk_bytes,
            seal: None,
            starts: vec![first],
            chunks: None,
        })
    }

    /// Makes this source hash the token signing secret, so that readers of a backup cannot sign tokens, and omit
    /// the admin tokens.
    #[must_use]
    pub fn for_backup(self, seal: SecretHasher) -> SnapshotSource<F> {
        SnapshotSource {
            seal: Some(seal),
            ..self
        }
    }

    /// Returns the snapshot's header, with its slot.
    #[must_use]
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Returns the chunk with this number, or `None` if the snapshot has fewer chunks. Skipping ahead reads all chunks
    /// in between.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the state cannot be read.
    pub fn chunk(&mut self, number: u64) -> Result<Option<SnapshotChunk>, TablesError> {
        let reached = |starts: &[ChunkStart]| starts.len() as u64 - 1;
        while self.chunks.is_none() && number > reached(&self.starts) {
            self.read(reached(&self.starts))?;
        }
        if self.chunks.is_some_and(|chunks| number >= chunks) {
            return Ok(None);
        }
        self.read(number).map(Some)
    }

    /// Reads a chunk whose start position is known, and records the start position of the next chunk.
    fn read(&mut self, number: u64) -> Result<SnapshotChunk, TablesError> {
        let head = if number == 0 { self.header.encode() } else { Vec::new() };
        let at = usize::try_from(number).expect("its start is in memory");
        let start = &self.starts[at];
        let mut sums = start.sums;
        let mut writer = ChunkWriter::new(number, self.header.progress.applied.0, &head, self.chunk_bytes);
        let mut next = None;
        let limit = self.chunk_bytes;
        // The filter needs no state from earlier chunks. A chunk starts with a row that compaction keeps, so the
        // preceding versions of that key are all newer than the compacted revision, and hide no rows.
        let mut leftovers = CompactionFilter::new(self.header.progress.compacted);
        self.frozen.scan(&start.key, None, &mut |key, value| {
            if key.first() == Some(&LOCAL_PREFIX) {
                return ScanStep::Seek(vec![LOCAL_PREFIX + 1]);
            }
            // Nodes collect garbage and apply a switch (B14) at different times, which must not affect a snapshot.
            if leftovers.drops(key, value) || self.unfinished.has_written(key) {
                return ScanStep::Next;
            }
            let value = match self.seal {
                Some(seal) => remove_tokens(key, seal_row(key, value, seal)),
                None => value.into(),
            };
            if writer.rows > 0 && writer.len() + key.len() + value.len() > limit {
                next = Some(key.to_vec());
                return ScanStep::Stop;
            }
            writer.push(key, &value);
            sums.add(key, &value);
            ScanStep::Next
        })?;
        let Some(key) = next else {
            self.chunks = Some(number + 1);
            return Ok(writer.finish(Some(&sums.encode())));
        };
        if self.starts.len() == at + 1 {
            self.starts.push(ChunkStart { key, sums });
        }
        Ok(writer.finish(None))
    }
}
