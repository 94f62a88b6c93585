//! TLS connections to the client ports, as an application with the administrator's current files opens them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use client::connection::root_cause;
use hyper_util::rt::TokioIo;
use layout::Ports;
use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use test_common::random::Random;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use super::deployment::{CLUSTER, TENANT};
use super::namespaces::Host;
use crate::plan::DOMAIN;
use crate::wire::{Connection, Target};

/// The tenant's client that is never revoked.
pub(super) const APPLICATION: &str = "application";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Knows the hosts of the running nodes.
pub(super) struct Connector {
    directory: PathBuf,
    nodes: Mutex<BTreeMap<u64, RunningNode>>,
}

struct RunningNode {
    host: Host,
    /// The connection to each keyspace. Handshakes would otherwise take half of the CPU time.
    channels: BTreeMap<String, Channel>,
}

impl Connector {
    pub(super) fn new(directory: &Path) -> Connector {
        Connector {
            directory: directory.to_owned(),
            nodes: Mutex::default(),
        }
    }

    /// Records that a node runs on this host, or has stopped.
    pub(super) fn set_host(&self, node: u64, host: Option<Host>) {
        let channels = BTreeMap::new();
        match host {
            Some(host) => self.nodes.lock().insert(node, RunningNode { host, channels }),
            None => self.nodes.lock().remove(&node),
        };
    }

    pub(super) fn pick_node(&self, random: &mut Random) -> Option<u64> {
        let nodes = Vec::from_iter(self.nodes.lock().keys().copied());
        (!nodes.is_empty()).then(|| *random.pick(&nodes))
    }

    /// Returns the connection that the clients of a keyspace share at a node. It reconnects by itself.
    pub(super) async fn share(&self, node: u64, keyspace: &str, client: Option<&str>) -> anyhow::Result<Channel> {
        if let Some(channel) = self.nodes.lock().get(&node).and_then(|it| it.channels.get(keyspace)) {
            return Ok(channel.clone());
        }
        let channel = self.connect(node, keyspace, client).await?;
        if let Some(running) = self.nodes.lock().get_mut(&node) {
            running.channels.insert(keyspace.to_owned(), channel.clone());
        }
        Ok(channel)
    }

    /// Connects to a keyspace at a node, with the certificate of the tenant's `client` if there is one.
    pub(super) async fn connect(&self, node: u64, keyspace: &str, client: Option<&str>) -> anyhow::Result<Channel> {
        let host = self.nodes.lock().get(&node).context("the node is down")?.host;
        let name = match keyspace {
            "default" => host.name(),
            _ => format!("{keyspace}.{DOMAIN}"),
        };
        let endpoint = Endpoint::from_shared(format!("http://{name}"))?;
        let dialer = Dialer {
            host,
            name: ServerName::try_from(name)?,
            directory: self.directory.clone(),
            client: client.map(str::to_owned),
        };
        let channel = timeout(CONNECT_TIMEOUT, endpoint.connect_with_connector(dialer)).await?;
        channel.map_err(|error| anyhow!(root_cause(&error)))
    }
}

pub(super) fn load_roots(file: &Path) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(file)? {
        roots.add(certificate?)?;
    }
    Ok(roots)
}

/// Connects to one host, whatever the server name is.
#[derive(Clone)]
struct Dialer {
    host: Host,
    name: ServerName<'static>,
    directory: PathBuf,
    client: Option<String>,
}

impl Dialer {
    fn tls_config(&self) -> anyhow::Result<ClientConfig> {
        let roots = load_roots(&self.directory.join(CLUSTER).join("ca/ca.pem"))?;
        let builder = ClientConfig::builder_with_provider(formats::pem::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut config = match self
            .client
            .as_ref()
            .map(|name| self.directory.join(format!("{TENANT}/client-{name}.pem")))
        {
            Some(file) => builder.with_client_auth_cert(
                vec![CertificateDer::from_pem_file(&file)?],
                PrivateKeyDer::from_pem_file(file.with_extension("key"))?,
            )?,
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dialer = self.clone();
        Box::pin(async move {
            let stream = TcpStream::connect((dialer.host.address(), Ports::DEFAULT.clients)).await?;
            stream.set_nodelay(true)?;
            let tls = TlsConnector::from(Arc::new(dialer.tls_config().map_err(io::Error::other)?));
            Ok(TokioIo::new(tls.connect(dialer.name, stream).await?))
        })
    }
}

/// The keyspace of the clients that every round has. They are fewer and slower here, to leave the CPUs to the commands.
pub(super) struct WorkloadTarget {
    pub(super) connector: Arc<Connector>,
    pub(super) keyspace: String,
}

impl Target for WorkloadTarget {
    async fn connect(&self, _: Option<u64>, random: &mut Random) -> Option<Connection> {
        sleep(random.duration_between(Duration::ZERO, self.max_think_time() * 2)).await;
        let node = self.connector.pick_node(random)?;
        let channel = self.connector.share(node, &self.keyspace, Some(APPLICATION)).await;
        Some(Connection::new(node, channel.ok()?))
    }

    fn clients(&self) -> u64 {
        2
    }

    fn max_think_time(&self) -> Duration {
        Duration::from_millis(600)
    }
}
