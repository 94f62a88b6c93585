//! The certificates that a port and its clients use, so that the node can warn before they expire.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use tokio::time::Instant;

/// A port remembers at most this many clients.
const MAX_CLIENTS: usize = 1024;

/// How long a client is remembered without a connection. This covers a daily job.
const CLIENT_MAX_AGE: Duration = Duration::from_secs(25 * 3600);

/// The certificates that a port has loaded or accepted.
pub struct PortCertificates {
    /// The server's chain, in PEM.
    pub chain: Vec<u8>,
    /// The CAs of clients, in PEM; empty if there are none.
    pub trusted: Vec<u8>,
    /// The keyspaces with their own CAs, in PEM.
    pub keyspaces: Vec<(String, Vec<u8>)>,
    /// The number of revoked certificates in each list: the port's (`None`), and those of the keyspaces with a CA.
    pub revoked: Vec<(Option<String>, usize)>,
    /// Describes each file that the port has rejected.
    pub errors: Vec<String>,
    /// The certificates of recent clients.
    pub clients: Vec<Arc<CertificateDer<'static>>>,
}

/// The certificates of recent clients. Clones share the same data.
#[derive(Clone, Default)]
pub(super) struct ClientCertificates(Arc<Mutex<Clients>>);

/// The clients by tenant, common name and expiry. Several processes may share a name, and be renewed one by one.
type Clients = BTreeMap<(Option<String>, String, i64), Client>;

struct Client {
    certificate: Arc<CertificateDer<'static>>,
    last_seen: Instant,
    /// Each open connection holds a clone.
    connections: Arc<()>,
}

impl ClientCertificates {
    /// Records a connection, which counts as open until the result is dropped.
    pub(super) fn record(
        &self,
        tenant: Option<String>,
        name: String,
        certificate: &CertificateDer<'static>,
        expires_at: i64,
    ) -> Arc<()> {
        let mut clients = self.0.lock();
        let client = clients.entry((tenant, name, expires_at)).or_insert_with(|| Client {
            certificate: Arc::new(certificate.clone()),
            last_seen: Instant::now(),
            connections: Arc::default(),
        });
        client.last_seen = Instant::now();
        let connection = client.connections.clone();
        if clients.len() > MAX_CLIENTS {
            let oldest = clients.iter().min_by_key(|(_, client)| client.last_seen);
            if let Some(key) = oldest.map(|(key, _)| key.clone()) {
                clients.remove(&key);
            }
        }
        connection
    }

    pub(super) fn list(&self) -> Vec<Arc<CertificateDer<'static>>> {
        let mut clients = self.0.lock();
        clients.retain(|_, client| {
            if Arc::strong_count(&client.connections) > 1 {
                client.last_seen = Instant::now();
            }
            client.last_seen.elapsed() < CLIENT_MAX_AGE
        });
        let mut replaced = Vec::new();
        for ((key, old), (next, new)) in clients.iter().zip(clients.iter().skip(1)) {
            let is_unused = Arc::strong_count(&old.connections) == 1 && old.last_seen <= new.last_seen;
            if is_unused && key.0 == next.0 && key.1 == next.1 {
                replaced.push(key.clone());
            }
        }
        for key in &replaced {
            clients.remove(key);
        }
        clients.values().map(|client| client.certificate.clone()).collect()
    }
}
