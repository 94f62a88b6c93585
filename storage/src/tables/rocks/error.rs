//! Converts RocksDB's errors into errors of the tables.

use std::path::Path;

use crate::manifest;
use crate::tables::TablesError;

/// Converts a failed `MANIFEST` check into a [`TablesError`]. RocksDB might loop forever on a damaged `MANIFEST`.
pub(super) fn manifest_error(place: &Path, fault: manifest::ManifestError) -> TablesError {
    match fault {
        manifest::ManifestError::Damaged(what) => TablesError::Damaged {
            what: format!("{}: {what}", place.display()),
        },
        manifest::ManifestError::Unreadable(error) => TablesError::Engine {
            place: place.display().to_string(),
            verb: "opened",
            reason: error.to_string(),
        },
    }
}

/// RocksDB has no error code for a missing file.
pub(super) fn reports_missing_file(reason: &str) -> bool {
    reason.contains("No such file") || reason.contains("does not exist")
}

/// Classifies errors of opening tables: damage, which a retry cannot repair, and all others.
pub(super) fn open_error(place: &Path, error: &rocksdb::Error) -> TablesError {
    let reason = error.to_string();
    let gone = reports_missing_file(&reason);
    match error.kind() {
        rocksdb::ErrorKind::Corruption => TablesError::Damaged { what: reason },
        rocksdb::ErrorKind::IOError | rocksdb::ErrorKind::InvalidArgument if gone => {
            TablesError::Damaged { what: reason }
        }
        _ => rocks_error(place, "opened", error),
    }
}

pub(crate) fn rocks_error(place: &Path, verb: &'static str, error: &rocksdb::Error) -> TablesError {
    match error.kind() {
        rocksdb::ErrorKind::Corruption => TablesError::Damaged {
            what: format!("{} cannot be {verb}: {error}", place.display()),
        },
        // `Tables::interrupt` has cancelled the background work that this operation waited for.
        rocksdb::ErrorKind::ShutdownInProgress => TablesError::Closing,
        _ => TablesError::Engine {
            place: place.display().to_string(),
            verb,
            reason: error.to_string(),
        },
    }
}
