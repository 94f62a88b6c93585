//! Closes a connection when the certificate of its other end expires or is revoked. TLS checks a certificate only
//! during the handshake.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_time;
use quinn::Connection;
use quorum::NodeId;
use rustls_pki_types::CertificateDer;
use tokio::sync::watch;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

use super::identity::{Identity, IdentityError};
use super::pem;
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
        let chain = connection.peer_identity();
        let chain = chain.and_then(|any| any.downcast::<Vec<CertificateDer<'static>>>().ok());
        NodeCertificate::from_chain(&chain.ok_or(IdentityError::NoCertificate)?)
    }
}

/// The revoked certificates of one cluster's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevokedNodes {
    /// The cluster's name.
    pub cluster: String,
    /// For each node, the [`NodeCertificate::issued_at`] from which on its certificates are accepted.
    pub issued_before: BTreeMap<NodeId, i64>,
}

impl RevokedNodes {
    /// Returns whether the certificate is revoked.
    pub fn contains(&self, certificate: &NodeCertificate) -> bool {
        let limit = self.issued_before.get(&certificate.identity.node);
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
}

impl CertificateChecker {
    /// Returns the certificate of the node at the other end, unless it is revoked.
    pub(super) fn check(&self, connection: &Connection) -> Result<NodeCertificate, PeerRejection> {
        let certificate = NodeCertificate::of_peer(connection);
        let certificate = certificate.map_err(|error| PeerRejection::BadCertificate(error.to_string()))?;
        if self.revoked.borrow().contains(&certificate) {
            return Err(PeerRejection::Revoked(certificate.identity.node));
        }
        Ok(certificate)
    }

    /// Waits until `certificate` expires or is revoked, and then closes the connection and returns the reason.
    pub(super) async fn close_when_invalid(
        &self,
        connection: &Connection,
        certificate: &NodeCertificate,
    ) -> PeerRejection {
        let (mut revoked, node) = (self.revoked.subscribe(), certificate.identity.node);
        let rejection = tokio::select! {
            _ = revoked.wait_for(|revoked| revoked.contains(certificate)) => PeerRejection::Revoked(node),
            () = sleep_past(certificate.expires_at) => {
                PeerRejection::Expired(format!("the certificate of node {node} has expired"))
            }
        };
        connection.close(CLOSE_REFUSED, rejection.to_string().as_bytes());
        rejection
    }
}
