//! The local list of the keyspaces for which this node has had a CA file.
//!
//! The list keeps such a keyspace closed after the loss of its file, for as long as the requirement is not replicated:
//! while the keyspace has no quorum.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, RwLock};
use settings::join::write_atomically;

use super::TlsError;

/// The file in the data directory, with one keyspace per line.
pub const TENANTS_FILE: &str = "tenants.txt";

/// The list, and its file.
#[derive(Debug)]
pub(super) struct TenantList {
    data_dir: PathBuf,
    /// Requests read this set, so its lock is never held during I/O.
    names: RwLock<BTreeSet<String>>,
    /// The content of the file.
    persisted: Mutex<BTreeSet<String>>,
}

impl TenantList {
    pub(super) fn open(data_dir: &Path) -> Result<TenantList, TlsError> {
        let path = data_dir.join(TENANTS_FILE);
        let names = match fs::read_to_string(&path) {
            Ok(text) => text.split_whitespace().map(str::to_owned).collect(),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => BTreeSet::new(),
            // The whole data directory is inaccessible. Opening the store fails too, with a better message.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && path.symlink_metadata().is_err() => {
                BTreeSet::new()
            }
            Err(error) => return Err(TlsError::TenantList { path, error }),
        };
        Ok(TenantList {
            data_dir: data_dir.to_owned(),
            names: RwLock::new(names.clone()),
            persisted: Mutex::new(names),
        })
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.names.read().clone()
    }

    pub(super) fn contains(&self, keyspace: &str) -> bool {
        self.names.read().contains(keyspace)
    }

    /// Adds or removes a keyspace, in memory only.
    pub(super) fn set(&self, keyspace: &str, is_listed: bool) {
        let mut names = self.names.write();
        if is_listed {
            names.insert(keyspace.to_owned());
        } else {
            names.remove(keyspace);
        }
    }

    /// Writes the file if the list has changed.
    pub(super) fn persist(&self) -> Result<(), TlsError> {
        let mut persisted = self.persisted.lock();
        let names = self.names();
        if *persisted != names {
            let text: String = names.iter().flat_map(|name| [name, "\n"]).collect();
            write_atomically(&self.data_dir, TENANTS_FILE, &text).map_err(|error| TlsError::TenantListWrite {
                path: self.data_dir.join(TENANTS_FILE),
                error,
            })?;
            *persisted = names;
        }
        Ok(())
    }
}
