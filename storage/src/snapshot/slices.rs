//! Splits pieces that are too long for one message between nodes into slices.
//!
//! A piece contains whole rows, and a row from a backup may have any length. Peers therefore request messages by number
//! rather than pieces: an ordinary piece is one message, and a long piece is split into several.
//!
//! ```text
//! slice = mark 6 | more 1 | a part of the piece
//! ```
//!
//! The piece's own checksum covers all its slices.

use bytes::{Bytes, BytesMut};

use super::error::SnapshotError;
use super::piece::Piece;
use super::source::{PIECE_BYTES, SnapshotSource};
use crate::tables::{TablesError, TablesSnapshot};

/// The prefix of a slice. To a build without slices it looks like a piece in a newer format, so that build reports a
/// clear error.
const SLICE_PREFIX: &[u8; 6] = b"syns\0\x80";

/// The maximum length of a piece. A piece normally contains about 1 MiB of rows, but is larger if a single row is.
pub const MAX_PIECE_BYTES: usize = 1 << 30;

/// Reads the messages of a snapshot, in any order and repeatedly.
pub struct PieceSlicer<F> {
    source: SnapshotSource<F>,
    /// The longest piece that is sent whole.
    whole: usize,
    /// The number of the first message of each piece read so far, followed by that of the next piece.
    first_messages: Vec<u64>,
    /// The most recently read piece.
    cached: Option<Piece>,
}

impl<F: TablesSnapshot> PieceSlicer<F> {
    /// Creates a slicer that splits pieces longer than `whole` bytes.
    #[must_use]
    pub fn new(source: SnapshotSource<F>, whole: usize) -> PieceSlicer<F> {
        PieceSlicer {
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
    pub fn message(&mut self, number: u64) -> Result<Option<Piece>, TablesError> {
        loop {
            let at = self.first_messages.partition_point(|first| *first <= number) - 1;
            if self.cached.as_ref().is_none_or(|cached| cached.number != at as u64) {
                self.cached = self.source.piece(at as u64)?;
            }
            let Some(Piece { last, payload, .. }) = &self.cached else {
                return Ok(None);
            };
            let is_whole = payload.len() <= self.whole;
            let mut parts = payload.chunks(if is_whole { usize::MAX } else { PIECE_BYTES });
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
                return Ok(Some(Piece { number, last, payload }));
            }
        }
    }
}

/// Reassembles pieces from the messages of a snapshot, which must arrive in order.
#[derive(Default)]
pub struct PieceJoiner {
    begun: BytesMut,
}

impl PieceJoiner {
    /// Adds the message with this number. Returns a piece once it is complete.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Damaged`] if the slices do not form a piece.
    pub fn take(&mut self, number: u64, message: Bytes) -> Result<Option<Bytes>, SnapshotError> {
        match message.strip_prefix(SLICE_PREFIX) {
            None if self.begun.is_empty() => Ok(Some(message)),
            Some([more @ (0 | 1), part @ ..]) if self.begun.len() + part.len() <= MAX_PIECE_BYTES => {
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

    const WHOLE: usize = 2 * PIECE_BYTES;

    #[test]
    fn no_message_is_too_long_and_together_they_are_the_pieces() {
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
                SnapshotSource::new(tables.freeze(), origin, 3, PIECE_BYTES).expect("memory")
            };
            let (mut slicer, mut joiner) = (PieceSlicer::new(source(), WHOLE), PieceJoiner::default());
            let messages: Vec<_> = (0..)
                .map_while(|number| slicer.message(number).expect("memory"))
                .collect();
            let mut backwards = PieceSlicer::new(source(), WHOLE);
            for (from_the_end, message) in messages.iter().rev().enumerate() {
                assert!(message.payload.len() <= WHOLE && message.last == (from_the_end == 0));
                assert!(backwards.message(message.number).expect("memory").as_ref() == Some(message));
            }
            let join = |message: Piece| joiner.take(message.number, message.payload).expect("in order");
            let mut whole = source();
            let pieces = (0..).map_while(|number| whole.piece(number).expect("memory"));
            assert!(
                messages
                    .into_iter()
                    .filter_map(join)
                    .eq(pieces.map(|piece| piece.payload))
            );
        }
    }
}
