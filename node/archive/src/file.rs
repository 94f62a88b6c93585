//! A snapshot in a file, read and checked.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use serde::Serialize;
use storage::machine::KeyCount;
use storage::snapshot::{Header, SnapshotError, Summary, TakeRow};

use super::MAGIC;
use super::decoder::Decoder;

/// Bytes read at once.
const READ: usize = 1 << 20;

/// The content of a completely checked file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Facts {
    /// The name of its cluster.
    pub cluster: String,
    /// Its number.
    pub cluster_id: u64,
    /// The applied slot of its state.
    pub slot: u64,
    /// The store's revision then.
    pub revision: i64,
    /// The oldest revision that can be read from it; 0 if the store was never compacted.
    pub compacted: i64,
    /// Keys that exist at its revision.
    pub keys: u64,
    /// Rows: versions of keys, and the state machine's own numbers.
    pub rows: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// Hash over the rows: equal for equal states.
    pub checksum: String,
}

/// Reads and checks a file; shows the bytes of each piece.
///
/// # Errors
/// A sentence.
pub fn read(path: &Path, piece: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>) -> Result<Facts, String> {
    scan(path, piece, &mut |_, _| Ok(())).map(|(facts, _)| facts)
}

/// Reads and checks a file; shows each piece and every row. After an error, discard all rows.
///
/// # Errors
/// A sentence.
pub(super) fn scan(
    path: &Path,
    piece: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
    take: &mut TakeRow<'_>,
) -> Result<(Facts, Header), String> {
    let named = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let mut file = File::open(path).map_err(|error| named(&error))?;
    let (mut decoder, mut keys, mut bytes) = (Decoder::default(), KeyCount::default(), 0);
    let mut buffer = vec![0; READ];
    loop {
        let count = file.read(&mut buffer).map_err(|error| named(&error))?;
        if count == 0 {
            break;
        }
        bytes += count as u64;
        let mut row = |key: &[u8], value: &[u8]| {
            keys.row(key, value);
            take(key, value)
        };
        decoder
            .take(&buffer[..count], piece, &mut row)
            .map_err(|fault| named(&fault))?;
    }
    let summary = decoder.finish().map_err(|fault| named(&fault))?;
    Ok((facts(&summary, keys.keys(), bytes), summary.header))
}

/// The summary of a verified snapshot with this number of keys, in a file of this size.
pub(super) fn facts(summary: &Summary, keys: u64, bytes: u64) -> Facts {
    let Header { origin, progress, .. } = &summary.header;
    Facts {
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

/// Whether a file begins like a snapshot of any version.
///
/// # Errors
/// A sentence: it cannot be read.
pub(super) fn is_snapshot(path: &Path) -> Result<bool, String> {
    let name = &MAGIC[..MAGIC.len() - 1];
    let mut start = Vec::new();
    let file = File::open(path).and_then(|file| file.take(name.len() as u64).read_to_end(&mut start));
    file.map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(start == name)
}
