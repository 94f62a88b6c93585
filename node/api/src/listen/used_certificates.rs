//! The certificates that a port and its clients use, for expiry warnings and CA rotations.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use tokio::time::Instant;

/// A port remembers at most this many clients.
const MAX_CLIENTS: usize = 1024;

/// A port remembers at most this many CA certificates of one client. rustls accepts no chain with more than six.
const MAX_INTERMEDIATES: usize = 8;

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
    /// The serial numbers in each list that a trusted CA has signed, with that CA.
    pub revoked_serials: Vec<(CertificateDer<'static>, Vec<Vec<u8>>)>,
    /// The certificates of recent clients.
    pub clients: Vec<RecentCertificate>,
    /// The time since the last use of the newest certificate that had to be dropped from `clients` for lack of room.
    pub evicted_client_age: Option<Duration>,
}

/// The certificate of a recent client.
pub struct RecentCertificate {
    /// The certificate.
    pub certificate: Arc<CertificateDer<'static>>,
    /// The CA certificates that the client has presented with it, in DER.
    pub intermediates: Arc<[Vec<u8>]>,
    /// The keyspace whose own CA has admitted the client.
    pub tenant: Option<String>,
    /// The source address of the last connection.
    pub address: SocketAddr,
    /// The time since it was last seen, or `None` while a connection is open.
    pub idle: Option<Duration>,
}

/// The certificates of recent clients. Clones share the same data.
#[derive(Clone, Default)]
pub(super) struct ClientCertificates(Arc<Mutex<Clients>>);

/// A client's tenant, common name, expiry and intermediate CAs. Several processes may share a name, and get a new
/// certificate, or a new certificate of their intermediate CA, one by one.
type ClientKey = (Option<String>, String, i64, Arc<[Vec<u8>]>);

#[derive(Default)]
struct Clients {
    by_name: BTreeMap<ClientKey, Client>,
    /// When the newest of the evicted clients was last seen.
    evicted: Option<Instant>,
}

struct Client {
    certificate: Arc<CertificateDer<'static>>,
    address: SocketAddr,
    last_seen: Instant,
    /// Each open connection holds a clone.
    connections: Arc<()>,
}

impl Client {
    fn is_connected(&self) -> bool {
        Arc::strong_count(&self.connections) > 1
    }
}

impl ClientCertificates {
    /// Records a connection, which counts as open until the result is dropped.
    pub(super) fn record(
        &self,
        tenant: Option<String>,
        name: String,
        (certificate, intermediates): (&CertificateDer<'static>, &[CertificateDer<'static>]),
        expires_at: i64,
        address: SocketAddr,
    ) -> Arc<()> {
        let intermediates = intermediates.iter().take(MAX_INTERMEDIATES);
        let intermediates = intermediates.map(|ca| ca.to_vec()).collect();
        let mut clients = self.0.lock();
        let entry = clients.by_name.entry((tenant, name, expires_at, intermediates));
        let client = entry.or_insert_with(|| Client {
            certificate: Arc::new(certificate.clone()),
            address,
            last_seen: Instant::now(),
            connections: Arc::default(),
        });
        (client.address, client.last_seen) = (address, Instant::now());
        let connection = client.connections.clone();
        if clients.by_name.len() > MAX_CLIENTS {
            let oldest = clients.by_name.iter().min_by_key(|(_, client)| client.last_seen);
            if let Some((key, last_seen)) = oldest.map(|(key, client)| (key.clone(), client.last_seen)) {
                clients.by_name.remove(&key);
                clients.evicted = clients.evicted.max(Some(last_seen));
            }
        }
        connection
    }

    pub(super) fn list(&self) -> Vec<RecentCertificate> {
        let mut guard = self.0.lock();
        let clients = &mut guard.by_name;
        clients.retain(|_, client| {
            if client.is_connected() {
                client.last_seen = Instant::now();
            }
            client.last_seen.elapsed() < CLIENT_MAX_AGE
        });
        let mut replaced = Vec::new();
        for ((key, old), (next, new)) in clients.iter().zip(clients.iter().skip(1)) {
            let is_unused = !old.is_connected() && old.last_seen <= new.last_seen;
            if is_unused && key.0 == next.0 && key.1 == next.1 {
                replaced.push(key.clone());
            }
        }
        for key in &replaced {
            clients.remove(key);
        }
        let recent = clients
            .iter()
            .map(|((tenant, .., intermediates), client)| RecentCertificate {
                intermediates: intermediates.clone(),
                certificate: client.certificate.clone(),
                tenant: tenant.clone(),
                address: client.address,
                idle: (!client.is_connected()).then(|| client.last_seen.elapsed()),
            });
        recent.collect()
    }

    pub(super) fn evicted_client_age(&self) -> Option<Duration> {
        self.0.lock().evicted.map(|last_seen| last_seen.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_evicted_client_is_reported() {
        let (clients, certificate) = (ClientCertificates::default(), CertificateDer::from(Vec::new()));
        for number in 0..=MAX_CLIENTS {
            assert_eq!(clients.evicted_client_age(), None);
            clients.record(
                None,
                number.to_string(),
                (&certificate, &[]),
                0,
                ([127, 0, 0, 1], 1).into(),
            );
        }
        assert!(clients.evicted_client_age().is_some());
        assert_eq!(clients.list().len(), MAX_CLIENTS);
    }
}
