//! Serves the [calls](crate::calls) of other nodes.

use std::sync::Arc;

use admin_api::keyspaces::KeyspaceRequest;
use base::audit::{Actor, Event, Outcome};
use control::join::StartReport;
use quorum::NodeId;
use status::NodeStatus;
use storage::machine::AdminRole;
use tokio::sync::{Semaphore, mpsc};
use transport::{IncomingCall, NodeCertificate};

use crate::admin::keyspaces::KeyspaceAdmin;
use crate::admin::leadership;
use crate::admin::token_check::{self, TokenCheckError};
use crate::advertise::peer_address::test_caller_address;
use crate::call_access;
use crate::calls::{CallRequest, CallResponse, IdentityReply};
use crate::cluster_logs::ClusterLogs;
use crate::comparison::collect_reports;
use crate::directory::AdminState;
use crate::recovery::RecoveryService;
use crate::self_join::{JoinHandler, report_votes};
use crate::serving_check::ServingCheck;

/// Maximum number of calls that are answered at the same time. Further ones wait in the transport's queue.
const MAX_CONCURRENT_CALLS: usize = 32;

/// Serves calls until the transport shuts down. Without a join handler, this node admits no nodes with empty disks.
pub(crate) async fn run(
    mut calls: mpsc::Receiver<IncomingCall>,
    default: Arc<AdminState>,
    logs: ClusterLogs,
    keyspaces: Arc<KeyspaceAdmin>,
    join_handler: Option<Arc<JoinHandler>>,
    serving_check: Arc<ServingCheck>,
    recovery: Arc<RecoveryService>,
) {
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS));
    let server = Arc::new(CallServer {
        default,
        logs,
        keyspaces,
        join_handler,
        serving_check,
        recovery,
    });
    while let Ok(permit) = permits.clone().acquire_owned().await
        && let Some(mut call) = calls.recv().await
    {
        let server = server.clone();
        tokio::spawn(async move {
            let peer = Actor::new(format!("node:{}", call.from.identity.node), Some(call.address));
            let answering = server.respond(&call.from, &peer, &call.request);
            let answer = tokio::select! {
                biased;
                // The caller has disconnected, so cancel the work. A joining node may already be calling another peer,
                // and a late membership change from this node must not override that peer's change.
                () = call.response.closed() => return,
                answer = answering => answer,
            };
            let _ = (call.response).send(serde_json::to_vec(&answer).expect("a response always serializes"));
            drop(permit);
        });
    }
}

/// The parts of the node that respond to calls.
struct CallServer {
    default: Arc<AdminState>,
    logs: ClusterLogs,
    keyspaces: Arc<KeyspaceAdmin>,
    join_handler: Option<Arc<JoinHandler>>,
    serving_check: Arc<ServingCheck>,
    recovery: Arc<RecoveryService>,
}

impl CallServer {
    /// Authorizes and serves a call. `peer` is the calling node, as the audit log names it.
    async fn respond(&self, from: &NodeCertificate, peer: &Actor, request: &[u8]) -> CallResponse {
        let (logs, node) = (&self.logs, from.identity.node);
        let request: CallRequest = match serde_json::from_slice(request) {
            Ok(request) => request,
            Err(error) => return CallResponse::Later(format!("that node cannot decode the request: {error}")),
        };
        let Some(request) = request.for_cluster(logs.caller.identity) else {
            logs.namesakes.record(
                node,
                &peer.address.map(|address| address.to_string()).unwrap_or_default(),
            );
            return CallResponse::OtherCluster;
        };
        let Some(request) = request.for_generation(logs.caller.generation()) else {
            return CallResponse::Later("a recovery has excluded one of the two nodes".to_owned());
        };
        if let Err(error) = call_access::authorize(logs, node, request.kind()).await {
            Event::new("peer.call", peer).reason(&error).record(Outcome::Denied);
            // This node may lag, and a command should go on to its next endpoint.
            return CallResponse::Later(error.to_string());
        }
        match self.check_administrator(&request, peer).await {
            Ok(()) => {}
            Err(error @ TokenCheckError::Revoked) => return CallResponse::Never(error.to_string()),
            Err(error @ TokenCheckError::Unconfirmed) => return CallResponse::Later(error.to_string()),
        }
        match request {
            CallRequest::HasRun => has_run(&logs.default.status(), node),
            CallRequest::ReportDisk | CallRequest::PrepareDisk(_) => {
                CallResponse::Later("that node has data".to_owned())
            }
            CallRequest::Agree(_) => CallResponse::Identity(IdentityReply::Started(logs.caller.identity)),
            CallRequest::Admit(_) if logs.default.status().may_stop.is_some() => CallResponse::Removed,
            CallRequest::Admit(applicant) => match &self.join_handler {
                Some(join_handler) => join_handler.admit(from, peer, applicant).await,
                None => CallResponse::Later("self_join.role is not set on that node".to_owned()),
            },
            CallRequest::Voters(names) => CallResponse::Voters(logs.voters_of_served(names).await),
            CallRequest::IsSuperseded(incarnation) => {
                CallResponse::IsSuperseded(is_superseded(&logs.default.status(), node, incarnation))
            }
            CallRequest::HasStarted(incarnation) => {
                CallResponse::HasStarted(report_start(&logs.default.status(), node, incarnation))
            }
            CallRequest::PastVotes(query) => CallResponse::PastVotes(report_votes(logs, node, query)),
            CallRequest::Keyspaces(names) => CallResponse::Keyspaces(self.keyspaces.served_statuses(&names)),
            CallRequest::Reports(ids) => CallResponse::Reports(logs.directory.reports(&ids, &logs.default.status())),
            CallRequest::ForwardChange(change) => {
                let caller = Actor::new(change.caller, change.address);
                self.keyspaces.serve_forwarded(change.request, &caller, node).await
            }
            CallRequest::MoveLeader(transfer) => leadership::serve_forwarded(logs, node, transfer).await,
            CallRequest::Serving(query) => CallResponse::Serving(self.serving_check.report(&query).await),
            CallRequest::Locks => CallResponse::Locks(logs.announcements.report()),
            CallRequest::ReportZone(report) => {
                logs.zone_reports.insert(node, report);
                CallResponse::ZoneReported
            }
            CallRequest::ReportTls(report) => {
                logs.tls_reports.insert(node, report);
                CallResponse::TlsReported
            }
            CallRequest::Settings => match self.default.settings_report() {
                Some(report) => CallResponse::Settings(report),
                None => CallResponse::Later("that node has no report on its settings".to_owned()),
            },
            CallRequest::SlowWrites => match &self.default.slow_writes {
                Some(survey) => CallResponse::SlowWrites(survey.own_recent_writes()),
                None => CallResponse::Later("that node has no report on its writes".to_owned()),
            },
            CallRequest::Overview => {
                let default = self.default.clone();
                respond_blocking(move || CallResponse::Overview(Box::new(default.node_overview()))).await
            }
            CallRequest::KeyspaceOverviews(names) => {
                let (default, admin) = (self.default.clone(), self.keyspaces.clone());
                respond_blocking(move || CallResponse::KeyspaceOverviews(default.keyspaces_overview(&admin, &names)))
                    .await
            }
            CallRequest::TestAddress => test_caller_address(logs, node).await,
            CallRequest::Purges(query) => {
                let is_trusted = !logs.default.status().is_quarantined();
                let keyspaces = logs.state.keyspaces().filter(|_| is_trusted).unwrap_or_default();
                CallResponse::Purges(query.answer(logs.cluster_id, &keyspaces))
            }
            CallRequest::States(ids) => CallResponse::States(collect_reports(&self.default, &ids)),
            CallRequest::WriteTimings(query) => match logs.slow_writes.report(node, &query) {
                Some(report) => CallResponse::WriteTimings(report),
                None => CallResponse::Later("that node shares no such log with the caller".to_owned()),
            },
            CallRequest::ArchiveRelay(request) => {
                CallResponse::ArchiveRelay(self.serving_check.archivers.serve_relay(node, request).await)
            }
            CallRequest::Recovery(call) => self.recovery.serve(node, call).await,
            CallRequest::InGeneration(..) | CallRequest::InCluster(..) => {
                CallResponse::Never("the request has two generations or cluster IDs".to_owned())
            }
            CallRequest::Clock => CallResponse::Clock(archive::Timestamp::now().0),
            CallRequest::Token(query) => CallResponse::Token(token_check::report(&self.default, &query)),
        }
    }

    /// U9: checks the caller of a forwarded change again, because the node `via` may have missed a revocation.
    async fn check_administrator(&self, request: &CallRequest, via: &Actor) -> Result<(), TokenCheckError> {
        let (event, token, role) = match request {
            CallRequest::ForwardChange(change) => {
                let decoded = serde_json::from_value::<KeyspaceRequest>(change.request.clone());
                // A request that cannot be decoded is not executed.
                let Ok((action, keyspace, is_dry_run)) = decoded.as_ref().map(KeyspaceRequest::describe) else {
                    return Ok(());
                };
                let event = Event::new(action, &Actor::new(&change.caller, change.address));
                let role = if is_dry_run {
                    AdminRole::Viewer
                } else {
                    AdminRole::Admin
                };
                (event.keyspace(keyspace), change.token, role)
            }
            CallRequest::MoveLeader(transfer) => {
                let event = Event::new("leader.move", &Actor::new(&transfer.caller, transfer.address));
                (
                    event.keyspace(&transfer.keyspace),
                    transfer.token,
                    AdminRole::Maintainer,
                )
            }
            _ => return Ok(()),
        };
        let checked = token_check::check_forwarded(&self.default, &event.actor, token, role).await;
        checked.inspect_err(|error| event.detail("via", &via.name).reason(error).record(Outcome::Denied))
    }
}

/// Builds a response that is slow, or reads files.
async fn respond_blocking(respond: impl FnOnce() -> CallResponse + Send + 'static) -> CallResponse {
    let response = tokio::task::spawn_blocking(respond).await;
    response.unwrap_or_else(|error| CallResponse::Later(error.to_string()))
}

/// Tells an initial member with an empty disk whether it has run before. The answer is also yes if the member was
/// removed, or no longer has its initial incarnation.
fn has_run(status: &NodeStatus, node: NodeId) -> CallResponse {
    if status.members.is_empty() || status.is_joining() {
        return CallResponse::Later("that node is starting and does not know the members yet".to_owned());
    }
    let mut initial_members = status.genesis.iter().flat_map(|genesis| &genesis.members);
    let initial = initial_members.find(|member| member.node == node);
    CallResponse::HasRun(status.member(node).is_none_or(|member| {
        member.started == Some(true) || initial.is_none_or(|initial| initial.incarnation.0 != member.incarnation)
    }))
}

fn is_superseded(status: &NodeStatus, node: NodeId, incarnation: u64) -> bool {
    let member = status.member(node);
    member.is_some_and(|member| member.incarnation > incarnation && member.started == Some(true))
}

fn report_start(status: &NodeStatus, node: NodeId, incarnation: u64) -> StartReport {
    match status.member(node).map(|member| member.incarnation) {
        _ if is_superseded(status, node, incarnation.saturating_sub(1)) => StartReport::Started,
        _ if status.members.is_empty() || status.is_joining() => StartReport::Uninformed,
        Some(known) if known >= incarnation && status.is_current() && status.healthy => StartReport::NotStarted,
        _ => StartReport::NoRecord,
    }
}

#[cfg(test)]
mod tests {
    use status::MemberStatus;

    use super::*;

    #[test]
    fn a_node_that_does_not_know_the_members_yet_does_not_say_never() {
        let mut status = NodeStatus::default();
        assert!(matches!(has_run(&status, NodeId(2)), CallResponse::Later(_)));
        status.members = vec![MemberStatus::default()];
        status.admitted_in = u64::MAX;
        assert!(matches!(has_run(&status, NodeId(2)), CallResponse::Later(_)));
        status.admitted_in = 0;
        assert_eq!(
            has_run(&status, NodeId(2)),
            CallResponse::HasRun(true),
            "it was removed"
        );
    }
}
