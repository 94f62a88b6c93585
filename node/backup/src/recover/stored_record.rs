//! Reads what a node's data directory says about online recoveries.

use std::path::{Path, PathBuf};
use std::{fs, io};

use control::recovery::{DiskRecord, Lineage, RecoveryRecord};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use storage::files::optional;
use storage::{RecoveredDisk, Store};

use crate::RecoverError;

/// The content of a [`DiskRecord`].
pub(super) struct StoredRecord<'d> {
    dir: &'d Path,
    own: Option<RecoveryRecord>,
    fenced_by: Option<RecoveryRecord>,
}

#[derive(Deserialize)]
struct FenceMarker {
    record: RecoveryRecord,
}

/// Reads data directories, their directories `fenced/ID`, or copies of either.
pub(super) fn read_records(directories: &[PathBuf]) -> Result<Vec<StoredRecord<'_>>, RecoverError> {
    directories.iter().map(|dir| read_record(dir)).collect()
}

/// R19: returns the common history of `disks`, whose directories have the `stored` records.
pub(super) fn find_lineage<'s>(
    disks: &[RecoveredDisk],
    stored: &'s [StoredRecord],
) -> Result<Lineage<'s>, RecoverError> {
    let records = disks.iter().zip(stored).map(|(disk, stored)| DiskRecord {
        node: disk.identity().node,
        record: stored.own.as_ref(),
        fenced_by: stored.fenced_by.as_ref(),
    });
    Lineage::of(&Vec::from_iter(records)).map_err(|mixed| RecoverError::MixedHistories {
        included: stored[mixed.included].dir.to_owned(),
        excluded: stored[mixed.excluded].dir.to_owned(),
    })
}

fn read_record(dir: &Path) -> Result<StoredRecord<'_>, RecoverError> {
    let file = dir.join(RecoveryRecord::FILE_NAME);
    let is_marked = read_json(&file)?.is_some_and(|json: serde_json::Value| json[RecoveryRecord::FENCED_FIELD] == true);
    let (own, fenced_by) = match read_json(&file)? {
        Some(record) if is_marked || is_fenced_by(dir, &record) => {
            (read_json(&dir.join(RecoveryRecord::OWN_FILE_NAME))?, Some(record))
        }
        own => {
            // A node writes this marker before it moves its data.
            let marker = read_json(&dir.join(Store::FENCED_DIR).join(Store::FENCE_MARKER))?;
            (own, marker.map(|FenceMarker { record }| record))
        }
    };
    Ok(StoredRecord { dir, own, fenced_by })
}

/// Recognizes a directory that release 0.5 has fenced. A copy may have another name, or lack its journal.
fn is_fenced_by(dir: &Path, record: &RecoveryRecord) -> bool {
    let has_name = |dir: PathBuf| {
        dir.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(&record.name()))
    };
    fs::canonicalize(dir).is_ok_and(has_name)
        || Store::owner(dir).is_ok_and(|owner| record.excludes(owner.node, owner.incarnation))
}

fn read_json<T: DeserializeOwned>(file: &Path) -> Result<Option<T>, RecoverError> {
    let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(io::Error::other);
    optional(fs::read(file).and_then(parse)).map_err(|cause| RecoverError::UnreadableRecord {
        file: file.to_owned(),
        cause,
    })
}
