//! Revokes the certificates of a node, and allows them again (U8).

use std::time::Duration;

use admin_api::revocations::{RevocationRequest, RevokedNode};
use base::clock::unix_time;
use control::join::ClusterIdentity;
use control::node_access::{
    ALL_CERTIFICATES, Revocation, RevocationError, check_revocation, implied_record, with_implied_records,
};
use control::view::DEFAULT_KEYSPACE;
use engine::requests::RequestError;
use quorum::NodeId;
use storage::machine::reply::Reply;
use storage::machine::{AccessCommand, AccessRecords, NodeRevocation};
use transport::Transport;

use super::change_lock;
use crate::cluster_logs::{ClusterLogs, LEADER_TIMEOUT};

/// The timeout for committing a change.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a request has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RevocationRequestError {
    #[error(transparent)]
    Refused(#[from] RevocationError),
    #[error(
        "{} nodes are revoked already: allow those whose certificates have expired",
        AccessRecords::MAX_REVOKED_NODES
    )]
    TooMany,
    #[error("node {0} is not connected")]
    NotConnected(NodeId),
    #[error(
        "node {0} still uses a certificate from before its removal or revocation: renew it with `synod certs renew`"
    )]
    Outdated(NodeId),
    #[error("{0}. Repeat the command, or try another node (--endpoints)")]
    Request(#[from] RequestError),
}

/// Lists and changes the revocations.
pub(crate) struct RevocationAdmin {
    pub(crate) logs: ClusterLogs,
    pub(crate) transport: Transport,
}

impl RevocationAdmin {
    /// Returns the revocations that this node has applied.
    pub(crate) fn list(&self) -> Result<Vec<RevokedNode>, RevocationRequestError> {
        let records = self.logs.state.access().ok_or(RequestError::StateIncomplete)?;
        let revoked = (records.revoked_nodes.iter()).filter(|(_, record)| record.covers_certificates());
        let nodes = revoked.map(|(node, record)| RevokedNode {
            node: *node,
            revoked_at: record.revoked_at,
            issued_before: Some(record.issued_before).filter(|time| *time != ALL_CERTIFICATES),
        });
        Ok(nodes.collect())
    }

    /// Executes a request, and repeats it once if its change lock is lost.
    pub(crate) async fn execute(&self, mut request: RevocationRequest) -> Result<(), RevocationRequestError> {
        if let RevocationRequest::RevokeOlder { node, issued_since } = request {
            let in_use = self.transport.certificate_of(node).map(|used| used.issued_at);
            if Some(in_use.ok_or(RevocationRequestError::NotConnected(node))?) < issued_since {
                return Err(RevocationRequestError::Outdated(node));
            }
            request = RevocationRequest::Revoke {
                node,
                issued_before: in_use,
                force: false,
            };
        }
        match self.execute_once(request).await {
            Err(RevocationRequestError::Request(RequestError::ChangeLockLost)) => self.execute_once(request).await,
            result => result,
        }
    }

    async fn execute_once(&self, request: RevocationRequest) -> Result<(), RevocationRequestError> {
        let default = &self.logs.default;
        // Neither the members nor the revocations may change between the check and the proposal.
        let untrusted = match request {
            RevocationRequest::Revoke { node, .. } => Some(node),
            RevocationRequest::Allow { .. } | RevocationRequest::RevokeOlder { .. } => None,
        };
        let lock = change_lock::acquire_despite(&self.logs, DEFAULT_KEYSPACE, untrusted).await?;
        default.read_barrier(LEADER_TIMEOUT).await?;
        let records = self.logs.state.access().ok_or(RequestError::StateIncomplete)?;
        let now = unix_time().as_secs().cast_signed();
        let Some(command) = plan_in(self.logs.caller.identity, request, &records, now) else {
            return Ok(());
        };
        if let RevocationRequest::Revoke {
            node,
            issued_before,
            force,
        } = request
        {
            let view = self.logs.view().await.map_err(|_| RequestError::StateIncomplete)?;
            let revocation = Revocation {
                node,
                issued_before: issued_before.unwrap_or(ALL_CERTIFICATES),
                in_use: self.transport.certificate_of(node).map(|used| used.issued_at),
                force,
            };
            check_revocation(&view, &revocation)?;
        }
        let lock = lock.confirm().await?;
        let applied = lock.propose(default, command.encode(), COMMIT_TIMEOUT).await?;
        let took_effect = applied.result == Ok(Reply::Access { changed: true });
        if !took_effect && matches!(command, AccessCommand::RevokeNode { .. }) {
            return Err(RevocationRequestError::TooMany);
        }
        Ok(())
    }
}

/// Like [`plan`]. B16: after a restore, a node without a record counts as removed, so an allowed one keeps a record.
fn plan_in(
    identity: Option<ClusterIdentity>,
    mut request: RevocationRequest,
    records: &AccessRecords,
    now: i64,
) -> Option<AccessCommand> {
    let RevocationRequest::Allow { node, issued_since } = &mut request else {
        return plan(request, records, now);
    };
    if implied_record(identity).is_some() {
        issued_since.get_or_insert(NodeRevocation::NO_CERTIFICATES);
    }
    let records = with_implied_records(records, identity, [*node]);
    plan(request, &records, now)
}

/// Returns the command for a request, or `None` if the request would change nothing.
fn plan(request: RevocationRequest, records: &AccessRecords, now: i64) -> Option<AccessCommand> {
    let set = |node, revoked_at, issued_before| AccessCommand::RevokeNode {
        node,
        revocation: NodeRevocation {
            revoked_at,
            issued_before,
        },
    };
    match request {
        RevocationRequest::Revoke {
            node, issued_before, ..
        } => {
            let (present, limit) = (
                records.revoked_nodes.get(&node),
                issued_before.unwrap_or(ALL_CERTIFICATES),
            );
            present
                .is_none_or(|present| present.issued_before < limit)
                .then(|| set(node, now, limit))
        }
        RevocationRequest::RevokeOlder { .. } => unreachable!("`execute` replaces {request:?}"),
        RevocationRequest::Allow { node, issued_since } => {
            let present = records.revoked_nodes.get(&node)?;
            match issued_since {
                // U12: a node that is not a member needs a certificate from `revoked_at` or later.
                Some(limit) => (limit < present.issued_before.max(present.revoked_at))
                    .then(|| set(node, present.revoked_at.min(limit), present.issued_before.min(limit))),
                None => Some(AccessCommand::AllowNode { node }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revoking_allows_nothing_and_allowing_revokes_nothing() {
        let (node, mut records) = (NodeId(4), AccessRecords::default());
        let revoke = |issued_before| RevocationRequest::Revoke {
            node,
            issued_before,
            force: false,
        };
        let allow = |issued_since| RevocationRequest::Allow { node, issued_since };
        let record = |issued_before| NodeRevocation {
            revoked_at: 7,
            issued_before,
        };
        let set = |limit| {
            Some(AccessCommand::RevokeNode {
                node,
                revocation: record(limit),
            })
        };
        assert_eq!(plan(allow(Some(100)), &records, 7), None);
        records.revoked_nodes.insert(node, record(100));
        for (request, expected) in [
            (revoke(Some(99)), None),
            (revoke(Some(101)), set(101)),
            (revoke(None), set(ALL_CERTIFICATES)),
            (allow(Some(101)), None),
            (allow(Some(99)), set(99)),
            (allow(None), Some(AccessCommand::AllowNode { node })),
        ] {
            assert_eq!(plan(request, &records, 7), expected, "{request:?}");
        }

        // A certificate from before a removal is allowed to join.
        records
            .revoked_nodes
            .insert(node, record(NodeRevocation::NO_CERTIFICATES));
        let revocation = NodeRevocation {
            revoked_at: 5,
            issued_before: NodeRevocation::NO_CERTIFICATES,
        };
        let expected = AccessCommand::RevokeNode { node, revocation };
        assert_eq!(plan(allow(Some(5)), &records, 9), Some(expected));
    }
}
