//! The fuzz target for backup files, Synod's and etcd's.
//!
//! The first byte of an input selects how the remaining bytes are interpreted. Checksums would reject most mutations,
//! so the target adds correct checksums to every kind of input except a raw file.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use paxos::{ClusterId, Slot};
use quorum::Epoch;
use ring::digest::{SHA256, digest};
use storage::machine::{ApplyProgress, BootstrapOptions, Revision, progress_row};
use storage::snapshot::{SnapshotBuilder, SnapshotHeader, SnapshotOrigin, SnapshotVerifier};

use super::backup_file::BackupFile;
use super::convert::{SORT_MEMORY_BYTES, bumped_progress};
use super::{BackupFileError, CHECKSUM_BYTES, Encoder, Exporter, RestoreSteps, file, seal};

/// An unmodified file of either format.
const RAW_FILE: u8 = 0;
/// An etcd backup without its checksum.
const ETCD_PAGES: u8 = 1;
/// A snapshot that consists of a single chunk, without that chunk's checksum.
const CHUNK: u8 = 2;
/// The content of a snapshot: revision i64 | compacted i64 | rows, each key length u8 | value length u8 | key | value.
const ROWS: u8 = 3;

const MAX_REQUEST_BYTES: usize = 16 << 10;

const ETCD_BACKUPS: [&[u8]; 3] = [
    include_bytes!("../../../storage/etcd/tests/golden/etcd-3.4.db"),
    include_bytes!("../../../storage/etcd/tests/golden/etcd-3.5.db"),
    include_bytes!("../../../storage/etcd/tests/golden/etcd-3.5-bumped.db"),
];

/// Runs one input; returns whether it is a backup that can be restored.
///
/// # Panics
/// If the code under test violates a property.
pub fn run(input: &[u8]) -> bool {
    let bytes = match input {
        [RAW_FILE, file @ ..] => file.to_vec(),
        [ETCD_PAGES, pages @ ..] => [pages, digest(&SHA256, pages).as_ref()].concat(),
        [CHUNK, chunk @ ..] => snapshot_file([[chunk, &crc32c::crc32c(chunk).to_le_bytes()].concat()]),
        [ROWS, rows @ ..] => snapshot_file(compose(rows).unwrap_or_default()),
        _ => return false,
    };
    let file = TemporaryFile::new(&bytes);
    export(&file.0);
    // Half of the inputs are restored with a raised revision.
    let Ok(steps) = RestoreSteps::check(&file.0, input.len() as u64 % 2, MAX_REQUEST_BYTES) else {
        return false;
    };
    steps
        .for_each_remaining::<BackupFileError>(&mut |_| Ok(()))
        .expect("a checked file can be read again");
    true
}

/// Reads a snapshot in the same way as a restore and a conversion to an etcd backup do.
fn export(path: &Path) {
    let mut exporter = Exporter::new(&std::env::temp_dir(), SORT_MEMORY_BYTES);
    let founding = BootstrapOptions { bump: 0, seal };
    let scanned = file::scan(path, &mut |_| Ok(()), &mut |key, value| {
        // Each of the two readers may reject a row that the other accepts.
        let _ = founding.row(key, value);
        exporter.row(key, value)
    });
    let progress = scanned.and_then(|(_, header)| bumped_progress(header.progress, 0));
    if let Ok(Ok((backup, facts))) = progress.map(|progress| exporter.finish(progress)) {
        let mut written = Vec::new();
        if backup.write(&mut written).is_ok() {
            assert_eq!(written.len() as u64, facts.bytes);
        }
    }
}

fn snapshot_file(chunks: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let (mut encoder, mut file) = (Encoder::default(), Vec::new());
    for chunk in chunks {
        file.extend(encoder.chunk(&chunk));
    }
    file.extend(encoder.finish());
    file
}

/// Builds the chunks for an input of the form [`ROWS`].
fn compose(input: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (revision, input) = input.split_first_chunk()?;
    let (compacted, mut input) = input.split_first_chunk()?;
    let progress = ApplyProgress {
        applied: Slot(1),
        revision: Revision(i64::from_le_bytes(*revision)),
        digest: 0,
        compacted: i64::from_le_bytes(*compacted),
    };
    let (progress_key, progress_value) = progress_row(progress, false);
    let mut rows = BTreeMap::new();
    while let [key_length, value_length, rest @ ..] = input
        && let Some((key, rest)) = rest.split_at_checked(usize::from(*key_length))
        && let Some((value, rest)) = rest.split_at_checked(usize::from(*value_length))
    {
        rows.insert(key, value);
        input = rest;
    }
    rows.insert(&progress_key[..], &progress_value[..]);
    let origin = SnapshotOrigin {
        cluster: "fuzz".to_owned(),
        cluster_id: ClusterId(1),
        epoch: Epoch(1),
    };
    let mut composer = SnapshotBuilder::new(&SnapshotHeader {
        origin,
        progress,
        estimated_rows: 0,
    });
    let mut chunks: Vec<_> = rows
        .iter()
        .filter_map(|(key, value)| composer.push(key, value))
        .collect();
    chunks.push(composer.finish());
    Some(chunks.iter().map(|chunk| chunk.payload.to_vec()).collect())
}

/// Returns the seed inputs: backups from real etcd servers, in each form.
///
/// # Panics
/// If one of the backups cannot be converted.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for backup in ETCD_BACKUPS {
        let file = TemporaryFile::new(backup);
        let (mut verifier, mut chunk, mut rows) = (SnapshotVerifier::new(), Vec::new(), Vec::new());
        let saved = BackupFile::open(&file.0, &std::env::temp_dir()).expect("an etcd backup");
        let read = saved.read(&mut |bytes| {
            chunk = bytes.to_vec();
            let taken = verifier.take(bytes, &mut |key, value| {
                if let (Ok(key_length), Ok(value_length)) = (u8::try_from(key.len()), u8::try_from(value.len())) {
                    rows.extend([&[key_length, value_length], key, value].concat());
                }
                Ok(())
            });
            taken.map(drop)
        });
        read.expect("a valid etcd backup");
        let progress = verifier.header().expect("a piece was read").progress;
        let numbers = [progress.revision.0, progress.compacted].map(i64::to_le_bytes).concat();
        seeds.extend([
            [&[ETCD_PAGES], &backup[..backup.len() - CHECKSUM_BYTES]].concat(),
            [&[CHUNK], &chunk[..chunk.len() - size_of::<u32>()]].concat(),
            [vec![ROWS], numbers, rows].concat(),
            [vec![RAW_FILE], snapshot_file([chunk])].concat(),
            [&[RAW_FILE], backup].concat(),
        ]);
    }
    seeds
}

/// A temporary file named after the process ID, so a process can have only one at a time.
struct TemporaryFile(PathBuf);

impl TemporaryFile {
    fn new(bytes: &[u8]) -> TemporaryFile {
        let path = std::env::temp_dir().join(format!("synod-fuzz-{}", std::process::id()));
        fs::write(&path, bytes).expect("the temporary directory is writable");
        TemporaryFile(path)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_can_be_restored() {
        for (index, seed) in seeds().iter().enumerate() {
            assert!(run(seed), "seed {index}");
        }
    }
}
