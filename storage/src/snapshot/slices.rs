//! Splits chunks that are too long for one message between nodes into slices.
//!
//! A chunk contains whole rows, and a row from a backup may have any length. Peers therefore request messages by number
//! rather than chunks: an ordinary chunk is one message, and a long chunk is split into several.
//!
//! ```text
//! slice = mark 6 | more 1 | a part of the chunk
//! ```
//!
//! The chunk's own checksum covers all its slices.

use bytes::{Bytes, BytesMut};

use super::chunk::SnapshotChunk;
use super::error::SnapshotError;
use super::source::{CHUNK_BYTES, SnapshotSource};
use crate::tables::{TablesError, TablesSnapshot};

/// The prefix of a slice. To a build without slices it looks like a chunk in a newer format, so that build reports a
/// clear error.
const SLICE_PREFIX: &[u8; 6] = b"syns\0\x80";

/// The maximum length of a chunk. A chunk normally contains about 1 MiB of rows, but is larger if a single row is.
pub const MAX_CHUNK_BYTES: usize = 1 << 30;

/// Reads the messages of a snapshot, in any order and repeatedly.
pub struct ChunkSlicer<F> {
    source: SnapshotSource<F>,
    /// The longest chunk that is sent whole.
    whole: usize,
    /// The number of the first message of each chunk read so far, followed by that of the next chunk.
    first_messages: Vec<u64>,
    /// The most recently read chunk.
    cached: Option<SnapshotChunk>,
}

impl<F: TablesSnapshot> ChunkSlicer<F> {
    /// Creates a slicer that splits chunks longer than `whole` bytes.
    #[must_use]
    pub fn new(source: SnapshotSource<F>, whole: usize) -> ChunkSlicer<F> {
        ChunkSlicer {
            source,
            whole,
            first_messages: vec![0],
            cached: None,
        }
    }

    /// Returns the message with this number, or `None` if the snapshot has fewer messages.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the state cannot be read.
    pub fn message(&mut self, number: u64) -> Result<Option<SnapshotChunk>, TablesError> {
        loop {
            let at = self.first_messages.partition_point(|first| *first <= number) - 1;
            if self.cached.as_ref().is_none_or(|cached| cached.number != at as u64) {
                self.cached = self.source.chunk(at as u64)?;
            }
            let Some(SnapshotChunk { last, payload, .. }) = &self.cached else {
                return Ok(None);
            };
            let is_whole = payload.len() <= self.whole;
            let mut parts = payload.chunks(if is_whole { usize::MAX } else { CHUNK_BYTES });
            if self.first_messages.len() == at + 1 {
                self.first_messages.push(self.first_messages[at] + parts.len() as u64);
            }
            if let Some(part) = parts.nth(usize::try_from(number - self.first_messages[at]).unwrap_or(usize::MAX)) {
                let more = parts.len() > 0;
                let payload = if is_whole {
                    payload.clone()
                } else {
                    [SLICE_PREFIX, &[u8::from(more)][..], part].concat().into()
                };
                let last = *last && !more;
                return Ok(Some(SnapshotChunk { number, last, payload }));
            }
        }
    }
}

/// Reassembles chunks from the messages of a snapshot, which must arrive in order.
#[derive(Default)]
pub struct ChunkJoiner {
    begun: BytesMut,
}

impl ChunkJoiner {
    /// Adds the message with this number. Returns a chunk once it is complete.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Damaged`] if the slices do not form a chunk.
    pub fn take(&mut self, number: u64, message: Bytes) -> Result<Option<Bytes>, SnapshotError> {
        match message.strip_prefix(SLICE_PREFIX) {
            None if self.begun.is_empty() => Ok(Some(message)),
            Some([more @ (0 | 1), part @ ..]) if self.begun.len() + part.len() <= MAX_CHUNK_BYTES => {
                self.begun.extend_from_slice(part);
                Ok((*more == 0).then(|| std::mem::take(&mut self.begun).freeze()))
            }
            _ => Err(SnapshotError::Damaged {
                number,
                what: "it does not continue the slices of a piece".to_owned(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use paxos::ClusterId;
    use quorum::Epoch;

    use super::super::SnapshotOrigin;
    use super::*;
    use crate::tables::{MemoryTables, TableBatch, Tables};

    const WHOLE: usize = 2 * CHUNK_BYTES;

    #[test]
    fn no_message_is_too_long_and_together_they_are_the_chunks() {
        for lengths in [[1, 1, 1], [3 * WHOLE, 1, WHOLE], [1, WHOLE + 1, WHOLE - 100]] {
            let tables = MemoryTables::new();
            let mut batch = tables.batch(0);
            for (key, length) in [b"x", b"y", b"z"].into_iter().zip(lengths) {
                batch.put(key, &vec![key[0]; length]);
            }
            tables.write(batch).expect("memory");
            let source = || {
                let origin = SnapshotOrigin {
                    cluster: "c".to_owned(),
                    cluster_id: ClusterId(5),
                    epoch: Epoch(1),
                };
                SnapshotSource::new(tables.freeze(), origin, 3, CHUNK_BYTES).expect("memory")
            };
            let (mut slicer, mut joiner) = (ChunkSlicer::new(source(), WHOLE), ChunkJoiner::default());
            let messages: Vec<_> = (0..)
                .map_while(|number| slicer.message(number).expect("memory"))
                .collect();
            let mut backwards = ChunkSlicer::new(source(), WHOLE);
            for (from_the_end, message) in messages.iter().rev().enumerate() {
                assert!(message.payload.len() <= WHOLE && message.last == (from_the_end == 0));
                assert!(backwards.message(message.number).expect("memory").as_ref() == Some(message));
            }
            let join = |message: SnapshotChunk| joiner.take(message.number, message.payload).expect("in order");
            let mut whole = source();
            let chunks = (0..).map_while(|number| whole.chunk(number).expect("memory"));
            assert!(
                messages
                    .into_iter()
                    .filter_map(join)
                    .eq(chunks.map(|chunk| chunk.payload))
            );
        }
    }
}
