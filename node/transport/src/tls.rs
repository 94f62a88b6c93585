//! Mutual TLS: loads credentials from PEM files and builds rustls configurations from them.
//!
//! The transport uses TLS 1.3 only, the same CA for both directions, and the `ring` provider. There is no session
//! resumption, so certificates are verified for every connection.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base::clock::unix_time;
use formats::pem::{self, PemError, provider};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::crypto::{CryptoProvider, ring::kx_group};
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, client::Resumption, server::WebPkiClientVerifier};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};

use super::trust::TrustedCas;
use super::{CredentialsError, Identity, NodeCertificate, TransportError};

/// The ALPN protocol of peer connections. The handshake fails with any unknown protocol.
pub(super) const ALPN: &[u8] = b"synod-peer";
/// The ALPN protocol of a detour that a peer uses in addition to its connection.
pub(super) const EXTRA_DETOUR_ALPN: &[u8] = b"synod-extra-detour";

/// A node's certificate chain and key, and the CA certificates that it trusts for its peers.
#[derive(Debug)]
pub struct Credentials {
    cas: TrustedCas,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Clone for Credentials {
    fn clone(&self) -> Self {
        Self {
            cas: self.cas.clone(),
            chain: self.chain.clone(),
            key: self.key.clone_key(),
        }
    }
}

impl Credentials {
    /// Loads credentials from PEM files: one or more CA certificates, the node's chain (its own certificate first), and
    /// its key.
    pub fn load(ca: &Path, certificate: &Path, key: &Path) -> Result<Self, TransportError> {
        let file = |what: &'static str, path: &Path| std::fs::read(path).map_err(file_error(what, path));
        Self::read(
            (ca, &file("CA certificate", ca)?),
            (certificate, &file("certificate", certificate)?),
            (key, &file("private key", key)?),
        )
    }

    /// Parses credentials from file contents. The paths are used only in errors.
    pub fn read(ca: (&Path, &[u8]), certificate: (&Path, &[u8]), key: (&Path, &[u8])) -> Result<Self, TransportError> {
        Ok(Self {
            cas: TrustedCas::parse(ca.1).map_err(file_error("CA certificate", ca.0))?,
            chain: pem::certificates("certificate", certificate.1).map_err(file_error("certificate", certificate.0))?,
            key: pem::private_key(key.1).map_err(file_error("private key", key.0))?,
        })
    }

    /// Returns the identity in the node's own certificate.
    pub fn identity(&self) -> Result<Identity, TransportError> {
        Identity::from_certificate(self.leaf()).map_err(tls)
    }

    /// Returns the node's own certificate.
    pub(super) fn certificate(&self) -> Result<NodeCertificate, TransportError> {
        NodeCertificate::from_chain(&self.chain).map_err(tls)
    }

    /// Returns the expiry of the node's certificate and of the CA that issued it. Other trusted CAs are ignored and may
    /// have expired, because both the old and the new CA are trusted during a rotation.
    pub fn expiry(&self) -> Result<CertificateExpiry, TransportError> {
        let ca = pem::ca_expiry(&self.cas.all(), &self.chain).map_err(tls)?;
        let node = self.certificate()?.expires_at;
        Ok(CertificateExpiry { node, ca })
    }

    /// Checks that the chain leads to a trusted CA. It need not be valid yet, because the issuer's clock may be ahead.
    pub(super) fn verify_chain(&self) -> Result<(), TransportError> {
        let issued_at = Duration::from_secs(self.certificate()?.issued_at.max(0).cast_unsigned());
        let at = UnixTime::since_unix_epoch(unix_time().max(issued_at));
        let verified = self.verifier()?.verify_client_cert(self.leaf(), &self.chain[1..], at);
        verified
            .map(drop)
            .map_err(|error| TransportError::Tls(CredentialsError::Untrusted(error)))
    }

    /// Returns the configuration for accepting peers, which must present a certificate.
    pub(super) fn server(&self) -> Result<QuicServerConfig, TransportError> {
        let mut config = rustls::ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls)?
            .with_client_cert_verifier(self.verifier()?)
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(tls)?;
        config.alpn_protocols = vec![ALPN.to_vec(), EXTRA_DETOUR_ALPN.to_vec(), super::call::ALPN.to_vec()];
        config.send_tls13_tickets = 0;
        QuicServerConfig::try_from(config).map_err(tls)
    }

    /// Returns the configuration for dialling peers, whose certificate must contain the dialled name.
    pub(super) fn client(&self, protocol: &[u8]) -> Result<QuicClientConfig, TransportError> {
        let mut config = rustls::ClientConfig::builder_with_provider(dialling_provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls)?
            .with_root_certificates(self.roots()?)
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(tls)?;
        config.alpn_protocols = vec![protocol.to_vec()];
        config.resumption = Resumption::disabled();
        QuicClientConfig::try_from(config).map_err(tls)
    }

    /// Returns the verifier for the certificates of peers.
    pub(super) fn verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, TransportError> {
        WebPkiClientVerifier::builder_with_provider(Arc::new(self.roots()?), provider())
            .build()
            .map_err(|error| tls(PemError::Verifier(error)))
    }

    pub(super) fn leaf(&self) -> &CertificateDer<'static> {
        self.chain
            .first()
            .expect("`pem::certificates` rejects a file without certificates")
    }

    /// The CA of this node's own certificate stays trusted when it expires, because the whole cluster would stop.
    fn roots(&self) -> Result<RootCertStore, TransportError> {
        let mut cas = self.cas.clone();
        let is_own = |ca: &&CertificateDer<'static>| pem::is_issuer_of(ca, &self.chain);
        cas.current.extend(self.cas.expired.iter().filter(is_own).cloned());
        if cas.current.is_empty() {
            // This node's certificate has expired too. The node starts, and waits for its renewal.
            cas.current = cas.all();
        }
        cas.roots().map_err(tls)
    }
}

/// When a node's certificates expire, as Unix timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateExpiry {
    /// The node's own certificate, or an intermediate one that expires earlier.
    pub node: i64,
    /// The certificate of the CA that issued it.
    pub ca: i64,
}

/// Returns a provider that offers only X25519, which every release accepts. rustls's server selects P-384 whenever it
/// is offered, and ring has no fast code for that curve.
fn dialling_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups = vec![kx_group::X25519];
    Arc::new(provider)
}

fn tls(error: impl Into<CredentialsError>) -> TransportError {
    TransportError::Tls(error.into())
}

fn file_error<E: Into<CredentialsError>>(what: &'static str, path: &Path) -> impl FnOnce(E) -> TransportError {
    let path = PathBuf::from(path);
    move |reason| TransportError::Pem {
        what,
        path,
        reason: reason.into(),
    }
}

#[cfg(test)]
mod tests {
    use rustls::{
        ClientConfig, ClientConnection, Connection, HandshakeKind, NamedGroup, ServerConfig, ServerConnection,
    };

    use super::*;

    fn deliver(from: &mut Connection, to: &mut Connection) {
        let mut bytes = Vec::new();
        from.write_tls(&mut bytes).expect("a vector has room");
        to.read_tls(&mut &bytes[..]).expect("the messages are small");
        to.process_new_packets().expect("the handshake continues");
    }

    #[test]
    fn peers_agree_on_x25519_in_one_round_trip() {
        let generated = rcgen::generate_simple_self_signed(["peer".to_owned()]).expect("a certificate");
        let certificate = generated.cert.der().clone();
        let key = PrivateKeyDer::Pkcs8(generated.signing_key.serialize_der().into());
        let roots = pem::roots(std::slice::from_ref(&certificate)).expect("a root");

        let server = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let server = server.expect("valid versions").with_no_client_auth();
        let server = server.with_single_cert(vec![certificate], key).expect("its key");
        let mut server = ServerConnection::new(Arc::new(server)).expect("a server").into();

        let client = ClientConfig::builder_with_provider(dialling_provider()).with_safe_default_protocol_versions();
        let client = client.expect("valid versions").with_root_certificates(roots);
        let name = "peer".try_into().expect("a DNS name");
        let client = ClientConnection::new(Arc::new(client.with_no_client_auth()), name);
        let mut client = client.expect("a client").into();

        deliver(&mut client, &mut server);
        deliver(&mut server, &mut client);
        let group = client.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!(group, Some(NamedGroup::X25519));
        assert_eq!(client.handshake_kind(), Some(HandshakeKind::Full));
    }
}
