//! Reads a snapshot of the tables piece by piece.

use super::header::{RunningTotals, SnapshotHeader, SnapshotOrigin};
use super::piece::{Piece, PieceWriter};
use crate::machine::auth::{SecretHasher, seal_row};
use crate::machine::{ApplyProgress, CompactionFilter, configurations};
use crate::tables::{LOCAL_PREFIX, ScanStep, TablesError, TablesSnapshot};

/// Approximate size of a piece. A single row may be longer.
pub const PIECE_BYTES: usize = 1 << 20;

/// Reads the pieces of one state. It remembers where each piece starts, so that any piece can be read again.
pub struct SnapshotSource<F> {
    frozen: F,
    header: SnapshotHeader,
    piece_bytes: usize,
    /// For a backup: the function that hashes the token signing secret.
    seal: Option<SecretHasher>,
    /// The start position of each piece read so far, followed by that of the next piece.
    starts: Vec<PieceStart>,
    /// The number of pieces, once it is known.
    pieces: Option<u64>,
}

/// Where a piece begins.
struct PieceStart {
    key: Vec<u8>,
    /// The totals over all earlier rows.
    sums: RunningTotals,
}

impl<F: TablesSnapshot> SnapshotSource<F> {
    /// Creates a source for `frozen`, which has about `estimated_rows` rows, with pieces of about `piece_bytes`. All
    /// nodes must use the same piece size to produce equal pieces; see [`PIECE_BYTES`].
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
        piece_bytes: usize,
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
        let first = PieceStart {
            key: Vec::new(),
            sums: RunningTotals::start(&header),
        };
        Ok(SnapshotSource {
            frozen,
            header,
            piece_bytes,
            seal: None,
            starts: vec![first],
            pieces: None,
        })
    }

    /// Makes this source hash the token signing secret, so that readers of a backup cannot sign tokens.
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

    /// Returns the piece with this number, or `None` if the snapshot has fewer pieces. Skipping ahead reads all pieces
    /// in between.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the state cannot be read.
    pub fn piece(&mut self, number: u64) -> Result<Option<Piece>, TablesError> {
        let reached = |starts: &[PieceStart]| starts.len() as u64 - 1;
        while self.pieces.is_none() && number > reached(&self.starts) {
            self.read(reached(&self.starts))?;
        }
        if self.pieces.is_some_and(|pieces| number >= pieces) {
            return Ok(None);
        }
        self.read(number).map(Some)
    }

    /// Reads a piece whose start position is known, and records the start position of the next piece.
    fn read(&mut self, number: u64) -> Result<Piece, TablesError> {
        let head = if number == 0 { self.header.encode() } else { Vec::new() };
        let at = usize::try_from(number).expect("its start is in memory");
        let start = &self.starts[at];
        let mut sums = start.sums;
        let mut writer = PieceWriter::new(number, self.header.progress.applied.0, &head, self.piece_bytes);
        let mut next = None;
        let limit = self.piece_bytes;
        // The filter needs no state from earlier pieces. A piece starts with a row that compaction keeps, so the
        // preceding versions of that key are all newer than the compacted revision, and hide no rows.
        let mut leftovers = CompactionFilter::new(self.header.progress.compacted);
        self.frozen.scan(&start.key, None, &mut |key, value| {
            if key.first() == Some(&LOCAL_PREFIX) {
                return ScanStep::Seek(vec![LOCAL_PREFIX + 1]);
            }
            // Nodes collect garbage at different times, which must not affect a snapshot.
            if leftovers.drops(key, value) {
                return ScanStep::Next;
            }
            let value = match self.seal {
                Some(seal) => seal_row(key, value, seal),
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
            self.pieces = Some(number + 1);
            return Ok(writer.finish(Some(&sums.encode())));
        };
        if self.starts.len() == at + 1 {
            self.starts.push(PieceStart { key, sums });
        }
        Ok(writer.finish(None))
    }
}
