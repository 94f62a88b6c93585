//! The certificates and CAs that a node has loaded.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use control::verdict::CertificateKind;
use serde::{Deserialize, Serialize};

/// A `GET` returns [`LoadedCertificates`].
pub const PATH: &str = "/v1/certificates";

/// A `GET` returns a list of [`RecentClient`]. It needs the role `viewer`, because it reveals addresses.
pub const CLIENTS_PATH: &str = "/v1/certificates/clients";

/// How long a node remembers a client without a connection, in seconds.
pub const CLIENT_HISTORY_SECONDS: u64 = 25 * 3600;

/// What one node uses, which may be older than its files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoadedCertificates {
    /// The certificate of each port, and every CA that it trusts.
    pub certificates: Vec<LoadedCertificate>,
    /// The number of recently used client certificates of each CA in `certificates.ca_file`, by the CA's key ID.
    pub clients: BTreeMap<String, usize>,
    /// The number of revoked certificates, by the setting of their list. A CA without a list has 0.
    pub revoked: BTreeMap<String, usize>,
    /// Describes each file of the client port or the admin port that the node has rejected.
    pub errors: Vec<String>,
    /// The revoked serial numbers in hexadecimal, by the key ID of the CA that has signed their list.
    pub revoked_serials: BTreeMap<String, BTreeSet<String>>,
    /// How far back the node knows all its clients, at most [`CLIENT_HISTORY_SECONDS`].
    pub client_history_seconds: u64,
}

/// One use of a certificate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoadedCertificate {
    /// What it is used for.
    pub kind: CertificateKind,
    /// The keyspace whose own CA it is.
    pub keyspace: Option<String>,
    /// The common name.
    pub name: String,
    /// The SHA-256 digest of the certificate, in hexadecimal.
    pub fingerprint: String,
    /// The SHA-256 digest of the public key, in hexadecimal. A renewed CA keeps it.
    pub key_id: String,
    /// The key ID of the CA in `certificates.ca_file` that has issued it, directly or through intermediate CAs.
    pub issuer_key_id: Option<String>,
    /// The first second of its validity, as a Unix timestamp.
    pub not_before: i64,
    /// The last second of its validity, as a Unix timestamp.
    pub not_after: i64,
}

/// A certificate that a client has recently used at one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecentClient {
    /// The common name, or else the whole subject.
    pub name: String,
    /// The port: `client_tls` or `http_tls`.
    pub port: String,
    /// The keyspace whose own CA has admitted the client.
    pub keyspace: Option<String>,
    /// The key ID of the CA in `certificates.ca_file` that has issued it, directly or through intermediate CAs.
    pub issuer_key_id: Option<String>,
    /// The source address of the last connection.
    pub address: SocketAddr,
    /// The milliseconds since it was last seen, or `None` while a connection is open.
    pub idle_ms: Option<u64>,
}

impl LoadedCertificate {
    /// Returns whether the node trusts this certificate, rather than presenting it.
    #[must_use]
    pub fn is_trusted_ca(&self) -> bool {
        use CertificateKind::{Ca, ClientTlsCa, HttpTlsCa, KeyspaceCa};
        matches!(self.kind, Ca | ClientTlsCa | HttpTlsCa | KeyspaceCa)
    }

    /// Returns the setting of the revocation list beside a client CA, or `None` for any other certificate.
    #[must_use]
    pub fn list_setting(&self) -> Option<String> {
        match (self.kind, &self.keyspace) {
            (CertificateKind::ClientTlsCa, _) => Some("client_tls.client_crl_file".to_owned()),
            (CertificateKind::HttpTlsCa, _) => Some("http_tls.client_crl_file".to_owned()),
            (CertificateKind::KeyspaceCa, Some(name)) => Some(format!("client_tls.keyspace_ca_dir/{name}.crl")),
            _ => None,
        }
    }

    /// Returns the setting that names its file.
    #[must_use]
    pub fn setting(&self) -> String {
        let key = match self.kind {
            CertificateKind::Node => "certificates.cert_file",
            CertificateKind::Ca => "certificates.ca_file",
            CertificateKind::ClientTls => "client_tls.cert_file",
            CertificateKind::ClientTlsCa => "client_tls.trusted_ca_file",
            CertificateKind::HttpTls => "http_tls.cert_file",
            CertificateKind::HttpTlsCa => "http_tls.trusted_ca_file",
            CertificateKind::KeyspaceCa => "client_tls.keyspace_ca_dir",
            CertificateKind::Client | CertificateKind::Other => "another setting",
        };
        match &self.keyspace {
            Some(name) => format!("{key}/{name}.pem"),
            None => key.to_owned(),
        }
    }
}
