//! Reads the TLS files of a port.

use std::path::{Path, PathBuf};

use formats::pem;
use settings::PortTlsSettings;
use transport::trust;

use super::TlsError;
use crate::edge::keyspace_selector::KeyspaceResolver;
use crate::listen::revocations::{InstalledFor, Revocations};
use crate::listen::shared_lists::{SharedLists, SharedRevocations};
use crate::listen::tenants::{KeyspaceCaDirectory, KeyspaceCas};

/// The contents of all TLS files of a port.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct TlsFileContents {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
    pub(super) ca: Vec<u8>,
    pub(super) revoked: Vec<u8>,
    pub(super) keyspaces: KeyspaceCas,
    pub(super) shared: SharedRevocations,
}

impl TlsFileContents {
    /// Returns the number of CA certificates that have expired, which changes although the files do not.
    pub(super) fn count_expired(&self) -> usize {
        let files = self.keyspaces.by_keyspace.values().flatten().chain([&self.ca]);
        files.map(|file| trust::count_expired(file)).sum()
    }

    /// Collects all revocation lists, except those inside the CA files of this port and its keyspaces.
    pub(super) fn revocations(&self, files: &PortTlsSettings) -> Result<Revocations, TlsError> {
        let mut all = Revocations::default();
        if let Some(file) = files.client_ca.as_ref().and_then(|ca| ca.crl_file.as_ref()) {
            let lists = pem::revocation_lists(&self.revoked).map_err(TlsError::pem(file))?;
            all.add_lists(lists, &InstalledFor::Port);
        }
        for (name, lists) in &self.keyspaces.revoked {
            all.add_lists(lists.clone(), &InstalledFor::Keyspace(name.clone()));
        }
        all.add_lists(self.shared.lists.clone(), &InstalledFor::Others);
        all.unknown = self.shared.unknown.values().flatten().cloned().collect();
        Ok(all)
    }

    pub(super) fn read(
        files: &PortTlsSettings,
        tenants: Option<&KeyspaceCaDirectory>,
        shared: &SharedLists,
        names: Option<&dyn KeyspaceResolver>,
    ) -> Result<TlsFileContents, TlsError> {
        let read = |path: &Path| std::fs::read(path).map_err(TlsError::read(path));
        let read_if = |path: Option<&PathBuf>| path.map_or(Ok(Vec::new()), |path| read(path));
        let ca = files.client_ca.as_ref();
        Ok(TlsFileContents {
            certificate: read(&files.certificate)?,
            key: read(&files.key)?,
            ca: read_if(ca.map(|ca| &ca.file))?,
            revoked: read_if(ca.and_then(|ca| ca.crl_file.as_ref()))?,
            keyspaces: tenants.map_or(Ok(KeyspaceCas::default()), |tenants| tenants.read(names))?,
            shared: shared.read(),
        })
    }
}
