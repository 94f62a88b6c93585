//! Serves the [calls](crate::calls) of other nodes.

use std::sync::Arc;

use quorum::NodeId;
use status::NodeStatus;
use tokio::sync::{Semaphore, mpsc};
use transport::IncomingCall;

use crate::absence::Logs;
use crate::calls::{Answer, Question};
use crate::self_join::Sponsor;

/// Maximum number of calls that are answered at the same time. Further ones wait in the transport's queue.
const MAX_CONCURRENT_CALLS: usize = 32;

/// Serves calls until the transport shuts down. Without a join handler, this node admits no nodes with empty disks.
pub(crate) async fn run(mut calls: mpsc::Receiver<IncomingCall>, logs: Logs, sponsor: Option<Arc<Sponsor>>) {
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS));
    while let Ok(permit) = permits.clone().acquire_owned().await
        && let Some(mut call) = calls.recv().await
    {
        let (logs, sponsor) = (logs.clone(), sponsor.clone());
        tokio::spawn(async move {
            let (from, question) = (&call.from, serde_json::from_slice(&call.request));
            let answering = async {
                match (question, &sponsor) {
                    (Ok(Question::HasRun), _) => has_run(&logs.default.status(), from.node),
                    (Ok(Question::Admit(applicant)), Some(sponsor)) => sponsor.admit(from, applicant).await,
                    (Ok(Question::Admit(_)), None) => {
                        Answer::Later("self_join.role is not set on that node".to_owned())
                    }
                    (Ok(Question::Voters(names)), _) => Answer::Voters(logs.voters_of_served(names).await),
                    (Ok(Question::IsSuperseded(incarnation)), _) => {
                        Answer::IsSuperseded(is_superseded(&logs.default.status(), from.node, incarnation))
                    }
                    (Err(error), _) => Answer::Later(format!("that node cannot decode the request: {error}")),
                }
            };
            let answer = tokio::select! {
                biased;
                // Cancel the work: the joining node may already be calling another peer, whose membership change must
                // be the last one.
                () = call.response.closed() => return,
                answer = answering => answer,
            };
            let _ = (call.response).send(serde_json::to_vec(&answer).expect("a response always serializes"));
            drop(permit);
        });
    }
}

/// Responds whether an initial member is known to have run, or no longer has its first identity.
fn has_run(status: &NodeStatus, node: NodeId) -> Answer {
    if status.members.is_empty() || status.is_joining() {
        return Answer::Later("that node is starting and does not know the members yet".to_owned());
    }
    let mut initial_members = status.genesis.iter().flat_map(|genesis| &genesis.members);
    let initial = initial_members.find(|member| member.node == node);
    Answer::HasRun(status.member(node.0).is_none_or(|member| {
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
        assert!(matches!(has_run(&status, NodeId(2)), Answer::Later(_)));
        status.members = vec![MemberStatus::default()];
        status.admitted_in = u64::MAX;
        assert!(matches!(has_run(&status, NodeId(2)), Answer::Later(_)));
        status.admitted_in = 0;
        assert_eq!(has_run(&status, NodeId(2)), Answer::HasRun(true), "it was removed");
    }
}
