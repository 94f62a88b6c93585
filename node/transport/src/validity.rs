//! Closes a connection when the certificate of its other end expires or is revoked, or when its CA is no longer
//! trusted. TLS checks a certificate only during the handshake.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_time;
use formats::pem;
use quinn::Connection;
use quorum::NodeId;
use rustls::server::danger::ClientCertVerifier;
use rustls_pki_types::{CertificateDer, UnixTime};
use tokio::sync::watch;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

use super::identity::{Identity, IdentityError};
use super::quic::CLOSE_REFUSED;
use super::rejection::PeerRejection;

/// The longest sleep before the wall clock is read again, because it may have been set.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The owner and the validity period of a node's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The node.
    pub identity: Identity,
    /// The start of the validity period, as a Unix timestamp.
    pub issued_at: i64,
    /// The [expiry of the chain](chain_expiry).
    pub expires_at: i64,
}

impl NodeCertificate {
    /// Reads a chain that starts with a node's certificate. It does not verify the chain.
    pub fn from_chain(chain: &[CertificateDer<'_>]) -> Result<NodeCertificate, IdentityError> {
        let leaf = chain.first().ok_or(IdentityError::NoCertificate)?;
        let (_, parsed) = X509Certificate::from_der(leaf).map_err(IdentityError::InvalidCertificate)?;
        Ok(NodeCertificate {
            identity: Identity::from_certificate(leaf)?,
            issued_at: parsed.validity().not_before.timestamp(),
            expires_at: chain_expiry(chain).ok_or(IdentityError::NoCertificate)?,
        })
    }

    /// Returns the certificate of the node at the other end.
    pub(super) fn of_peer(connection: &Connection) -> Result<NodeCertificate, IdentityError> {
        NodeCertificate::from_chain(&peer_chain(connection))
    }
}

fn peer_chain(connection: &Connection) -> Vec<CertificateDer<'static>> {
    let chain = connection.peer_identity().and_then(|any| any.downcast().ok());
    chain.map_or_else(Vec::new, |chain| *chain)
}

/// The revoked certificates of one cluster's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevokedNodes {
    /// The cluster's name.
    pub cluster: String,
    /// For each node, the [`NodeCertificate::issued_at`] from which on its certificates are accepted.
    pub issued_before: BTreeMap<NodeId, i64>,
    /// The same for all other nodes.
    pub others_issued_before: Option<i64>,
}

impl RevokedNodes {
    /// Returns whether the certificate is revoked.
    pub fn contains(&self, certificate: &NodeCertificate) -> bool {
        let limit = self.issued_before.get(&certificate.identity.node);
        let limit = limit.or(self.others_issued_before.as_ref());
        certificate.identity.cluster == self.cluster && limit.is_some_and(|limit| certificate.issued_at < *limit)
    }
}

/// Returns the last second in which a chain that was verified just now is valid, as a Unix timestamp. Issuers that have
/// already expired are ignored, because the verification cannot have used them.
pub fn chain_expiry(chain: &[CertificateDer<'_>]) -> Option<i64> {
    let (leaf, issuers) = chain.split_first()?;
    let now = unix_time().as_secs().cast_signed();
    let issuers = issuers.iter().flat_map(pem::expiry).filter(|expiry| *expiry >= now);
    Some(issuers.fold(pem::expiry(leaf).ok()?, i64::min))
}

/// Waits until the second with this Unix timestamp has passed on the wall clock.
pub async fn sleep_past(timestamp: i64) {
    let end = Duration::from_secs(timestamp.max(0).cast_unsigned() + 1);
    while let Some(remaining) = end.checked_sub(unix_time()) {
        tokio::time::sleep(remaining.min(CLOCK_CHECK_INTERVAL)).await;
    }
}

/// Checks the certificates of all connections of a transport.
#[derive(Debug, Default)]
pub(super) struct CertificateChecker {
    pub(super) revoked: watch::Sender<Arc<RevokedNodes>>,
    /// The verifier of the last reloaded CA file; `None` while the initial one is in use.
    pub(super) reloaded: watch::Sender<Option<Arc<dyn ClientCertVerifier>>>,
}

impl CertificateChecker {
    /// Returns the certificate of the node at the other end, unless it is revoked, or its CA was removed during the
    /// handshake.
    pub(super) fn check(&self, connection: &Connection) -> Result<NodeCertificate, PeerRejection> {
        let certificate = NodeCertificate::of_peer(connection);
        let certificate = certificate.map_err(|error| PeerRejection::BadCertificate(error.to_string()))?;
        if self.revoked.borrow().contains(&certificate) {
            return Err(PeerRejection::Revoked(certificate.identity.node));
        }
        if is_distrusted(self.reloaded.borrow().as_deref(), connection, &certificate) {
            return Err(removed_ca(&certificate));
        }
        Ok(certificate)
    }

    /// Waits until `certificate` is no longer accepted, and then closes the connection and returns the reason.
    pub(super) async fn close_when_invalid(
        &self,
        connection: &Connection,
        certificate: &NodeCertificate,
    ) -> PeerRejection {
        let (mut revoked, node) = (self.revoked.subscribe(), certificate.identity.node);
        let mut reloaded = self.reloaded.subscribe();
        let rejection = tokio::select! {
            _ = reloaded.wait_for(|new| is_distrusted(new.as_deref(), connection, certificate)) => {
                removed_ca(certificate)
            }
            _ = revoked.wait_for(|revoked| revoked.contains(certificate)) => PeerRejection::Revoked(node),
            () = sleep_past(certificate.expires_at) => {
                PeerRejection::Expired(format!("the certificate of node {node} has expired"))
            }
        };
        connection.close(CLOSE_REFUSED, rejection.to_string().as_bytes());
        rejection
    }
}

/// Returns whether a reloaded CA file lacks the CA of a connected peer.
fn is_distrusted(
    reloaded: Option<&dyn ClientCertVerifier>,
    connection: &Connection,
    certificate: &NodeCertificate,
) -> bool {
    reloaded.is_some_and(|verifier| {
        // An expiry is reported as such.
        let at = unix_time().min(Duration::from_secs(certificate.expires_at.max(0).cast_unsigned()));
        peer_chain(connection).split_first().is_none_or(|(leaf, issuers)| {
            let verified = verifier.verify_client_cert(leaf, issuers, UnixTime::since_unix_epoch(at));
            verified.is_err()
        })
    })
}

fn removed_ca(certificate: &NodeCertificate) -> PeerRejection {
    let node = certificate.identity.node;
    PeerRejection::UnknownCa(format!("the CA of node {node} was removed, or has expired"))
}
