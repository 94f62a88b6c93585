//! The TLS configuration of a TCP port.
//!
//! * `contents`: reads its files; `reload` does so again when they change
//! * `server_configs`: builds the rustls configurations from them
//! * `handshake`: accepts a client, or explains the failure

mod contents;
mod error;
mod handshake;
mod reload;
mod server_configs;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::clock::unix_time;
use control::serving::TenantCa;
use parking_lot::Mutex;
use settings::PortTlsSettings;
use tokio::sync::watch;
use tracing::warn;
use transport::validity::RevokedNodes;

use super::revocations::InstalledFor;
use super::shared_lists::SharedLists;
use super::tenant_list::TenantList;
use super::tenants::KeyspaceCaDirectory;
use super::used_certificates::{ClientCertificates, PortCertificates};
use contents::TlsFileContents;
use server_configs::{ServerConfigs, build_configs};

pub use error::{TlsError, TlsLoadError};
pub(super) use handshake::{describe_handshake_error, name};

/// The protocols of a port, as ALPN names in the order of preference.
pub type Protocols = &'static [&'static str];

/// How a port determines the keyspace of a client.
#[derive(Clone, Debug)]
enum KeyspaceSource {
    /// The keyspace is the subdomain of this domain that the client sends as the TLS server name.
    Domain(Option<String>),
    /// All clients of the port use this keyspace.
    Keyspace(String),
}

/// The TLS configuration of a port. Cheap to clone; all clones see reloaded files.
#[derive(Clone)]
pub struct PortTls {
    files: PortTlsSettings,
    protocols: Protocols,
    keyspace_source: KeyspaceSource,
    clients: ClientCertificates,
    tenants: Option<Arc<KeyspaceCaDirectory>>,
    shared: Arc<SharedLists>,
    /// Why the present files are not in use.
    reload_error: Arc<Mutex<Option<String>>>,
    configs: watch::Sender<Arc<ServerConfigs>>,
    revoked_nodes: watch::Sender<Arc<RevokedNodes>>,
}

impl fmt::Debug for PortTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}

impl PortTls {
    /// Returns whether the port rejects clients without a certificate.
    #[must_use]
    pub fn requires_client_certificates(&self) -> bool {
        self.files.client_ca.as_ref().is_some_and(|ca| ca.required)
    }

    /// Loads the TLS files of a port, or returns `None` if it has none. `data_dir` records which keyspaces have had
    /// their own CA.
    ///
    /// # Errors
    /// Fails if a file cannot be read or used.
    pub fn load_optional(
        files: Option<&PortTlsSettings>,
        protocols: Protocols,
        data_dir: &Path,
    ) -> Result<Option<PortTls>, TlsLoadError> {
        let loaded = files
            .map(|files| PortTls::load(files.clone(), protocols, data_dir))
            .transpose();
        loaded.map_err(TlsLoadError)
    }

    fn load(files: PortTlsSettings, protocols: Protocols, data_dir: &Path) -> Result<PortTls, TlsError> {
        let tenants = files
            .keyspace_ca_dir
            .as_ref()
            .map(|directory| KeyspaceCaDirectory::open(directory, data_dir));
        let tenants = tenants.transpose()?.map(Arc::new);
        let shared = Arc::new(SharedLists::new(&files));
        let initial_contents = TlsFileContents::read(&files, tenants.as_deref(), &shared, None)?;
        let configs = build_configs(&files, protocols, &initial_contents)?;
        if configs.expires_at < unix_time().as_secs().cast_signed() {
            // The node starts anyway, because the other members still need its votes.
            warn!(certificate = %files.certificate.display(), "server certificate has expired, clients will reject it");
        }
        Ok(PortTls {
            files,
            protocols,
            keyspace_source: KeyspaceSource::Domain(None),
            clients: ClientCertificates::default(),
            tenants,
            shared,
            reload_error: Arc::default(),
            configs: watch::Sender::new(Arc::new(configs)),
            revoked_nodes: watch::Sender::default(),
        })
    }

    /// Configures the port for clients that select a keyspace by a subdomain of `domain`.
    #[must_use]
    pub fn with_domain(self, domain: Option<&str>) -> PortTls {
        let keyspace_source = KeyspaceSource::Domain(domain.map(str::to_owned));
        PortTls {
            keyspace_source,
            ..self
        }
    }

    /// Returns a copy of this configuration for a port that is dedicated to the keyspace `name`.
    #[must_use]
    pub fn for_keyspace(&self, name: &str) -> PortTls {
        let keyspace_source = KeyspaceSource::Keyspace(name.to_owned());
        PortTls {
            keyspace_source,
            ..self.clone()
        }
    }

    /// Returns the state of the keyspace's own CA.
    pub(super) fn tenant_ca(&self, keyspace: &str) -> TenantCa {
        let configs = self.configs.borrow();
        match configs.keyspaces.get(keyspace) {
            Some(Ok(_)) => TenantCa::Loaded,
            Some(Err(_)) => TenantCa::Unusable,
            None if configs.contents.keyspaces.waived.contains(keyspace) => TenantCa::Waived,
            None => TenantCa::Absent,
        }
    }

    /// Describes each file of `client_tls.keyspace_ca_dir` that is unused, or because of which clients are rejected.
    #[must_use]
    pub fn keyspace_ca_warnings(&self) -> Vec<String> {
        let configs = self.configs();
        let unused = configs.contents.keyspaces.problems();
        let rejections = configs.describe_closed().chain(configs.describe_distrusted());
        rejections.chain(unused).collect()
    }

    /// Returns the files with an unusable revocation list, whose CA this node therefore does not trust.
    #[must_use]
    pub fn unusable_lists(&self) -> Vec<PathBuf> {
        self.configs.borrow().contents.shared.unknown.keys().cloned().collect()
    }

    pub(super) fn has_waiver(&self, keyspace: &str) -> bool {
        self.configs.borrow().contents.keyspaces.waived.contains(keyspace)
    }

    pub(super) fn tenant_list(&self) -> Option<Arc<TenantList>> {
        self.tenants.as_ref().map(|tenants| tenants.list.clone())
    }

    /// Returns the certificates that are in use, which may be older than the files.
    #[must_use]
    pub fn certificates(&self) -> PortCertificates {
        let configs = self.configs();
        let contents = configs.contents.clone();
        let keyspaces = contents.keyspaces.by_keyspace.into_iter();
        let count = |installed_for| configs.revocations.count(&installed_for);
        let own = self.files.client_ca.iter().map(|_| (None, count(InstalledFor::Port)));
        let tenants = contents.keyspaces.revoked.into_keys();
        let tenants = tenants.map(|name| (Some(name.clone()), count(InstalledFor::Keyspace(name))));
        let stale = self.reload_error.lock().clone();
        let stale = stale.map(|reason| format!("it keeps the previous files, and would fail to restart: {reason}"));
        PortCertificates {
            revoked: own.chain(tenants).collect(),
            errors: configs
                .describe_closed()
                .chain(contents.keyspaces.errors)
                .chain(configs.describe_distrusted())
                .chain(stale)
                .collect(),
            chain: contents.certificate,
            trusted: contents.ca,
            keyspaces: keyspaces.filter_map(|(name, ca)| Some((name, ca.ok()?))).collect(),
            revoked_serials: configs.revocations.list_serials(),
            clients: self.clients.list(),
            evicted_client_age: self.clients.evicted_client_age(),
        }
    }

    fn configs(&self) -> Arc<ServerConfigs> {
        self.configs.borrow().clone()
    }

    /// Rejects these certificates of nodes, which are valid client certificates if the port trusts the cluster's CA.
    pub fn set_revoked_nodes(&self, revoked: Arc<RevokedNodes>) {
        self.revoked_nodes.send_replace(revoked);
    }
}
