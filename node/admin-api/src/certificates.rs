//! The certificates and CAs that a node has loaded.

use std::collections::BTreeMap;

use control::verdict::CertificateKind;
use serde::{Deserialize, Serialize};

/// A `GET` returns [`LoadedCertificates`].
pub const PATH: &str = "/v1/certificates";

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
    #[serde(default)]
    pub errors: Vec<String>,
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
    /// The key ID of its issuer, if that is in `certificates.ca_file`.
    pub issuer_key_id: Option<String>,
    /// The last second of its validity, as a Unix timestamp.
    pub not_after: i64,
}

impl LoadedCertificate {
    /// Returns whether the node trusts this certificate, rather than presenting it.
    #[must_use]
    pub fn is_trusted_ca(&self) -> bool {
        use CertificateKind::{Ca, ClientTlsCa, HttpTlsCa, KeyspaceCa};
        matches!(self.kind, Ca | ClientTlsCa | HttpTlsCa | KeyspaceCa)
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
