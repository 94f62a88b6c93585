//! Decodes a snapshot file into pieces. The bytes may arrive in chunks of any size.

use ring::digest::{Context, SHA256};
use storage::machine::{ApplyProgress, Revision};
use storage::snapshot::{SnapshotHeader, MAX_PIECE_BYTES, SnapshotError, SnapshotSummary, RowVisitor, SnapshotVerifier};
use thiserror::Error;

use super::{BLOCK, CHECKSUM, MAGIC};

/// The first bytes of an etcd backup: the header of bbolt page 0, with the page type 4 (meta).
const ETCD: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0];

/// The highest slot that a file may have. The log of the restored cluster needs the slots above it.
const MAX_SLOT: u64 = u64::MAX / 2;

/// A snapshot file is invalid.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Fault {
    /// The file is not a snapshot.
    #[error("it is not a snapshot of a synod cluster")]
    Stranger,
    /// The file begins like an etcd backup.
    #[error("it is an etcd backup")]
    Etcd,
    /// The file has a format version that this build does not read.
    #[error("its format is '{found}', and this build reads format '{}': use the build that wrote it, or a newer one", char::from(MAGIC[15]))]
    Newer {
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
    Longer {
        /// The offset at which the file should end.
        end: u64,
    },
    /// The data outside the pieces is damaged.
    #[error("it is damaged: {what}")]
    Damaged {
        /// A description of the damage.
        what: String,
    },
    /// A piece is damaged.
    #[error(transparent)]
    Piece(#[from] SnapshotError),
}

/// The part of the file that the decoder expects next.
enum Expect {
    Magic,
    Length,
    Piece(usize),
    Padding(usize),
    Checksum,
    Nothing,
}

/// A streaming decoder that verifies the order of pieces, their checksums, the totals and the end of the file.
pub struct Decoder {
    expect: Expect,
    held: Vec<u8>,
    sum: Context,
    /// Bytes decoded so far.
    len: u64,
    verifier: SnapshotVerifier,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder {
            expect: Expect::Magic,
            held: Vec::new(),
            sum: Context::new(&SHA256),
            len: 0,
            verifier: SnapshotVerifier::new(),
        }
    }
}

impl Decoder {
    /// Decodes the next bytes. Calls `piece` for each complete piece and `row` for every row.
    ///
    /// After an error, the caller must discard all rows that it has received.
    pub fn take(
        &mut self,
        bytes: &[u8],
        piece: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
        row: &mut RowVisitor<'_>,
    ) -> Result<(), Fault> {
        self.held.extend_from_slice(bytes);
        let held = std::mem::take(&mut self.held);
        let mut rest = &held[..];
        while let Some((now, later)) = self.wanted().and_then(|wanted| rest.split_at_checked(wanted)) {
            rest = later;
            if !matches!(self.expect, Expect::Checksum) {
                self.sum.update(now);
            }
            self.len += now.len() as u64;
            self.expect = self.understand(now, piece, row)?;
        }
        if matches!(self.expect, Expect::Nothing) && !rest.is_empty() {
            return Err(Fault::Longer { end: self.len });
        }
        self.held = rest.to_vec();
        Ok(())
    }

    /// Returns the header of the file, once the first piece has been decoded.
    #[must_use]
    pub fn header(&self) -> Option<&SnapshotHeader> {
        self.verifier.header()
    }

    /// Checks that the file is complete.
    ///
    /// # Errors
    /// [`Fault::Truncated`].
    pub fn finish(self) -> Result<SnapshotSummary, Fault> {
        match (self.expect, self.verifier.summary()) {
            (Expect::Nothing, Some(summary)) => Ok(summary.clone()),
            _ => Err(Fault::Truncated {
                bytes: self.len + self.held.len() as u64,
            }),
        }
    }

    /// Returns the length of the next part, or `None` at the end of the file.
    fn wanted(&self) -> Option<usize> {
        match self.expect {
            Expect::Magic => Some(MAGIC.len()),
            Expect::Length => Some(4),
            Expect::Piece(len) | Expect::Padding(len) => Some(len),
            Expect::Checksum => Some(CHECKSUM),
            Expect::Nothing => None,
        }
    }

    fn understand(
        &mut self,
        bytes: &[u8],
        piece: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
        row: &mut RowVisitor<'_>,
    ) -> Result<Expect, Fault> {
        let damaged = |what: String| Fault::Damaged { what };
        Ok(match self.expect {
            Expect::Magic => {
                let (name, version) = bytes.split_at(MAGIC.len() - 1);
                if bytes == ETCD {
                    return Err(Fault::Etcd);
                }
                if name != &MAGIC[..MAGIC.len() - 1] {
                    return Err(Fault::Stranger);
                }
                if version[0] != MAGIC[MAGIC.len() - 1] {
                    return Err(Fault::Newer {
                        found: char::from(version[0]),
                    });
                }
                Expect::Length
            }
            Expect::Length => {
                let len = u32::from_le_bytes(bytes.try_into().expect("a length field has four bytes")) as usize;
                let ended = self.verifier.summary().is_some();
                match (len, ended) {
                    (0, true) => Expect::Padding((self.len.next_multiple_of(BLOCK) - self.len) as usize),
                    (0, false) => return Err(damaged("pieces are missing at its end".to_owned())),
                    (_, true) => return Err(damaged("there is a piece after the last one".to_owned())),
                    (1..=MAX_PIECE_BYTES, false) => Expect::Piece(len),
                    _ => return Err(damaged(format!("a piece has the invalid length {len}"))),
                }
            }
            Expect::Piece(_) => {
                self.verifier.take(bytes, row)?;
                self.header().map_or(Ok(()), |header| check_progress(header.progress))?;
                piece(bytes)?;
                Expect::Length
            }
            Expect::Padding(_) => {
                if bytes.iter().any(|byte| *byte != 0) {
                    return Err(damaged("the padding at its end is not zero".to_owned()));
                }
                Expect::Checksum
            }
            Expect::Checksum => {
                if self.sum.clone().finish().as_ref() != bytes {
                    return Err(damaged("its checksum does not match its content".to_owned()));
                }
                Expect::Nothing
            }
            Expect::Nothing => unreachable!("the file has ended"),
        })
    }
}

/// Rejects a slot or revisions that no store can have, because readers do arithmetic on them.
fn check_progress(progress: ApplyProgress) -> Result<(), Fault> {
    let (slot, revision, compacted) = (progress.applied.0, progress.revision.0, progress.compacted);
    if slot <= MAX_SLOT && revision >= Revision::FIRST.0 && (-1..=revision).contains(&compacted) {
        return Ok(());
    }
    Err(Fault::Damaged {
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

    fn decode(slot: u64, revision: i64, compacted: i64) -> Result<(), Fault> {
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
        let file = Encoder::default().piece(&composer.finish().payload);
        Decoder::default().take(&file, &mut |_| Ok(()), &mut |_, _| Ok(()))
    }

    #[test]
    fn a_file_with_correct_checksums_and_impossible_numbers_is_damaged() {
        assert_eq!(decode(0, 1, -1), Ok(()));
        assert_eq!(decode(9, 5, 5), Ok(()));
        for (slot, revision, compacted) in [(1, i64::MIN, -1), (1, 0, -1), (1, 5, 6), (1, 5, -2), (u64::MAX, 5, 0)] {
            let decoded = decode(slot, revision, compacted);
            assert!(
                matches!(decoded, Err(Fault::Damaged { .. })),
                "{slot} {revision} {compacted}: {decoded:?}"
            );
        }
    }
}
