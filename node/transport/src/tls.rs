//! Mutual TLS: credentials from PEM files, and the rustls configurations made of them.
//!
//! TLS 1.3 only, one authority for both directions, the `ring` provider, no session resumption: certificates are
//! checked for every connection, so a replaced authority takes effect at the next dial.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::{RootCertStore, client::Resumption, server::WebPkiClientVerifier};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::pem::{self, provider};
use super::{Identity, TransportError};

/// The application protocol of both ends; with another one the handshake fails.
pub(super) const ALPN: &[u8] = b"synod-peer";

/// A node's certificate chain and key, and the authority it trusts for its peers.
#[derive(Debug)]
pub struct Credentials {
    authorities: Vec<CertificateDer<'static>>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Clone for Credentials {
    fn clone(&self) -> Self {
        Self {
            authorities: self.authorities.clone(),
            chain: self.chain.clone(),
            key: self.key.clone_key(),
        }
    }
}

impl Credentials {
    /// Loads credentials from PEM files: one or more authorities, the node's chain (its own certificate first), its
    /// key. An error names the file and its fault.
    pub fn load(ca: &Path, certificate: &Path, key: &Path) -> Result<Self, TransportError> {
        let file = |what: &'static str, path: &Path| {
            std::fs::read(path).map_err(|error| unusable(what, path)(error.to_string()))
        };
        Self::read(
            (ca, &file("CA certificate", ca)?),
            (certificate, &file("certificate", certificate)?),
            (key, &file("private key", key)?),
        )
    }

    /// Credentials from the contents of the files, each with its name for errors.
    pub fn read(ca: (&Path, &[u8]), certificate: (&Path, &[u8]), key: (&Path, &[u8])) -> Result<Self, TransportError> {
        Ok(Self {
            authorities: certificates("CA certificate", ca.0, ca.1)?,
            chain: certificates("certificate", certificate.0, certificate.1)?,
            key: pem::private_key(key.1).map_err(unusable("private key", key.0))?,
        })
    }

    /// The identity the node's own certificate carries.
    pub fn identity(&self) -> Result<Identity, TransportError> {
        Identity::from_certificate(self.leaf()).map_err(TransportError::Tls)
    }

    /// The expiry of the node's certificate and its authority, in seconds since 1970. Other authorities may have expired: while a cluster
    /// moves from one to the next, both are trusted.
    pub fn expiry(&self) -> Result<Expiry, TransportError> {
        let ca = pem::authority_end(&self.authorities, &self.chain).map_err(TransportError::Tls)?;
        let node = pem::end(self.leaf()).map_err(TransportError::Tls)?;
        Ok(Expiry { node, ca })
    }

    /// The configuration for accepting peers: their certificate is required.
    pub(super) fn server(&self) -> Result<QuicServerConfig, TransportError> {
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(self.roots()?), provider())
            .build()
            .map_err(|error| TransportError::Tls(error.to_string()))?;
        let mut config = rustls::ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(tls)?;
        config.alpn_protocols = vec![ALPN.to_vec(), super::call::ALPN.to_vec()];
        config.send_tls13_tickets = 0;
        QuicServerConfig::try_from(config).map_err(|error| TransportError::Tls(error.to_string()))
    }

    /// The configuration for dialling peers: their certificate must contain the dialled name.
    pub(super) fn client(&self, protocol: &[u8]) -> Result<QuicClientConfig, TransportError> {
        let mut config = rustls::ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls)?
            .with_root_certificates(self.roots()?)
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(tls)?;
        config.alpn_protocols = vec![protocol.to_vec()];
        config.resumption = Resumption::disabled();
        QuicClientConfig::try_from(config).map_err(|error| TransportError::Tls(error.to_string()))
    }

    fn leaf(&self) -> &CertificateDer<'static> {
        self.chain.first().expect("`certificates` refuses a file without any")
    }

    fn roots(&self) -> Result<RootCertStore, TransportError> {
        pem::roots(&self.authorities).map_err(TransportError::Tls)
    }
}

/// Expiry of certificates, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The node's own certificate.
    pub node: i64,
    /// The authority that has issued it.
    pub ca: i64,
}

fn tls(error: rustls::Error) -> TransportError {
    TransportError::Tls(error.to_string())
}

fn unusable(what: &'static str, path: &Path) -> impl FnOnce(String) -> TransportError {
    let path = PathBuf::from(path);
    move |reason| TransportError::Pem { what, path, reason }
}

fn certificates(what: &'static str, path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TransportError> {
    pem::certificates(what, pem).map_err(unusable(what, path))
}
