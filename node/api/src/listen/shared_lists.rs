//! Reads the revocation lists that a port shares with the rest of the node: those of the other port, and of all
//! keyspaces.
//!
//! An unusable file is reported by the port or keyspace that it was installed for. Here its last usable content stays
//! in effect, so that a failed copy neither readmits a client nor rejects the clients of others. If a keyspace's list
//! has had no usable content since the start, no keyspace trusts its CAs. The ports still do, because one tenant's file
//! must not lock out the administrators.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use settings::{CredentialDirectory, PortTlsSettings};
use transport::trust::TrustedCas;
use transport::trust_file::{RevocationList, TrustFile};

use super::revocations::have_same_key;
use super::tenants;

/// The files whose lists a port shares.
pub(super) struct SharedLists {
    other_port: Vec<PathBuf>,
    directory: Option<CredentialDirectory>,
    loaded: Mutex<BTreeMap<PathBuf, LoadedFile>>,
}

#[derive(Default)]
struct LoadedFile {
    content: Vec<u8>,
    certificates: Vec<CertificateDer<'static>>,
    lists: Vec<Arc<RevocationList>>,
}

/// What those files say at one point in time.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct SharedRevocations {
    pub(super) lists: Vec<Arc<RevocationList>>,
    /// The CAs whose revocations are unknown, each with the path of its unusable list.
    unknown: Vec<(PathBuf, CertificateDer<'static>)>,
}

impl SharedRevocations {
    /// Removes the CAs whose revocations are unknown. Fails with the reason if no other one remains.
    pub(super) fn exclude_unknown(&self, mut cas: TrustedCas) -> Result<TrustedCas, String> {
        for (list, unknown) in &self.unknown {
            cas.current.retain(|ca| !have_same_key(ca, unknown));
            if cas.current.is_empty() {
                return Err(format!(
                    "the revocation list of its CA, {}, is unusable",
                    list.display()
                ));
            }
        }
        Ok(cas)
    }
}

impl SharedLists {
    pub(super) fn new(files: &PortTlsSettings) -> SharedLists {
        let other = &files.other_port;
        let other_port = other
            .client_ca
            .iter()
            .flat_map(|ca| ca.crl_file.iter().chain([&ca.file]));
        SharedLists {
            other_port: other_port.cloned().collect(),
            directory: files.keyspace_ca_dir.clone().or_else(|| other.keyspace_ca_dir.clone()),
            loaded: Mutex::default(),
        }
    }

    /// Reads the files again. This blocks.
    pub(super) fn read(&self) -> SharedRevocations {
        let mut loaded = self.loaded.lock();
        // Each file by its configured path, with the path at which the node can read it.
        let mut files = BTreeMap::from_iter(self.other_port.iter().map(|path| (path.clone(), path.clone())));
        let mut is_complete = true;
        if let Some(directory) = &self.directory {
            let listed = tenants::files(directory);
            is_complete = listed.is_ok();
            for (name, readable) in listed.unwrap_or_default() {
                if tenants::is_list_name(&name) || name.ends_with(".pem") {
                    files.insert(directory.path.join(name), readable);
                }
            }
        }
        loaded.retain(|path, _| !is_complete || files.contains_key(path));

        for (path, readable) in files {
            let is_list = self.find_ca_file(&path).is_some();
            let (last, content) = (loaded.entry(path).or_default(), fs::read(readable));
            if let Some(content) = content.ok().filter(|content| *content != last.content)
                && let Ok(file) = TrustFile::parse(&content)
                && (!file.lists.is_empty() || !is_list && !file.certificates.is_empty())
            {
                *last = LoadedFile {
                    content,
                    certificates: file.certificates,
                    lists: file.lists.into_iter().map(Arc::new).collect(),
                };
            }
        }

        let mut shared = SharedRevocations::default();
        for (path, file) in loaded.iter() {
            shared.lists.extend(file.lists.iter().cloned());
            if file.lists.is_empty()
                && let Some(cas) = self.find_ca_file(path).and_then(|path| loaded.get(&path))
            {
                let cas = cas.certificates.iter();
                shared.unknown.extend(cas.map(|ca| (path.clone(), ca.clone())));
            }
        }
        shared
    }

    /// Returns the path of the keyspace's CA file, if `list` is that of a keyspace's revocation list.
    fn find_ca_file(&self, list: &Path) -> Option<PathBuf> {
        let file = list.strip_prefix(&self.directory.as_ref()?.path).ok()?.to_str()?;
        let (keyspace, _) = file.split_once('.')?;
        tenants::is_list_name(file).then(|| list.with_file_name(keyspace.to_ascii_lowercase() + ".pem"))
    }
}
