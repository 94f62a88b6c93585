//! Decodes a snapshot file incrementally. The input may be split at any byte.

use ring::digest::{Context, SHA256};
use storage::machine::{ApplyProgress, Revision};
use storage::snapshot::{
    MAX_CHUNK_BYTES, RowVisitor, SnapshotError, SnapshotHeader, SnapshotSummary, SnapshotVerifier,
};
use thiserror::Error;

use super::{BLOCK_BYTES, CHECKSUM_BYTES, MAGIC};

/// The first bytes of an etcd backup: the header of bbolt page 0, with the page type 4 (meta).
const ETCD_MAGIC: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0];

/// The highest applied slot that a snapshot file may have. The higher slots are left for the log of the restored
/// cluster.
const MAX_SLOT: u64 = u64::MAX / 2;

/// A snapshot file is invalid.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum DecodeError {
    /// The file is not a snapshot.
    #[error("it is not a snapshot of a synod cluster")]
    NotSnapshot,
    /// The file begins like an etcd backup.
    #[error("it is an etcd backup")]
    Etcd,
    /// The file has a format version that this build does not read.
    #[error("its format is '{found}', and this build reads format '{}': use the build that wrote it, or a newer one", char::from(MAGIC[15]))]
    UnsupportedVersion {
        /// The version in the file.
        found: char,
    },
    /// The file is truncated.
    #[error("it is cut off after {bytes} bytes: save it again")]
    Truncated {
        /// The number of bytes that are present.
        bytes: u64,
    },
    /// The file has trailing bytes.
    #[error("it has more bytes after its end at byte {end}: something was appended to it")]
    TrailingBytes {
        /// The offset at which the file should end.
        end: u64,
    },
    /// The data outside the chunks is damaged.
    #[error("it is damaged: {what}")]
    Damaged {
        /// A description of the damage.
        what: String,
    },
    /// A chunk is damaged.
    #[error(transparent)]
    Piece(#[from] SnapshotError),
}

/// The part of the file that the decoder expects next.
enum DecodeState {
    Magic,
    Length,
    Piece(usize),
    Padding(usize),
    Checksum,
    Nothing,
}

/// A streaming decoder that verifies the order of chunks, their checksums, the totals and the end of the file.
pub struct Decoder {
    expect: DecodeState,
    buffer: Vec<u8>,
    sum: Context,
    /// Bytes decoded so far.
    len: u64,
    verifier: SnapshotVerifier,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder {
            expect: DecodeState::Magic,
            buffer: Vec::new(),
            sum: Context::new(&SHA256),
            len: 0,
            verifier: SnapshotVerifier::new(),
        }
    }
}

impl Decoder {
    /// Decodes the next bytes. Calls `piece` for each complete chunk and `row` for every row.
    ///
    /// After an error, the caller must discard all rows that it has received.
    pub fn feed(
        &mut self,
        bytes: &[u8],
        chunk: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
        row: &mut RowVisitor<'_>,
    ) -> Result<(), DecodeError> {
        self.buffer.extend_from_slice(bytes);
        let buffer = std::mem::take(&mut self.buffer);
        let mut rest = &buffer[..];
        while let Some((now, later)) = self.next_len().and_then(|next_len| rest.split_at_checked(next_len)) {
            rest = later;
            if !matches!(self.expect, DecodeState::Checksum) {
                self.sum.update(now);
            }
            self.len += now.len() as u64;
            self.expect = self.decode_part(now, chunk, row)?;
        }
        if matches!(self.expect, DecodeState::Nothing) && !rest.is_empty() {
            return Err(DecodeError::TrailingBytes { end: self.len });
        }
        self.buffer = rest.to_vec();
        Ok(())
    }

    /// Returns the header of the file, once the first chunk has been decoded.
    #[must_use]
    pub fn header(&self) -> Option<&SnapshotHeader> {
        self.verifier.header()
    }

    /// Checks that the file is complete.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    pub fn finish(self) -> Result<SnapshotSummary, DecodeError> {
        match (self.expect, self.verifier.summary()) {
            (DecodeState::Nothing, Some(summary)) => Ok(summary.clone()),
            _ => Err(DecodeError::Truncated {
                bytes: self.len + self.buffer.len() as u64,
            }),
        }
    }

    /// Returns the length of the next part, or `None` at the end of the file.
    fn next_len(&self) -> Option<usize> {
        match self.expect {
            DecodeState::Magic => Some(MAGIC.len()),
            DecodeState::Length => Some(4),
            DecodeState::Piece(len) | DecodeState::Padding(len) => Some(len),
            DecodeState::Checksum => Some(CHECKSUM_BYTES),
            DecodeState::Nothing => None,
        }
    }

    fn decode_part(
        &mut self,
        bytes: &[u8],
        chunk: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
        row: &mut RowVisitor<'_>,
    ) -> Result<DecodeState, DecodeError> {
        let damaged = |what: String| DecodeError::Damaged { what };
        Ok(match self.expect {
            DecodeState::Magic => {
                let (name, version) = bytes.split_at(MAGIC.len() - 1);
                if bytes == ETCD_MAGIC {
                    return Err(DecodeError::Etcd);
                }
                if name != &MAGIC[..MAGIC.len() - 1] {
                    return Err(DecodeError::NotSnapshot);
                }
                if version[0] != MAGIC[MAGIC.len() - 1] {
                    return Err(DecodeError::UnsupportedVersion {
                        found: char::from(version[0]),
                    });
                }
                DecodeState::Length
            }
            DecodeState::Length => {
                let len = u32::from_le_bytes(bytes.try_into().expect("a length field has four bytes")) as usize;
                let ended = self.verifier.summary().is_some();
                match (len, ended) {
                    (0, true) => DecodeState::Padding((self.len.next_multiple_of(BLOCK_BYTES) - self.len) as usize),
                    (0, false) => return Err(damaged("pieces are missing at its end".to_owned())),
                    (_, true) => return Err(damaged("there is a piece after the last one".to_owned())),
                    (1..=MAX_CHUNK_BYTES, false) => DecodeState::Piece(len),
                    _ => return Err(damaged(format!("a piece has the invalid length {len}"))),
                }
            }
            DecodeState::Piece(_) => {
                self.verifier.take(bytes, row)?;
                self.header().map_or(Ok(()), |header| check_progress(header.progress))?;
                chunk(bytes)?;
                DecodeState::Length
            }
            DecodeState::Padding(_) => {
                if bytes.iter().any(|byte| *byte != 0) {
                    return Err(damaged("the padding at its end is not zero".to_owned()));
                }
                DecodeState::Checksum
            }
            DecodeState::Checksum => {
                if self.sum.clone().finish().as_ref() != bytes {
                    return Err(damaged("its checksum does not match its content".to_owned()));
                }
                DecodeState::Nothing
            }
            DecodeState::Nothing => unreachable!("the file has ended"),
        })
    }
}

/// Rejects a slot or revision that is outside the valid range, because later arithmetic on such values could overflow.
fn check_progress(progress: ApplyProgress) -> Result<(), DecodeError> {
    let (slot, revision, compacted) = (progress.applied.0, progress.revision.0, progress.compacted);
    if slot <= MAX_SLOT && revision >= Revision::FIRST.0 && (-1..=revision).contains(&compacted) {
        return Ok(());
    }
    Err(DecodeError::Damaged {
        what: format!("no store can be at slot {slot} and revision {revision}, compacted at {compacted}"),
    })
}

#[cfg(test)]
mod tests {
    use paxos::{ClusterId, Slot};
    use quorum::Epoch;
    use storage::machine::progress_row;
    use storage::snapshot::{SnapshotBuilder, SnapshotOrigin};

    use super::*;
    use crate::Encoder;

    fn decode(slot: u64, revision: i64, compacted: i64) -> Result<(), DecodeError> {
        let progress = ApplyProgress {
            applied: Slot(slot),
            revision: Revision(revision),
            digest: 0,
            compacted,
        };
        let origin = SnapshotOrigin {
            cluster: "test".to_owned(),
            cluster_id: ClusterId(1),
            epoch: Epoch(1),
        };
        let mut composer = SnapshotBuilder::new(&SnapshotHeader {
            origin,
            progress,
            estimated_rows: 1,
        });
        let (key, value) = progress_row(progress, true);
        assert!(composer.push(&key, &value).is_none());
        let file = Encoder::default().chunk(&composer.finish().payload);
        Decoder::default().feed(&file, &mut |_| Ok(()), &mut |_, _| Ok(()))
    }

    #[test]
    fn a_file_with_correct_checksums_and_impossible_numbers_is_damaged() {
        assert_eq!(decode(0, 1, -1), Ok(()));
        assert_eq!(decode(9, 5, 5), Ok(()));
        for (slot, revision, compacted) in [(1, i64::MIN, -1), (1, 0, -1), (1, 5, 6), (1, 5, -2), (u64::MAX, 5, 0)] {
            let decoded = decode(slot, revision, compacted);
            assert!(
                matches!(decoded, Err(DecodeError::Damaged { .. })),
                "{slot} {revision} {compacted}: {decoded:?}"
            );
        }
    }
}
