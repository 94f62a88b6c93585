//! U16: authenticates a command that runs beside a node, and signs its requests with that node's key.

use base::clock::unix_time;
use control::node_access::{ConfirmedMembers, authorize_own_key, authorize_peer_key};
use settings::PeerCertificateFiles;
use storage::machine::AdminRole;
use transport::proof::{self, Signer};

use super::admin_auth::{AcceptedToken, AdminAuthError, Caller};
use crate::admin::tokens;
use crate::directory::AdminState;

/// Identifies the caller from its proof. `default` is `None` at a node without data.
pub(super) async fn authenticate(
    files: &PeerCertificateFiles,
    default: Option<&AdminState>,
    proof: &str,
) -> Result<Caller, AdminAuthError> {
    // The files may have been renewed since the last request.
    let unreadable = |error: transport::TransportError| AdminAuthError::CertificateUnreadable(error.to_string());
    let own = transport::Credentials::load(&files.ca, &files.certificate, &files.key).map_err(unreadable)?;
    let signer = proof::verify(proof, &own, unix_time().as_secs())?;
    let node = match &signer {
        Signer::Own => own.identity().map_err(unreadable)?.node,
        Signer::Peer(certificate) => certificate.identity.node,
    };

    let is_confirmed = match (&signer, default) {
        (Signer::Peer(_), Some(default)) => tokens::catch_up(default).await.is_ok(),
        _ => false,
    };
    Ok(Caller {
        name: format!("node-key:{node}"),
        role: authorize(&signer, default, is_confirmed)?,
        token: Some(AcceptedToken::NodeKey(signer)),
    })
}

/// Returns the signer's present role. `is_confirmed` tells whether the node has caught up since the request arrived.
pub(super) fn authorize(
    signer: &Signer,
    default: Option<&AdminState>,
    is_confirmed: bool,
) -> Result<AdminRole, AdminAuthError> {
    let status = default.map(|default| default.requests.status());
    let Signer::Peer(certificate) = signer else {
        return Ok(authorize_own_key(status.is_some_and(|status| status.is_excluded())));
    };

    let records = default.and_then(|default| tokens::local_records(default).ok());
    let known = status.as_ref().zip(records.as_deref()).filter(|_| is_confirmed);
    let confirmed = known.map(|(status, records)| ConfirmedMembers {
        members: status.newest_members(),
        records,
    });
    Ok(authorize_peer_key(
        certificate.identity.node,
        certificate.issued_at,
        confirmed,
    )?)
}
