//! Loads the CAs of individual keyspaces from `client_tls.keyspace_ca_dir`: `orders.pem` is the CA of `orders`,
//! and `orders.crl` is an optional revocation list of that CA.
//!
//! The port rejects all clients of a keyspace whose file is unreadable or misnamed, or is missing although the keyspace
//! is in the [local list](super::tenant_list). The file `orders.none` takes `orders` off that list. A revocation list
//! without a CA file is no misnamed CA file, and closes no keyspace.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use formats::pem;
use formats::trust_file::RevocationList;
use settings::CredentialDirectory;
use settings::keyspace::DEFAULT;

use super::TlsError;
use super::tenant_list::TenantList;
use crate::edge::keyspace_selector::KeyspaceResolver;

/// The directory of keyspace CAs, and the record of which keyspaces require one.
#[derive(Debug)]
pub(super) struct KeyspaceCaDirectory {
    directory: CredentialDirectory,
    pub(super) list: Arc<TenantList>,
}

/// The contents of the CA directory at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyspaceCas {
    /// For each keyspace that requires a CA: the content of its file, or the reason why it is unavailable.
    pub(super) by_keyspace: BTreeMap<String, Result<Vec<u8>, String>>,
    /// The revocation lists in each keyspace's own file.
    pub(super) revoked: BTreeMap<String, Vec<RevocationList>>,
    /// The keyspaces that have a file `NAME.none`.
    pub(super) waived: BTreeSet<String>,
    /// One for each file that applies to no keyspace, and one if the local list could not be written.
    warnings: Vec<String>,
    /// Describes each unusable revocation list that has no CA file beside it.
    pub(super) errors: Vec<String>,
}

impl KeyspaceCas {
    /// Returns the warnings and the errors.
    pub(super) fn problems(&self) -> Vec<String> {
        [&self.warnings[..], &self.errors].concat()
    }
}

impl KeyspaceCaDirectory {
    /// Loads the list of keyspaces that require a CA from `data_dir`.
    pub(super) fn open(directory: &CredentialDirectory, data_dir: &Path) -> Result<KeyspaceCaDirectory, TlsError> {
        Ok(KeyspaceCaDirectory {
            directory: directory.to_owned(),
            list: Arc::new(TenantList::open(data_dir)?),
        })
    }

    /// Reads the CA directory and updates the record of keyspaces that require a CA. `names` is `None` until the node
    /// has opened its data directory, and the record is not written to disk until then.
    pub(super) fn read(&self, names: Option<&dyn KeyspaceResolver>) -> Result<KeyspaceCas, TlsError> {
        let files = files(&self.directory).map_err(TlsError::read(&self.directory.path))?;
        let is_ca_removed = |name: &str| files.contains_key(&format!("{name}.none"));
        let is_erased = |name: &str| name == DEFAULT || names.is_some_and(|names| names.is_known_absent(name));
        for name in self
            .list
            .names()
            .iter()
            .filter(|name| is_ca_removed(name) || is_erased(name))
        {
            self.list.set(name, false);
        }
        let waived = files.keys().filter_map(|file| file.strip_suffix(".none"));
        let mut found = KeyspaceCas {
            waived: waived.map(str::to_owned).collect(),
            ..KeyspaceCas::default()
        };
        for name in &self.list.names() {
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
            if is_list_name(file)
                && !files.contains_key(&right)
                && let Err(reason) = read_lists(&path, readable)
            {
                found.errors.push(format!("a revocation list is unusable: {reason}"));
            }
            if *file == right {
                let read = self.read_revoked(name, &files).and_then(|revoked| {
                    found.revoked.insert(name.to_owned(), revoked);
                    fs::read(readable).map_err(TlsError::read(&path))
                });
                let read = read.map_err(|error| error.to_string());
                found.by_keyspace.insert(name.to_owned(), read);
                self.list.set(name, true);
            } else if files.contains_key(&right) || is_ca_removed(name) {
                continue;
            } else if is_keyspace && name != DEFAULT && !is_list_name(file) {
                let reason = format!("{shown} is not named {right}");
                found
                    .by_keyspace
                    .insert(name.to_owned(), Err(missing_ca_message(name, &reason)));
            }
            if is_list_name(file) {
                found.warnings.push(format!(
                    "{shown} has no {right} beside it. Give it the name of a keyspace that has its CA, add it to \
                     client_crl_file, or remove it if nothing trusts that CA"
                ));
            } else if name == DEFAULT {
                let remark =
                    format!("{shown} does not apply to the keyspace default, whose CA is client_tls.trusted_ca_file");
                found.warnings.push(remark);
            } else if !is_keyspace {
                let remark = format!("{shown} is unused: there is no keyspace {name}. Rename it or remove it");
                found.warnings.push(remark);
            }
        }
        if names.is_some() {
            found
                .warnings
                .extend(self.list.persist().err().map(|error| error.to_string()));
        }
        Ok(found)
    }

    /// Reads the revocation list of a keyspace. An unusable one closes the keyspace, as an unusable CA does.
    fn read_revoked(&self, name: &str, files: &BTreeMap<String, PathBuf>) -> Result<Vec<RevocationList>, TlsError> {
        let names = [format!("{name}.crl"), format!("{name}.crl.pem")];
        let mut revoked = Vec::new();
        for (file, readable) in files {
            if names.iter().any(|name| name.eq_ignore_ascii_case(file)) {
                revoked.extend(read_lists(&self.directory.path.join(file), readable)?);
            }
        }
        Ok(revoked)
    }
}

/// Reads a file of revocation lists at `readable`. An error names it by its configured `path`.
fn read_lists(path: &Path, readable: &Path) -> Result<Vec<RevocationList>, TlsError> {
    let content = fs::read(readable).map_err(TlsError::read(path))?;
    pem::revocation_lists(&content).map_err(TlsError::pem(path))
}

fn missing_ca_message(name: &str, reason: &str) -> String {
    format!(
        "{reason}. Put the keyspace's CA certificate into {name}.pem, or create an empty file {name}.none on every member to remove its CA"
    )
}

/// Returns whether a file has the name of a revocation list.
pub(super) fn is_list_name(file: &str) -> bool {
    let extension = file.split_once('.').map_or("", |(_, extension)| extension);
    ["crl", "crl.pem"]
        .iter()
        .any(|known| known.eq_ignore_ascii_case(extension))
}

/// Returns the files of a directory by name. Hidden files are skipped, because editors and Kubernetes create them.
pub(super) fn files(directory: &CredentialDirectory) -> io::Result<BTreeMap<String, PathBuf>> {
    let files = directory.files()?.into_iter();
    Ok(files.filter(|(name, _)| !name.starts_with('.')).collect())
}
