//! TLS for TCP ports: loads and reloads certificates, performs handshakes, and explains handshake failures.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use base::clock::unix_time;
use base::renewed;
use control::serving::TenantCa;
use parking_lot::Mutex;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, NoServerSessionStorage};
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, CertificateError, PeerIncompatible, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};
use settings::{PortTlsSettings, TlsVersion};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{error, info, warn};
use transport::pem::{self, PemError, provider};
use transport::trust::{self, TrustedCas};
use transport::trust_file::TrustFile;
use transport::validity::{NodeCertificate, RevokedNodes, chain_expiry};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::{FromDer, GeneralName};

use super::client_validity::{ClientValidity, InvalidCertificateError};
use super::revocations::{InstalledFor, RevocationCheck, Revocations};
use super::shared_lists::{SharedLists, SharedRevocations};
use super::tenant_list::TenantList;
use super::tenants::{KeyspaceCaDirectory, KeyspaceCas};
use super::used_certificates::{ClientCertificates, PortCertificates};
use super::{RejectReason, client_verifier, find_subdomain};
use crate::context::{CertificateName, TlsHandshake};
use crate::edge::keyspace_selector::KeyspaceResolver;

/// The protocols of a port, as ALPN names in the order of preference.
pub type Protocols = &'static [&'static str];

/// Why the TLS files of a port cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file or directory cannot be read.
    #[error("{}: {error}", path.display())]
    Read {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// A certificate, key, CA file or revocation list has invalid content.
    #[error("{}: {error}", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: PemError,
    },
    /// The private key does not match the certificate.
    #[error("{} is not the key of {}", key.display(), certificate.display())]
    KeyMismatch {
        /// The key file.
        key: PathBuf,
        /// The certificate file.
        certificate: PathBuf,
    },
    /// rustls rejected the certificate or its key.
    #[error("{} cannot be used: {error}", path.display())]
    Certificate {
        /// The certificate file.
        path: PathBuf,
        /// The cause.
        error: rustls::Error,
    },
    /// The list of keyspaces that have their own CA cannot be read from the data directory.
    #[error(
        "{}: {error}. Check that every tenant has its CA file in client_tls.keyspace_ca_dir, then remove this file",
        path.display()
    )]
    TenantList {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// That list cannot be written.
    #[error("{}: {error}: a missing keyspace CA might not be detected after a restart", path.display())]
    TenantListWrite {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
}

impl TlsError {
    /// Returns a function that adds `path` to an I/O error.
    pub(super) fn read(path: &Path) -> impl FnOnce(io::Error) -> TlsError {
        let path = path.to_owned();
        move |error| TlsError::Read { path, error }
    }

    /// Returns a function that adds `path` to a [`PemError`].
    pub(super) fn pem(path: &Path) -> impl FnOnce(PemError) -> TlsError {
        let path = path.to_owned();
        move |error| TlsError::Pem { path, error }
    }
}

/// A [`TlsError`] at startup. Its message includes a suggested fix.
#[derive(Debug, thiserror::Error)]
#[error("{0}. Correct the file, or its path in the settings")]
pub struct TlsLoadError(pub TlsError);

/// The contents of all TLS files of a port.
#[derive(Clone, PartialEq, Eq)]
struct TlsFileContents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    ca: Vec<u8>,
    revoked: Vec<u8>,
    keyspaces: KeyspaceCas,
    shared: SharedRevocations,
}

impl TlsFileContents {
    /// Returns the number of CA certificates that have expired, which changes although the files do not.
    fn count_expired(&self) -> usize {
        let files = self.keyspaces.by_keyspace.values().flatten().chain([&self.ca]);
        files.map(|file| trust::count_expired(file)).sum()
    }

    fn trust(&self) -> TrustFiles {
        TrustFiles {
            ca: Some(self.ca.clone()),
            revoked: Some(self.revoked.clone()),
            keyspaces: Some(self.keyspaces.clone()),
            shared: Some(self.shared.clone()),
        }
    }

    /// Collects the CAs and the lists of all files. As in OpenSSL, a CA file may contain lists too.
    fn revocations(&self, files: &PortTlsSettings) -> Result<Revocations, TlsError> {
        let mut all = Revocations::default();
        if let Some(file) = files.client_ca.as_ref().and_then(|ca| ca.crl_file.as_ref()) {
            let lists = pem::revocation_lists(&self.revoked).map_err(TlsError::pem(file))?;
            all.add_lists(lists, &InstalledFor::Port);
        }
        for (name, lists) in &self.keyspaces.revoked {
            all.add_lists(lists.clone(), &InstalledFor::Keyspace(name.clone()));
        }
        all.add_lists(self.shared.lists.clone(), &InstalledFor::Others);

        let tenants = self.keyspaces.by_keyspace.iter();
        let tenants = tenants.filter_map(|(name, ca)| Some((InstalledFor::Keyspace(name.clone()), ca.as_ref().ok()?)));
        for (installed_for, content) in tenants.chain([(InstalledFor::Port, &self.ca)]) {
            // An unusable CA file is reported when its verifier is built.
            let file = TrustFile::parse(content).unwrap_or_default();
            if file.ignored > 0 {
                warn!(
                    ca_file_of = ?installed_for,
                    count = file.ignored,
                    "ignoring CA certificates with OpenSSL trust settings, convert them with `openssl x509`"
                );
            }
            all.add_cas(file.certificates);
            all.add_lists(file.lists, &installed_for);
        }
        Ok(all)
    }

    fn read(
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

/// The files that decide which clients are trusted. Each takes effect even if another file is unusable, and is `None`
/// if it cannot be read.
#[derive(Clone, Default, PartialEq, Eq)]
struct TrustFiles {
    ca: Option<Vec<u8>>,
    revoked: Option<Vec<u8>>,
    keyspaces: Option<KeyspaceCas>,
    shared: Option<SharedRevocations>,
}

/// The result of one poll of the files.
#[derive(Clone, PartialEq, Eq)]
struct PolledFiles {
    /// All files, or else the error and the usable part. The error is text, so that two errors can be compared.
    contents: Result<TlsFileContents, (String, Box<TrustFiles>)>,
    expired_cas: usize,
}

/// The rustls configurations of a port: a default one, and one for each keyspace with its own CA.
struct ServerConfigs {
    default_config: Arc<ServerConfig>,
    /// For each keyspace with its own CA: the configuration, or the reason why the CA cannot be used.
    keyspaces: BTreeMap<String, Result<Arc<ServerConfig>, String>>,
    /// The keyspaces whose CA an administrator has removed.
    waived: BTreeSet<String>,
    /// The host names in the node's certificate.
    certificate_hosts: Arc<[String]>,
    /// When the node's certificate expires, as a Unix timestamp.
    expires_at: i64,
    /// The verifiers of the port (`None`) and of the keyspaces with their own CA.
    verifiers: BTreeMap<Option<String>, Arc<dyn ClientCertVerifier>>,
    revocations: Arc<Revocations>,
    /// The files from which all this was built.
    contents: TlsFileContents,
}

impl ServerConfigs {
    /// Describes each keyspace whose files are unusable.
    fn describe_closed(&self) -> impl Iterator<Item = String> {
        self.keyspaces.iter().filter_map(|(name, config)| {
            let reason = config.as_ref().err()?;
            Some(format!("all clients of the keyspace {name} are rejected: {reason}"))
        })
    }

    /// Verifies a connected client as if it connected now. `keyspace` is the one that its port or server name selects.
    fn verify(&self, keyspace: Option<&String>, chain: &[CertificateDer<'_>]) -> Result<(), InvalidCertificateError> {
        let tenant = keyspace.filter(|name| self.keyspaces.contains_key(*name)).cloned();
        match (self.verifiers.get(&tenant), chain.split_first()) {
            (None, _) if tenant.is_none() => Ok(()),
            (Some(verifier), None) if !verifier.client_auth_mandatory() => Ok(()),
            (Some(verifier), Some((leaf, issuers))) => {
                match verifier.verify_client_cert(leaf, issuers, UnixTime::now()) {
                    Ok(_) => Ok(()),
                    Err(rustls::Error::InvalidCertificate(CertificateError::Revoked)) => {
                        Err(InvalidCertificateError::Revoked)
                    }
                    Err(_) => Err(InvalidCertificateError::Untrusted),
                }
            }
            _ => Err(InvalidCertificateError::Untrusted),
        }
    }
}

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
            None if configs.waived.contains(keyspace) => TenantCa::Waived,
            None => TenantCa::Absent,
        }
    }

    /// Describes each file of `client_tls.keyspace_ca_dir` that is unused, or closes a keyspace.
    #[must_use]
    pub fn keyspace_ca_warnings(&self) -> Vec<String> {
        let configs = self.configs();
        let unused = configs.contents.keyspaces.problems();
        configs.describe_closed().chain(unused).collect()
    }

    pub(super) fn has_waiver(&self, keyspace: &str) -> bool {
        self.configs.borrow().waived.contains(keyspace)
    }

    pub(super) fn tenant_list(&self) -> Option<Arc<TenantList>> {
        self.tenants.as_ref().map(|tenants| tenants.list.clone())
    }

    /// Reloads the files whenever they change, until `stop` becomes true. Connected clients are verified again. If the
    /// files are invalid or do not match, the previous ones stay in use, but valid CAs and CRLs still take effect.
    ///
    /// `on_reload` receives the expiry of a newly loaded certificate as a Unix timestamp, and whether all files are
    /// valid.
    pub async fn reload_on_change(
        self,
        port: &'static str,
        names: Arc<dyn KeyspaceResolver>,
        on_reload: impl Fn(Option<i64>, bool) + Send + Sync,
        stop: watch::Receiver<bool>,
    ) {
        let take = |configs: Arc<ServerConfigs>, content: &TlsFileContents| {
            let problems = content.keyspaces.problems();
            let (expires_at, is_valid) = (
                configs.expires_at,
                problems.is_empty() && configs.keyspaces.values().all(Result::is_ok),
            );
            self.configs.send_replace(configs);
            *self.reload_error.lock() = None;
            on_reload(Some(expires_at), is_valid);
            for problem in problems {
                warn!("client_tls.keyspace_ca_dir: {problem}");
            }
        };
        let initial = self.configs().contents.clone();
        take(self.configs(), &initial);
        let renew = |polled: PolledFiles| match polled.contents.and_then(|content| {
            let configs = build_configs(&self.files, self.protocols, &content);
            Ok((
                configs.map_err(|error| (error.to_string(), Box::new(content.trust())))?,
                content,
            ))
        }) {
            Ok((configs, content)) => {
                take(Arc::new(configs), &content);
                info!(
                    port,
                    "TLS certificate or CA files reloaded, new connections use the new files"
                );
            }
            Err((reason, trust)) => {
                self.replace_trust(&trust);
                on_reload(None, false);
                warn!(port, %reason, "failed to reload TLS files, keeping the previous certificate");
                *self.reload_error.lock() = Some(reason);
            }
        };
        renewed::poll_for_changes(
            PolledFiles {
                contents: Ok(initial),
                expired_cas: 0,
            },
            || self.poll(names.clone()),
            renew,
            stop,
        )
        .await;
    }

    /// Combines each valid file of `trust` with the other files that are in use.
    fn replace_trust(&self, trust: &TrustFiles) {
        let mut configs = self.configs();
        let mut try_change = |change: &dyn Fn(&mut TlsFileContents)| {
            let mut contents = configs.contents.clone();
            change(&mut contents);
            if let Ok(changed) = build_configs(&self.files, self.protocols, &contents) {
                configs = Arc::new(changed);
            }
        };
        // This runs even without new keyspace CAs, because one of the present ones may have expired.
        try_change(&|contents| {
            if let Some(keyspaces) = &trust.keyspaces {
                contents.keyspaces.clone_from(keyspaces);
            }
            if let Some(shared) = &trust.shared {
                contents.shared.clone_from(shared);
            }
        });
        if let Some(ca) = &trust.ca {
            try_change(&|contents| contents.ca.clone_from(ca));
        }
        if let Some(revoked) = &trust.revoked {
            try_change(&|contents| contents.revoked.clone_from(revoked));
        }
        self.configs.send_replace(configs);
    }

    /// Reads the files on a blocking thread.
    async fn poll(&self, names: Arc<dyn KeyspaceResolver>) -> PolledFiles {
        let port = self.clone();
        let polled = tokio::task::spawn_blocking(move || PolledFiles {
            contents: TlsFileContents::read(&port.files, port.tenants.as_deref(), &port.shared, Some(&*names))
                .map_err(|error| (error.to_string(), Box::new(port.read_trust(&*names)))),
            expired_cas: port.configs().contents.count_expired(),
        });
        polled.await.unwrap_or_else(|panic| PolledFiles {
            contents: Err((panic.to_string(), Box::default())),
            expired_cas: 0,
        })
    }

    fn read_trust(&self, names: &dyn KeyspaceResolver) -> TrustFiles {
        let ca = self.files.client_ca.as_ref();
        TrustFiles {
            ca: ca.and_then(|ca| std::fs::read(&ca.file).ok()),
            revoked: ca.and_then(|ca| std::fs::read(ca.crl_file.as_ref()?).ok()),
            keyspaces: self.tenants.as_ref().and_then(|tenants| tenants.read(Some(names)).ok()),
            shared: Some(self.shared.read()),
        }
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

    /// Starts to monitor an accepted client. `configs` has last seen the configuration of the client's handshake.
    fn monitor(
        &self,
        stream: &TlsStream<TcpStream>,
        client: SocketAddr,
        keyspace: Option<String>,
        mut configs: watch::Receiver<Arc<ServerConfigs>>,
    ) -> ClientValidity {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let (expires_at, node) = (chain_expiry(&chain), NodeCertificate::from_chain(&chain).ok());
        let mut nodes = self.revoked_nodes.subscribe();
        let name = name(stream).map(|name| name.0).unwrap_or_default();
        let tenant = keyspace
            .clone()
            .filter(|name| configs.borrow().keyspaces.contains_key(name));
        let connection = chain
            .split_first()
            .zip(expires_at)
            .map(|(chain, expires_at)| self.clients.record(tenant, name.clone(), chain, expires_at, client));
        let rejected = async move {
            let _connection = connection;
            let is_revoked = |revoked: &Arc<RevokedNodes>| node.as_ref().is_some_and(|node| revoked.contains(node));
            loop {
                tokio::select! {
                    Ok(()) = configs.changed() => {}
                    true = async { nodes.wait_for(is_revoked).await.is_ok() } => return InvalidCertificateError::Revoked,
                    // The port has stopped.
                    else => std::future::pending().await,
                }
                let current = configs.borrow_and_update().clone();
                if let Err(error) = current.verify(keyspace.as_ref(), &chain) {
                    return error;
                }
            }
        };
        ClientValidity::new(client, name, expires_at, rejected)
    }

    /// Performs the TLS handshake with a client, and starts to monitor it.
    pub(super) async fn accept(
        &self,
        stream: TcpStream,
        client: SocketAddr,
    ) -> io::Result<(TlsStream<TcpStream>, TlsHandshake, ClientValidity)> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let called = start.client_hello().server_name().map(str::to_owned);
        let keyspace = match &self.keyspace_source {
            KeyspaceSource::Keyspace(name) => Some(name.clone()),
            KeyspaceSource::Domain(domain) => called
                .as_ref()
                .zip(domain.as_ref())
                .and_then(|(host, domain)| find_subdomain(host, domain)),
        };
        let mut reloads = self.configs.subscribe();
        let configs = reloads.borrow_and_update().clone();
        let tenant = keyspace.clone().filter(|name| configs.keyspaces.contains_key(name));
        let config = tenant
            .as_ref()
            .map_or(Ok(&configs.default_config), |name| configs.keyspaces[name].as_ref());
        let config = config.map_err(|reason| io::Error::other(reason.clone()))?;
        let handshake = TlsHandshake {
            server_name: called,
            tenant,
            certificate_hosts: configs.certificate_hosts.clone(),
        };
        let stream = start.into_stream(config.clone()).await?;
        let validity = self.monitor(&stream, client, keyspace, reloads);
        Ok((stream, handshake, validity))
    }
}

/// Builds the rustls configurations from the file contents.
fn build_configs(
    files: &PortTlsSettings,
    protocols: Protocols,
    content: &TlsFileContents,
) -> Result<ServerConfigs, TlsError> {
    let chain = pem::certificates("certificate", &content.certificate).map_err(TlsError::pem(&files.certificate))?;
    let leaf_expiry = pem::expiry(&chain[0]).map_err(TlsError::pem(&files.certificate))?;
    let expires_at = chain_expiry(&chain).unwrap_or(leaf_expiry);
    let configure = |verifier| build_server_config(files, protocols, chain.clone(), &content.key, verifier);
    let ca = files.client_ca.as_ref();
    let revocations = Arc::new(content.revocations(files)?);
    let mut verifiers = BTreeMap::new();
    let mut build_verifier = |tenant: Option<&String>, cas: TrustedCas, required| {
        let revoked = RevocationCheck {
            revocations: revocations.clone(),
            keyspace: tenant.cloned(),
            trusted: cas.all(),
        };
        let verifier = client_verifier::verifier(cas, required, revoked)?;
        verifiers.insert(tenant.cloned(), verifier.clone());
        Ok::<_, PemError>(verifier)
    };
    let default_config = match ca {
        Some(ca) => {
            // The node starts even if all of them have expired, because the other members still need its votes.
            let verifier = TrustedCas::parse(&content.ca).and_then(|cas| build_verifier(None, cas, ca.required));
            configure(Some(verifier.map_err(TlsError::pem(&ca.file))?))?
        }
        None => configure(None)?,
    };
    let keyspaces = content.keyspaces.by_keyspace.iter().map(|(name, file)| {
        let verifier = file.clone().and_then(|file| {
            let cas = TrustedCas::parse(&file).and_then(TrustedCas::require_current);
            let describe = |error: PemError| format!("{name}.pem: {error}");
            let cas = content.shared.exclude_unknown(cas.map_err(describe)?)?;
            build_verifier(Some(name), cas, true).map_err(describe)
        });
        let config = verifier.and_then(|verifier| configure(Some(verifier)).map_err(|error| error.to_string()));
        let config = config.inspect_err(|reason| {
            error!(keyspace = %name, %reason, "keyspace CA cannot be used, rejecting the keyspace's clients");
        });
        (name.clone(), config)
    });
    Ok(ServerConfigs {
        default_config,
        keyspaces: keyspaces.collect(),
        waived: content.keyspaces.waived.clone(),
        certificate_hosts: host_names(&chain[0]).unwrap_or_default().into(),
        expires_at,
        verifiers,
        revocations,
        contents: content.clone(),
    })
}

/// Returns the DNS names in a certificate, in lower case.
fn host_names(certificate: &CertificateDer<'_>) -> Option<Vec<String>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let names = &certificate.subject_alternative_name().ok()??.value.general_names;
    let hosts = names.iter().filter_map(|name| match name {
        GeneralName::DNSName(host) => Some(host.to_ascii_lowercase()),
        _ => None,
    });
    Some(hosts.collect())
}

fn build_server_config(
    files: &PortTlsSettings,
    protocols: Protocols,
    chain: Vec<CertificateDer<'static>>,
    key: &[u8],
    verifier: Option<Arc<dyn ClientCertVerifier>>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let key = pem::private_key(key).map_err(TlsError::pem(&files.key))?;
    let together = |error: rustls::Error| match error {
        rustls::Error::InconsistentKeys(_) => TlsError::KeyMismatch {
            key: files.key.clone(),
            certificate: files.certificate.clone(),
        },
        error => TlsError::Certificate {
            path: files.certificate.clone(),
            error,
        },
    };
    let versions: &[_] = match files.min_version {
        TlsVersion::Tls12 => &[&TLS13, &TLS12],
        TlsVersion::Tls13 => &[&TLS13],
    };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .map_err(together)?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_single_cert(chain, key).map_err(together)?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    // Session resumption is disabled, so that renewed, revoked and expired certificates take effect with the next
    // connection.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Returns the user name in the client's certificate, if any. As in etcd, this is the common name.
pub(super) fn name(stream: &TlsStream<TcpStream>) -> Option<CertificateName> {
    let shown = stream.get_ref().1.peer_certificates()?.first()?;
    let (_, certificate) = X509Certificate::from_der(shown).ok()?;
    let name = certificate.subject().iter_common_name().next()?.as_str().ok()?;
    (!name.is_empty()).then(|| CertificateName(name.to_owned()))
}

/// Classifies a failed handshake and describes it for the log.
pub(super) fn describe_handshake_error(error: &io::Error) -> (RejectReason, String) {
    let known = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    let Some(known) = known else {
        return (
            RejectReason::Handshake,
            format!("the TLS handshake did not complete: {error}"),
        );
    };
    let of_client = |reason: &str| (RejectReason::Certificate, reason.to_owned());
    match known {
        rustls::Error::NoCertificatesPresented => {
            of_client("the client sent no certificate, and this port requires one")
        }
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                of_client("the client's certificate or its CA certificate has expired")
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                of_client("the client's certificate is not valid yet: is a clock wrong?")
            }
            CertificateError::Revoked => {
                of_client("the client's certificate or its CA certificate was revoked (client_crl_file, or NAME.crl)")
            }
            CertificateError::UnknownIssuer => {
                of_client("the client's certificate was issued by a CA that this port does not trust (trusted_ca_file)")
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                of_client("the client's certificate is not valid for client authentication (extended key usage)")
            }
            other => (
                RejectReason::Certificate,
                format!("the client's certificate cannot be accepted: {other}"),
            ),
        },
        rustls::Error::AlertReceived(alert) => {
            let reason = match alert {
                AlertDescription::UnknownCA => "the client does not trust the CA of this node's certificate",
                AlertDescription::CertificateExpired => "the client reports that this node's certificate has expired",
                AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
                    "the client does not accept this node's certificate: does the certificate have the name or address that the client dials?"
                }
                _ => {
                    return (
                        RejectReason::Handshake,
                        format!("the client aborted the TLS handshake: {known}"),
                    );
                }
            };
            (RejectReason::Distrusted, reason.to_owned())
        }
        rustls::Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => (
            RejectReason::Handshake,
            "the client offers no TLS version that this port accepts (min_version)".to_owned(),
        ),
        other => (RejectReason::Handshake, format!("the TLS handshake failed: {other}")),
    }
}
