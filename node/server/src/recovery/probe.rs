//! R18: finds out whether nodes that were named as lost respond.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use control::recovery::{ProbeResponse, RecoveryPhase};
use quorum::NodeId;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{ExecutionError, RecoveryService};
use crate::calls::recovery_messages::{FenceStatus, RecoveryCall, RecoveryReply};
use crate::calls::{CallError, WAITING_TO_BOOTSTRAP};

/// How long a lost node has to respond. Every recovery waits this long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The same after an unfinished attempt, when only a new connection reaches the nodes, and its handshake may lose
/// packets. It also applies to host names, whose lookup may be slow, and whose first addresses may be dead.
const LONG_PROBE_TIMEOUT: Duration = Duration::from_secs(3);

impl RecoveryService {
    /// Returns the responses of the `lost` nodes. A call reaches every generation, while links exist only within one. A
    /// node that refuses it runs too, unless it is starting or waits on an empty disk.
    pub(super) async fn probe(
        self: &Arc<Self>,
        lost: BTreeSet<NodeId>,
    ) -> Result<BTreeMap<NodeId, ProbeResponse>, ExecutionError> {
        let (caller, known) = (&self.logs.caller, self.known_nodes()?);
        let peers = caller.peers(known.iter().filter(|member| lost.contains(&member.node)));
        // A slow name server must not make a node look lost.
        caller.wait_for_first_lookups(&peers).await;
        let has_names = peers.iter().any(|peer| peer.address.parse::<SocketAddr>().is_err());
        let is_repeated = self
            .state
            .record()
            .is_some_and(|record| record.phase == RecoveryPhase::Installing);
        let limit = if has_names || is_repeated {
            LONG_PROBE_TIMEOUT
        } else {
            PROBE_TIMEOUT
        };
        let calls = JoinSet::from_iter(lost.iter().map(|&node| {
            let call = timeout(limit, self.call(node, RecoveryCall::Record));
            async move { (node, call.await.ok()) }
        }));
        let silent = caller.find_unresponsive(lost, PROBE_TIMEOUT).await;
        let mut responses = BTreeMap::new();
        for (node, reply) in calls.join_all().await {
            let response = match reply {
                Some(Ok(RecoveryReply::Fenced)) => {
                    ProbeResponse::Fenced(self.fetch_fence_status(node).await?.map(|status| status.recovery))
                }
                Some(Ok(RecoveryReply::Record(record))) => {
                    ProbeResponse::Running(record.map_or(0, |record| record.id()))
                }
                Some(Err(error)) if is_refusal(&error) => ProbeResponse::Running(caller.generation()),
                _ if silent.contains(&node) => continue,
                _ => ProbeResponse::Running(caller.generation()),
            };
            responses.insert(node, response);
        }
        Ok(responses)
    }

    /// Returns the status of a fenced node, or `None` if it runs release 0.5.
    pub(super) async fn fetch_fence_status(
        self: &Arc<Self>,
        node: NodeId,
    ) -> Result<Option<FenceStatus>, ExecutionError> {
        match self.call(node, RecoveryCall::FenceStatus).await {
            Ok(RecoveryReply::FenceStatus(status)) => Ok(Some(status)),
            Ok(_) => Err(ExecutionError::UnexpectedResponse),
            Err(ExecutionError::Peer { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// A failed handshake is no refusal, because it does not show which node has answered.
fn is_refusal(error: &ExecutionError) -> bool {
    match error {
        ExecutionError::Peer { reason, .. } => reason != WAITING_TO_BOOTSTRAP,
        ExecutionError::UnexpectedResponse => true,
        ExecutionError::Unreachable { cause, .. } => match &**cause {
            CallError::Connection(cause) => cause.is_refusal(),
            CallError::Timeout => false,
            _ => true,
        },
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_waits_to_bootstrap_does_not_count_as_running() {
        let runs = [
            "that node is waiting for the cluster to bootstrap",
            "this node is starting",
        ]
        .map(|reason| {
            is_refusal(&ExecutionError::Peer {
                name: "n1".to_owned(),
                reason: reason.to_owned(),
            })
        });
        assert_eq!(runs, [false, true]);
    }
}
