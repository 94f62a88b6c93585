//! Reads the revocation lists of a whole node for one of its ports: those of both ports, and of all keyspaces.
//!
//! U14: while a list is unusable, the revocations of its CA are unknown, so no port and no keyspace trusts that CA.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use control::serving::revocation_lists::UnusableListOrigin;
use formats::trust_file::{RevocationList, TrustFile};
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use settings::{ClientCa, CredentialDirectory, PortTlsSettings};
use transport::trust::TrustedCas;

use super::client_verifier::parse_certificate;
use super::revocations::have_same_key;
use super::tenants;

/// The files whose lists apply to a port.
pub(super) struct SharedLists {
    ports: Vec<ClientCa>,
    directory: Option<CredentialDirectory>,
    loaded: Mutex<BTreeMap<PathBuf, LoadedFile>>,
}

/// The last usable content of a file.
#[derive(Default)]
struct LoadedFile {
    content: Vec<u8>,
    certificates: Vec<CertificateDer<'static>>,
    lists: Vec<Arc<RevocationList>>,
    /// The number of reads that have failed since then.
    failures: u8,
}

impl LoadedFile {
    /// Loads the result of a read. `is_list` tells whether the file must have a revocation list.
    fn update(&mut self, content: Option<Vec<u8>>, is_list: bool) {
        self.failures = self.failures.saturating_add(1);
        let Some(content) = content.filter(|content| !content.is_empty()) else {
            return;
        };

        if content == self.content {
            self.failures = 0;
        } else if let Ok(file) = TrustFile::parse(&content)
            && (!file.lists.is_empty() || !is_list && !file.certificates.is_empty())
        {
            *self = LoadedFile {
                content,
                certificates: file.certificates,
                lists: file.lists.into_iter().map(Arc::new).collect(),
                failures: 0,
            };
        }
    }

    /// Returns whether the file should have revocations that cannot be read. A loaded list outlasts one failure,
    /// because that read may have met a copy in progress.
    fn has_unusable_list(&self, is_list: bool) -> bool {
        if self.lists.is_empty() {
            is_list
        } else {
            self.failures > 1
        }
    }
}

/// What those files say at one point in time.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct SharedRevocations {
    pub(super) lists: Vec<Arc<RevocationList>>,
    /// The CAs whose revocations are unknown, by the path of their unusable list.
    pub(super) unknown: BTreeMap<PathBuf, Vec<CertificateDer<'static>>>,
}

impl SharedRevocations {
    /// Fails with the reason if the revocations of all these CAs are unknown.
    pub(super) fn require_known(&self, cas: TrustedCas) -> Result<TrustedCas, String> {
        let mut known = Vec::from_iter(&cas.current);
        for (list, unknown) in &self.unknown {
            known.retain(|ca| !unknown.iter().any(|unknown| have_same_key(ca, unknown)));
            if known.is_empty() {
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
        SharedLists {
            ports: files.client_ca.iter().chain(&other.client_ca).cloned().collect(),
            directory: files.keyspace_ca_dir.clone().or_else(|| other.keyspace_ca_dir.clone()),
            loaded: Mutex::default(),
        }
    }

    /// Reads the files again. This blocks.
    pub(super) fn read(&self) -> SharedRevocations {
        let mut loaded = self.loaded.lock();
        // Each file by its configured path, with the path at which the node can read it.
        let of_ports = self.ports.iter().flat_map(|ca| ca.crl_file.iter().chain([&ca.file]));
        let mut files = BTreeMap::from_iter(of_ports.map(|path| (path.clone(), path.clone())));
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
            loaded.entry(path).or_default().update(fs::read(readable).ok(), is_list);
        }

        let mut shared = SharedRevocations::default();
        for (path, file) in loaded.iter() {
            shared.lists.extend(file.lists.iter().cloned());

            if file.has_unusable_list(self.find_ca_file(path).is_some()) {
                let cas = self.find_distrusted(path, &loaded);
                if !cas.is_empty() {
                    shared.unknown.insert(path.clone(), cas);
                }
            }
        }
        shared
    }

    /// Returns the CAs to which the unusable list at `path` belongs.
    fn find_distrusted(&self, path: &Path, loaded: &BTreeMap<PathBuf, LoadedFile>) -> Vec<CertificateDer<'static>> {
        let ca_file = self.find_ca_file(path);
        let beside = loaded.get(ca_file.as_deref().unwrap_or(path));
        let installed_with = beside.map(|file| file.certificates.clone()).unwrap_or_default();

        // During a rotation, the new key also signs the revocations of the old one, which has the same name.
        let is_signer = |der: &&CertificateDer<'static>| {
            parse_certificate(der).is_ok_and(|ca| {
                let mut named = loaded[path].lists.iter().filter(|list| list.has_issuer(ca.subject()));
                named.any(|list| installed_with.contains(der) || list.may_be_signed_by(&ca))
            })
        };
        let all = loaded.values().flat_map(|file| &file.certificates);
        let signers = all.filter(is_signer).cloned().collect();

        let has_list = |der: &CertificateDer<'static>| {
            let mut lists = loaded.values().flat_map(|file| &file.lists);
            parse_certificate(der).is_ok_and(|ca| lists.any(|list| list.may_be_signed_by(&ca)))
        };
        let origin = UnusableListOrigin {
            signers,
            installed_with,
        };
        origin.find_distrusted(has_list)
    }

    /// Returns the path of the port's or keyspace's CA file, if `list` is that of its revocation list.
    fn find_ca_file(&self, list: &Path) -> Option<PathBuf> {
        if let Some(port) = self.ports.iter().find(|ca| ca.crl_file.as_deref() == Some(list)) {
            return Some(port.file.clone());
        }

        let file = list.strip_prefix(&self.directory.as_ref()?.path).ok()?.to_str()?;
        let (keyspace, _) = file.split_once('.')?;
        tenants::is_list_name(file).then(|| list.with_file_name(keyspace.to_ascii_lowercase() + ".pem"))
    }
}
