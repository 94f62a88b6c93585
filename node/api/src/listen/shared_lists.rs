//! Reads the revocation lists that a port shares with the rest of the node: those of the other port, and of all
//! keyspaces.
//!
//! An unusable file is reported by the port or keyspace that it was installed for. Here its last usable content stays
//! in effect, so that a failed copy neither readmits a client nor rejects the clients of others.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use settings::{CredentialDirectory, PortTlsSettings};
use transport::trust_file::{RevocationList, TrustFile};

/// The files whose lists a port shares.
pub(super) struct SharedLists {
    other_port: Vec<PathBuf>,
    directory: Option<CredentialDirectory>,
    loaded: Mutex<BTreeMap<PathBuf, LoadedFile>>,
}

#[derive(Default)]
struct LoadedFile {
    content: Vec<u8>,
    lists: Vec<Arc<RevocationList>>,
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

    /// Reads the files again, and returns their lists. This blocks.
    pub(super) fn read(&self) -> Vec<Arc<RevocationList>> {
        let mut loaded = self.loaded.lock();
        // Each file by its configured path, with the path at which the node can read it.
        let mut files = BTreeMap::from_iter(self.other_port.iter().map(|path| (path.clone(), path.clone())));
        let mut is_complete = true;
        if let Some(directory) = &self.directory {
            let listed = super::tenants::files(directory);
            is_complete = listed.is_ok();
            for (name, readable) in listed.unwrap_or_default() {
                if super::tenants::is_list_name(&name) || name.ends_with(".pem") {
                    files.insert(directory.path.join(name), readable);
                }
            }
        }
        loaded.retain(|path, _| !is_complete || files.contains_key(path));

        for (path, readable) in files {
            let (last, content) = (loaded.entry(path).or_default(), fs::read(readable));
            if let Some(content) = content.ok().filter(|content| *content != last.content)
                && let Ok(file) = TrustFile::parse(&content)
                && file != TrustFile::default()
            {
                let lists = file.lists.into_iter().map(Arc::new).collect();
                *last = LoadedFile { content, lists };
            }
        }
        loaded.values().flat_map(|file| file.lists.clone()).collect()
    }
}
