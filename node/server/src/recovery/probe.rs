//! R18: finds out whether nodes that were named as lost respond.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use control::recovery::{ProbeResponse, RecoveryPhase};
use quorum::NodeId;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::RecoveryService;
use crate::recovery_messages::{RecoveryCall, RecoveryReply};

/// How long a lost node has to respond. Every recovery waits this long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The same after an unfinished attempt. Only a new connection then reaches the nodes, and its handshake may lose packets.
const REPEATED_PROBE_TIMEOUT: Duration = Duration::from_secs(3);

impl RecoveryService {
    /// Returns the responses of the `lost` nodes. A call reaches every generation, while links exist only within one. A
    /// ping also reaches releases before 0.5. A node that waits to join on an empty disk answers neither.
    pub(super) async fn probe(self: &Arc<Self>, lost: BTreeSet<NodeId>) -> BTreeMap<NodeId, ProbeResponse> {
        let limit = match self.state.record().map(|record| record.phase) {
            Some(RecoveryPhase::Installing) => REPEATED_PROBE_TIMEOUT,
            _ => PROBE_TIMEOUT,
        };
        let calls = JoinSet::from_iter(lost.iter().map(|&node| {
            let call = timeout(limit, self.call(node, RecoveryCall::Record));
            async move { (node, call.await.ok().and_then(Result::ok)) }
        }));
        let caller = &self.logs.caller;
        let silent = caller.find_unresponsive(lost, PROBE_TIMEOUT).await;
        let mut responses = BTreeMap::new();
        for (node, reply) in calls.join_all().await {
            let response = match reply {
                Some(RecoveryReply::Fenced) => ProbeResponse::Fenced(self.fetch_fence_id(node).await),
                Some(RecoveryReply::Record(record)) => ProbeResponse::Running(record.map_or(0, |record| record.id())),
                _ if silent.contains(&node) => continue,
                _ => ProbeResponse::Running(caller.generation()),
            };
            responses.insert(node, response);
        }
        responses
    }

    /// Returns the ID of the recovery that has fenced `node`, unless it runs release 0.5 or has stopped responding.
    pub(super) async fn fetch_fence_id(self: &Arc<Self>, node: NodeId) -> Option<u64> {
        match self.call(node, RecoveryCall::FencedBy).await {
            Ok(RecoveryReply::FencedBy(id)) => Some(id),
            _ => None,
        }
    }
}
