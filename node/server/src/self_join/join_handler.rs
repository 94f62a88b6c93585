//! The serving side of self-join: handles a join request, and makes the membership change for it.

use std::sync::Arc;
use std::time::Duration;

use base::audit::{Actor, Event, Outcome};
use base::clock::Clock;
use control::join::{self, Admission, JoinError, JoinRequest, MemberHistory};
use control::node_access::{RejoinError, check_rejoin, with_implied_records};
use control::permits::may_hold;
use control::view::ClusterView;
use engine::requests::RequestError;
use parking_lot::{Mutex, MutexGuard};
use quorum::{Member, NodeId};
use tokio::time::{sleep, timeout};
use tracing::warn;
use transport::{Identity, NodeCertificate};

use super::change::change_members;
use crate::calls::{CallResponse, JoinGrant};
use crate::cluster_logs::ClusterLogs;
use crate::directory::OtherKeyspaces;
use crate::revoked_nodes;

/// Interval at which the members are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for handling a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a join request fails.
#[derive(Debug, thiserror::Error)]
enum JoinRequestError {
    #[error("its settings are those of node {node} in {region}, and its certificate is that of {certificate}")]
    WrongCertificate {
        node: NodeId,
        region: String,
        certificate: Identity,
    },
    #[error("{0}")]
    HostNameTaken(String),
    #[error("the certificate of node {0} is revoked: see `synod member revoked`")]
    Revoked(NodeId),
    #[error(transparent)]
    Removed(RejoinError),
    #[error(transparent)]
    Refused(#[from] JoinError),
    #[error("the leaders have not answered in time")]
    Timeout,
    #[error(transparent)]
    Change(#[from] RequestError),
}

impl From<JoinRequestError> for CallResponse {
    fn from(error: JoinRequestError) -> CallResponse {
        let is_retryable = match &error {
            JoinRequestError::WrongCertificate { .. }
            | JoinRequestError::HostNameTaken(_)
            | JoinRequestError::Revoked(_)
            | JoinRequestError::Removed(_) => false,
            JoinRequestError::Refused(error) => error.is_retryable(),
            JoinRequestError::Timeout | JoinRequestError::Change(_) => true,
        };
        if is_retryable {
            CallResponse::Later(error.to_string())
        } else {
            CallResponse::Never(error.to_string())
        }
    }
}

/// Admits joining nodes, one at a time.
pub(crate) struct JoinHandler {
    logs: ClusterLogs,
    /// Knows the host names of keyspaces.
    others: OtherKeyspaces,
    clock: Clock,
    history: Mutex<MemberHistory>,
    /// Held while a join request is handled.
    admitting: tokio::sync::Mutex<()>,
}

impl JoinHandler {
    pub(super) fn new(logs: ClusterLogs, others: OtherKeyspaces) -> JoinHandler {
        JoinHandler {
            logs,
            others,
            clock: Clock::start(),
            history: Mutex::default(),
            admitting: tokio::sync::Mutex::default(),
        }
    }

    /// Keeps the member history up to date. Runs until the runtime shuts down.
    pub(super) async fn watch_members(self: Arc<Self>) {
        loop {
            drop(self.updated_history());
            sleep(POLL_INTERVAL).await;
        }
    }

    fn updated_history(&self) -> MutexGuard<'_, MemberHistory> {
        let mut history = self.history.lock();
        let status = self.logs.default.status();
        let members = status.newest_members();
        let has_started = |node: NodeId| status.member(node).is_some_and(|member| member.started == Some(true));
        history.update(self.clock.now(), members, status.is_current(), has_started);
        history
    }

    /// Handles a join request from a node that has called with `certificate`. `peer` names it in the audit log.
    pub(crate) async fn admit(&self, certificate: &NodeCertificate, peer: &Actor, joiner: Member) -> CallResponse {
        let from = &certificate.identity;
        if (joiner.node, &joiner.region) != (from.node, &from.region) {
            return CallResponse::from(JoinRequestError::WrongCertificate {
                node: joiner.node,
                region: joiner.region,
                certificate: from.clone(),
            });
        }
        match timeout(REQUEST_TIMEOUT, self.assign_identity(certificate, peer, joiner)).await {
            Ok(Ok(admission)) => CallResponse::Admitted(Box::new(admission)),
            Ok(Err(error)) => error.into(),
            Err(_elapsed) => JoinRequestError::Timeout.into(),
        }
    }

    /// U8, U12, B16: returns the reason why the holder of `certificate` may not join. This node may have lagged when it
    /// accepted the connection. The `view` has made it catch up.
    fn find_denial(
        &self,
        view: &ClusterView,
        certificate: &NodeCertificate,
    ) -> Result<Option<JoinRequestError>, JoinError> {
        let node = certificate.identity.node;
        let revoked = revoked_nodes::read(&self.logs.state, &certificate.identity.cluster);
        if revoked.ok_or(JoinError::Starting)?.contains(certificate) {
            return Ok(Some(JoinRequestError::Revoked(node)));
        }

        let members = view.default.newest().ok_or(JoinError::Starting)?.members();
        let records = self.logs.state.access().ok_or(JoinError::Starting)?;
        let records = with_implied_records(&records, self.logs.caller.identity, [node]);
        let checked = check_rejoin(&records, members, node, certificate.issued_at);
        Ok(checked.err().map(JoinRequestError::Removed))
    }

    async fn assign_identity(
        &self,
        certificate: &NodeCertificate,
        peer: &Actor,
        member: Member,
    ) -> Result<JoinGrant, JoinRequestError> {
        let _admitting = self.admitting.lock().await;
        let (node, name) = (member.node, member.name.clone());
        let view = self.logs.view_of(|row| may_hold(row, node)).await;
        let view = view.map_err(|_incomplete| JoinError::Starting)?;
        let event = Event::new("member.join", peer).target(&name);
        if let Some(error) = self.find_denial(&view, certificate)? {
            event.reason(&error).record(Outcome::Denied);
            return Err(error);
        }
        let status = self.logs.default.status();
        let genesis = status.genesis.clone().ok_or(JoinError::Starting)?;
        let is_connected = status.member(node).is_some_and(|known| known.connected);
        let request = JoinRequest { member, is_connected };
        let Admission { next, is_new } = join::admit(&view, &request, &self.updated_history())?;
        if let Some(reason) = self.others.host_name_conflict(next.members()) {
            return Err(JoinRequestError::HostNameTaken(reason));
        }
        let introduced = next.proposal().clone();
        let event = event.reason("self-join with an empty disk");
        let epoch = change_members(&self.logs, &view, next, event).await?.epoch;
        warn!(%node, name, %epoch, "self-join: assigned a new identity to a node with an empty disk");
        Ok(JoinGrant {
            identity: status.identity,
            genesis,
            introduced,
            is_new,
        })
    }
}
