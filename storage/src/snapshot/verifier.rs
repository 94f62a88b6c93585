//! Verifies the chunks of a snapshot in order.

use super::chunk::{self, DecodedChunk};
use super::error::SnapshotError;
use super::header::{SnapshotHeader, SnapshotSummary, SnapshotTotals};
use crate::machine::keys::META;
use crate::machine::{ApplyProgress, CompactionFilter};
use crate::tables::{LOCAL_PREFIX, TablesError};

/// A callback that receives the key and value of each row.
pub type RowVisitor<'r> = dyn FnMut(&[u8], &[u8]) -> Result<(), TablesError> + 'r;

/// Verifies a snapshot while its chunks arrive. Rows of a rejected chunk may already have been passed on, so the caller
/// must discard everything after an error. The verifier then accepts no more chunks.
#[derive(Default)]
pub struct SnapshotVerifier {
    next: u64,
    state: Option<VerifierState>,
    summary: Option<SnapshotSummary>,
    error: Option<SnapshotError>,
}

struct VerifierState {
    header: SnapshotHeader,
    sums: SnapshotTotals,
    last_key: Vec<u8>,
    leftovers: CompactionFilter,
    /// The progress that was decoded from the snapshot's progress row. It must match the progress in the header.
    progress: ApplyProgress,
}

/// The result of accepting a chunk.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct AcceptedChunk {
    /// The number of the chunk.
    pub number: u64,
    /// Whether this was the last chunk, and the whole snapshot is verified.
    pub complete: bool,
}

impl SnapshotVerifier {
    /// Creates a verifier that expects the first chunk.
    #[must_use]
    pub fn new() -> SnapshotVerifier {
        SnapshotVerifier::default()
    }

    /// Verifies the next chunk, and passes its rows to `row` in order.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`]. All later calls return the same error.
    pub fn take(&mut self, payload: &[u8], row: &mut RowVisitor<'_>) -> Result<AcceptedChunk, SnapshotError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        let taken = self.verify_chunk(payload, row);
        if let Err(error) = &taken {
            self.error = Some(error.clone());
        }
        taken
    }

    /// Returns the snapshot's header, once the first chunk has arrived.
    #[must_use]
    pub fn header(&self) -> Option<&SnapshotHeader> {
        self.state.as_ref().map(|state| &state.header)
    }

    /// Returns the number of rows and bytes received so far.
    #[must_use]
    pub fn taken(&self) -> (u64, u64) {
        self.state
            .as_ref()
            .map_or((0, 0), |state| (state.sums.rows, state.sums.bytes))
    }

    /// Returns the summary, after the last chunk and all checks.
    #[must_use]
    pub fn summary(&self) -> Option<&SnapshotSummary> {
        self.summary.as_ref()
    }

    fn verify_chunk(&mut self, payload: &[u8], row: &mut RowVisitor<'_>) -> Result<AcceptedChunk, SnapshotError> {
        let number = self.next;
        let damaged = |what: String| SnapshotError::Damaged { number, what };
        let parts = chunk::parse(payload, number)?;
        if self.summary.is_some() || parts.number != number {
            return Err(SnapshotError::Misplaced {
                expected: number,
                found: parts.number,
            });
        }
        if number == 0 {
            let header =
                SnapshotHeader::decode(parts.head).ok_or_else(|| damaged("its header is invalid".to_owned()))?;
            self.state = Some(VerifierState {
                sums: SnapshotTotals::start(&header),
                last_key: Vec::new(),
                leftovers: CompactionFilter::new(header.progress.compacted),
                progress: ApplyProgress::START,
                header,
            });
        } else if !parts.head.is_empty() {
            return Err(damaged("it has a header, which only the first piece has".to_owned()));
        }
        let state = self.state.as_mut().expect("the first piece was accepted");
        state.verify_rows(&parts, number, row)?;
        if parts.last {
            self.summary = Some(state.finish(&parts).map_err(damaged)?);
        } else if !parts.tail.is_empty() {
            return Err(damaged("it has totals, which only the last piece has".to_owned()));
        }
        self.next += 1;
        Ok(AcceptedChunk {
            number,
            complete: parts.last,
        })
    }
}

impl VerifierState {
    fn verify_rows(
        &mut self,
        parts: &DecodedChunk<'_>,
        number: u64,
        row: &mut RowVisitor<'_>,
    ) -> Result<(), SnapshotError> {
        let slot = self.header.progress.applied;
        if parts.slot != slot.0 {
            return Err(SnapshotError::Foreign {
                what: format!(
                    "piece {number} belongs to slot {}, but the snapshot to slot {slot}",
                    parts.slot
                ),
            });
        }
        let damaged = |what: String| SnapshotError::Damaged { number, what };
        for (key, value) in &parts.rows {
            if self.sums.rows > 0 && *key <= self.last_key.as_slice() {
                return Err(damaged(format!("the row {key:?} is not in order")));
            }
            if key.first() == Some(&LOCAL_PREFIX) {
                return Err(damaged(format!("the row {key:?} is private to another node")));
            }
            if self.leftovers.drops(key, value) {
                return Err(damaged(format!("the row {key:?} is older than the compaction allows")));
            }
            if *key == META {
                self.progress = ApplyProgress::decode(value)?;
            }
            self.last_key.clear();
            self.last_key.extend_from_slice(key);
            self.sums.add(key, value);
            row(key, value)?;
        }
        Ok(())
    }

    /// Returns the summary, if the final totals and the header match the rows.
    fn finish(&self, parts: &DecodedChunk<'_>) -> Result<SnapshotSummary, String> {
        let declared = SnapshotTotals::decode(parts.tail).ok_or("its totals are invalid")?;
        if declared != self.sums {
            return Err(format!(
                "the final totals are {declared:?}, but those of the pieces are {:?}",
                self.sums
            ));
        }
        if self.progress != self.header.progress {
            return Err(format!(
                "the header has {:?}, but the rows have {:?}",
                self.header.progress, self.progress
            ));
        }
        Ok(SnapshotSummary {
            header: self.header.clone(),
            rows: declared.rows,
            bytes: declared.bytes,
            checksum: declared.checksum,
        })
    }
}
