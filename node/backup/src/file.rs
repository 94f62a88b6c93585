//! Reads and verifies a snapshot file.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde::Serialize;
use storage::machine::LiveKeyCount;
use storage::snapshot::{RowVisitor, SnapshotError, SnapshotHeader, SnapshotSummary};

use super::BackupFileError;
use super::MAGIC;
use super::decoder::Decoder;

/// The size of the read buffer.
const READ_BUFFER_BYTES: usize = 1 << 20;

/// A summary of a fully verified snapshot file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct BackupSummary {
    /// The name of the cluster.
    pub cluster: String,
    /// The cluster ID.
    pub cluster_id: u64,
    /// The last slot that is applied to the state.
    pub slot: u64,
    /// The store's revision at that slot.
    pub revision: i64,
    /// The oldest readable revision; 0 if the store was never compacted.
    pub compacted: i64,
    /// The number of keys that exist at the store's revision.
    pub keys: u64,
    /// The number of rows: key versions and the state machine's own metadata.
    pub rows: u64,
    /// The size of the file in bytes.
    pub bytes: u64,
    /// A hash of the rows, which is equal for equal states.
    pub checksum: String,
}

/// Reads and verifies a snapshot file, and calls `piece` with the bytes of each chunk.
pub fn read(
    path: &Path,
    chunk: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
) -> Result<BackupSummary, BackupFileError> {
    scan(path, chunk, &mut |_, _| Ok(())).map(|(facts, _)| facts)
}

/// Reads and verifies a snapshot file, and calls `piece` for each chunk and `take` for every row. After an error, the
/// caller must discard all rows.
pub(super) fn scan(
    path: &Path,
    chunk: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
    take: &mut RowVisitor<'_>,
) -> Result<(BackupSummary, SnapshotHeader), BackupFileError> {
    let invalid = |cause| BackupFileError::InvalidSnapshot {
        path: path.to_owned(),
        cause,
    };
    let mut file = File::open(path).map_err(BackupFileError::io(path))?;
    let (mut decoder, mut keys, mut bytes) = (Decoder::default(), LiveKeyCount::default(), 0);
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    loop {
        let count = file.read(&mut buffer).map_err(BackupFileError::io(path))?;
        if count == 0 {
            break;
        }
        bytes += count as u64;
        let mut row = |key: &[u8], value: &[u8]| {
            keys.row(key, value);
            take(key, value)
        };
        decoder.feed(&buffer[..count], chunk, &mut row).map_err(invalid)?;
    }
    let summary = decoder.finish().map_err(invalid)?;
    Ok((facts(&summary, keys.keys(), bytes), summary.header))
}

/// Returns the header of a snapshot, or `None` if its first chunk is unreadable, encrypted or damaged.
pub(super) fn read_header(mut file: impl Read) -> Option<SnapshotHeader> {
    let (mut decoder, mut buffer) = (Decoder::default(), vec![0; READ_BUFFER_BYTES]);
    while decoder.header().is_none() {
        let count = file.read(&mut buffer).ok().filter(|count| *count > 0)?;
        decoder
            .feed(&buffer[..count], &mut |_| Ok(()), &mut |_, _| Ok(()))
            .ok()?;
    }
    decoder.header().cloned()
}

/// Builds the summary of a verified snapshot with this number of keys and this file size.
pub(super) fn facts(summary: &SnapshotSummary, keys: u64, bytes: u64) -> BackupSummary {
    let SnapshotHeader { origin, progress, .. } = &summary.header;
    BackupSummary {
        cluster: origin.cluster.clone(),
        cluster_id: origin.cluster_id.0,
        slot: progress.applied.0,
        revision: progress.revision.0,
        compacted: progress.compacted.max(0),
        keys,
        rows: summary.rows,
        bytes,
        checksum: format!("{:016x}", summary.checksum),
    }
}

/// Returns whether a file begins like a snapshot of any format version.
pub(super) fn is_snapshot(path: &Path) -> Result<bool, BackupFileError> {
    let name = &MAGIC[..MAGIC.len() - 1];
    let mut start = Vec::new();
    let file = File::open(path).and_then(|file| file.take(name.len() as u64).read_to_end(&mut start));
    file.map_err(BackupFileError::io(path))?;
    Ok(start == name)
}
