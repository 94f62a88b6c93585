//! Loads the CAs of individual keyspaces from `client_tls.keyspace_ca_dir`: `orders.pem` is the CA of `orders`.
//!
//! Without its CA file, a keyspace would accept the clients of all other keyspaces. The node therefore records in its
//! data directory which keyspaces have had a CA, and rejects all clients of such a keyspace if the CA file is missing,
//! unreadable or misnamed. To remove the CA of `orders` on purpose, an administrator must create the file
//! `orders.none`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use settings::CredentialDirectory;
use settings::join::write_atomically;
use settings::keyspace::DEFAULT;
use tracing::warn;

use super::TlsError;
use crate::edge::keyspace_selector::KeyspaceResolver;

/// The file in the data directory that lists the keyspaces that have had a CA, one per line.
const TENANTS_FILE: &str = "tenants.txt";

/// The directory of keyspace CAs, and the record of which keyspaces require one.
#[derive(Debug)]
pub(super) struct KeyspaceCaDirectory {
    directory: CredentialDirectory,
    data_dir: PathBuf,
    record: Mutex<TenantRecord>,
}

#[derive(Debug)]
struct TenantRecord {
    required: BTreeSet<String>,
    /// The keyspaces that are currently listed in [`TENANTS_FILE`].
    persisted: BTreeSet<String>,
}

/// The contents of the CA directory at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyspaceCas {
    /// For each keyspace that requires a CA: the content of its file, or the reason why it is unavailable.
    pub(super) by_keyspace: BTreeMap<String, Result<Vec<u8>, String>>,
    /// The keyspaces that have a file `NAME.none`.
    pub(super) waived: BTreeSet<String>,
    /// Warnings to log: one for each file that applies to no keyspace, and one if [`TENANTS_FILE`] could not be
    /// written.
    pub(super) warnings: Vec<String>,
}

impl KeyspaceCaDirectory {
    /// Loads the list of keyspaces that require a CA from `data_dir`.
    pub(super) fn open(directory: &CredentialDirectory, data_dir: &Path) -> Result<KeyspaceCaDirectory, TlsError> {
        let kept = read_tenants_file(data_dir)?;
        Ok(KeyspaceCaDirectory {
            directory: directory.to_owned(),
            data_dir: data_dir.to_owned(),
            record: Mutex::new(TenantRecord {
                required: kept.clone(),
                persisted: kept,
            }),
        })
    }

    /// Adds a keyspace to the record. The next [`KeyspaceCaDirectory::read`] stores it.
    pub(super) fn require(&self, keyspace: &str) {
        let mut record = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        record.required.insert(keyspace.to_owned());
    }

    /// Reads the CA directory and updates the record of keyspaces that require a CA. `names` is `None` until the node
    /// has opened its data directory, and the record is not written to disk until then.
    pub(super) fn read(&self, names: Option<&dyn KeyspaceResolver>) -> Result<KeyspaceCas, TlsError> {
        let files = files(&self.directory).map_err(|error| TlsError::Read {
            path: self.directory.path.clone(),
            error,
        })?;
        // The sets stay valid after a panic.
        let mut record = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        let is_ca_removed = |name: &str| files.contains_key(&format!("{name}.none"));
        let is_erased = |name: &str| name == DEFAULT || names.is_some_and(|names| names.is_known_absent(name));
        record.required.retain(|name| !is_ca_removed(name) && !is_erased(name));
        let waived = files.keys().filter_map(|file| file.strip_suffix(".none"));
        let mut found = KeyspaceCas {
            waived: waived.map(str::to_owned).collect(),
            ..KeyspaceCas::default()
        };
        for name in &record.required {
            let reason = format!(
                "{} is missing",
                self.directory.path.join(format!("{name}.pem")).display()
            );
            found
                .by_keyspace
                .insert(name.clone(), Err(missing_ca_message(name, &reason)));
        }
        for (file, readable) in &files {
            let (path, lower) = (self.directory.path.join(file), file.to_ascii_lowercase());
            let (name, shown) = (lower.split('.').next().unwrap_or_default(), path.display());
            let (right, is_keyspace) = (format!("{name}.pem"), names.is_none_or(|names| names.contains(name)));
            if *file == right {
                let read = fs::read(readable).map_err(|error| format!("{shown}: {error}"));
                found.by_keyspace.insert(name.to_owned(), read);
                record.required.insert(name.to_owned());
            } else if files.contains_key(&right) || is_ca_removed(name) {
                continue;
            } else if is_keyspace && name != DEFAULT {
                let reason = format!("{shown} is not named {right}");
                found
                    .by_keyspace
                    .insert(name.to_owned(), Err(missing_ca_message(name, &reason)));
            }
            if name == DEFAULT {
                let remark =
                    format!("{shown} does not apply to the keyspace default, whose CA is client_tls.trusted_ca_file");
                found.warnings.push(remark);
            } else if !is_keyspace {
                let remark = format!("{shown} is unused: there is no keyspace {name}. Rename it or remove it");
                found.warnings.push(remark);
            }
        }
        if names.is_some() {
            found.warnings.extend(record.persist(&self.data_dir).err());
        }
        Ok(found)
    }
}

/// Handles a node without `client_tls.keyspace_ca_dir`: warns once about each keyspace that had its own CA before.
pub fn forget_keyspace_cas(data_dir: &Path) {
    for keyspace in read_tenants_file(data_dir).unwrap_or_default() {
        warn!(
            keyspace,
            "client_tls.keyspace_ca_dir is no longer set: this keyspace has lost its own CA and now accepts the clients of all other keyspaces"
        );
    }
    // Most nodes have no such file.
    let _ = fs::remove_file(data_dir.join(TENANTS_FILE));
}

impl TenantRecord {
    fn persist(&mut self, data_dir: &Path) -> Result<(), String> {
        if self.persisted != self.required {
            let text: String = self.required.iter().flat_map(|name| [name, "\n"]).collect();
            write_atomically(data_dir, TENANTS_FILE, &text).map_err(|error| {
                let file = data_dir.join(TENANTS_FILE);
                format!(
                    "{}: {error}: a missing keyspace CA would not be detected after a restart",
                    file.display()
                )
            })?;
            self.persisted.clone_from(&self.required);
        }
        Ok(())
    }
}

fn missing_ca_message(name: &str, reason: &str) -> String {
    format!(
        "{reason}. Put the keyspace's CA certificate into {name}.pem, or create an empty file {name}.none to remove its CA"
    )
}

/// Returns the files of a directory by name. Hidden files are skipped, because editors and Kubernetes create them.
fn files(directory: &CredentialDirectory) -> io::Result<BTreeMap<String, PathBuf>> {
    let files = directory.files()?.into_iter();
    Ok(files.filter(|(name, _)| !name.starts_with('.')).collect())
}

fn read_tenants_file(data_dir: &Path) -> Result<BTreeSet<String>, TlsError> {
    let file = data_dir.join(TENANTS_FILE);
    match fs::read_to_string(&file) {
        Ok(text) => Ok(text.split_whitespace().map(str::to_owned).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(TlsError::TenantList { path: file, error }),
    }
}
