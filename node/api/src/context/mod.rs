//! Information about a client's connection. The `listen` module collects it, and the `edge` and `services` modules read
//! it.

pub(crate) mod host;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};

/// The addresses of both ends of a client's connection, and whether it uses TLS.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ConnectionInfo {
    /// The address of the client, or of a proxy in between.
    pub remote: SocketAddr,
    /// The local address. The client dialled this address, unless there is a NAT in between.
    pub local: SocketAddr,
    /// Whether the connection uses TLS.
    pub encrypted: bool,
}

/// The user name in a client's certificate.
#[derive(Clone, Debug)]
pub struct CertificateName(pub String);

/// The results of a TLS handshake that determine the keyspace of a connection.
#[derive(Clone, Debug)]
pub struct TlsHandshake {
    /// The server name that the client sent (SNI).
    pub server_name: Option<String>,
    /// The keyspace whose own CA verified the client's certificate, if any.
    pub tenant: Option<String>,
    /// The host names in the node's certificate, in lower case.
    pub certificate_hosts: Arc<[String]>,
}

impl TlsHandshake {
    /// Returns whether the node's certificate is valid for `host`, which must be in lower case.
    #[must_use]
    pub fn certificate_covers(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        let covers = |name: &String| name == host || parent.is_some() && name.strip_prefix("*.") == parent;
        self.certificate_hosts.iter().any(covers)
    }
}

/// A guard that keeps an HTTP/1.1 connection counted as open for as long as any clone of the guard exists.
///
/// Every request carries a clone. A handler that upgrades the connection to another protocol must hold that clone until
/// the connection closes.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionGuard {
    pub(crate) _open: mpsc::Sender<Infallible>,
}

/// Resolves when `stop` becomes true.
pub async fn stopped(mut stop: watch::Receiver<bool>) {
    // A dropped sender also means that the node is stopping.
    let _ = stop.wait_for(|stop| *stop).await;
}
