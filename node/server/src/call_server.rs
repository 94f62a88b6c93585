//! Serves the [calls](crate::calls) of other nodes.

use std::sync::Arc;

use quorum::NodeId;
use status::NodeStatus;
use tokio::sync::{Semaphore, mpsc};
use transport::IncomingCall;

use crate::admin::keyspaces::KeyspaceAdmin;
use crate::calls::{CallRequest, CallResponse};
use crate::cluster_logs::ClusterLogs;
use crate::self_join::JoinHandler;
use crate::serving_check::ServingCheck;

/// Maximum number of calls that are answered at the same time. Further ones wait in the transport's queue.
const MAX_CONCURRENT_CALLS: usize = 32;

/// Serves calls until the transport shuts down. Without a join handler, this node admits no nodes with empty disks.
pub(crate) async fn run(
    mut calls: mpsc::Receiver<IncomingCall>,
    logs: ClusterLogs,
    keyspaces: Arc<KeyspaceAdmin>,
    join_handler: Option<Arc<JoinHandler>>,
    serving_check: Arc<ServingCheck>,
) {
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS));
    while let Ok(permit) = permits.clone().acquire_owned().await
        && let Some(mut call) = calls.recv().await
    {
        let (logs, keyspaces, join_handler) = (logs.clone(), keyspaces.clone(), join_handler.clone());
        let serving_check = serving_check.clone();
        tokio::spawn(async move {
            let (from, question) = (&call.from, serde_json::from_slice(&call.request));
            let answering = async {
                match (question, &join_handler) {
                    (Ok(CallRequest::HasRun), _) => has_run(&logs.default.status(), from.node),
                    (Ok(CallRequest::Admit(applicant)), Some(join_handler)) => {
                        join_handler.admit(from, applicant).await
                    }
                    (Ok(CallRequest::Admit(_)), None) => {
                        CallResponse::Later("self_join.role is not set on that node".to_owned())
                    }
                    (Ok(CallRequest::Voters(names)), _) => CallResponse::Voters(logs.voters_of_served(names).await),
                    (Ok(CallRequest::IsSuperseded(incarnation)), _) => {
                        CallResponse::IsSuperseded(is_superseded(&logs.default.status(), from.node, incarnation))
                    }
                    (Ok(CallRequest::Keyspaces(names)), _) => {
                        CallResponse::Keyspaces(keyspaces.served_statuses(&names))
                    }
                    (Ok(CallRequest::Reports(ids)), _) => {
                        CallResponse::Reports(logs.directory.reports(&ids, &logs.default.status()))
                    }
                    (Ok(CallRequest::ChangeKeyspace(request)), _) => keyspaces.serve_forwarded(request).await,
                    (Ok(CallRequest::Serving(query)), _) => CallResponse::Serving(serving_check.report(&query).await),
                    (Ok(CallRequest::Announcements), _) => CallResponse::Announcements(logs.announcements.list()),
                    (Ok(CallRequest::Clock), _) => CallResponse::Clock(backup::Timestamp::now().0),
                    (Err(error), _) => CallResponse::Later(format!("that node cannot decode the request: {error}")),
                }
            };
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

/// Tells an initial member with an empty disk whether it has run before. The answer is also yes if the member was
/// removed, or no longer has its initial incarnation.
fn has_run(status: &NodeStatus, node: NodeId) -> CallResponse {
    if status.members.is_empty() || status.is_joining() {
        return CallResponse::Later("that node is starting and does not know the members yet".to_owned());
    }
    let mut initial_members = status.genesis.iter().flat_map(|genesis| &genesis.members);
    let initial = initial_members.find(|member| member.node == node);
    CallResponse::HasRun(status.member(node.0).is_none_or(|member| {
        member.started == Some(true) || initial.is_none_or(|initial| initial.incarnation.0 != member.incarnation)
    }))
}

fn is_superseded(status: &NodeStatus, node: NodeId, incarnation: u64) -> bool {
    let member = status.member(node.0);
    member.is_some_and(|member| member.incarnation > incarnation && member.started == Some(true))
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
