//! R18: finds out whether nodes that were named as lost respond.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use control::recovery::ProbeResponse;
use quorum::NodeId;

use super::RecoveryService;
use crate::recovery_messages::{RecoveryCall, RecoveryReply};

/// How long a lost node has to respond on its link.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

impl RecoveryService {
    /// Returns the responses of the `lost` nodes. A call reaches every generation, while links exist only within one. A
    /// ping also reaches releases before 0.5. A node that waits to join on an empty disk answers neither.
    pub(super) async fn probe(self: &Arc<Self>, lost: BTreeSet<NodeId>) -> BTreeMap<NodeId, ProbeResponse> {
        let caller = &self.logs.caller;
        let (silent, replies) = tokio::join!(
            caller.find_unresponsive(lost.clone(), PING_TIMEOUT),
            self.call_each(lost.iter().map(|node| (*node, RecoveryCall::Record)).collect()),
        );
        let mut responses = BTreeMap::new();
        for (node, reply) in replies {
            let response = match reply {
                Ok(RecoveryReply::Fenced) => ProbeResponse::Fenced(self.fetch_fence_id(node).await),
                Ok(RecoveryReply::Record(record)) => ProbeResponse::Running(record.map_or(0, |record| record.id())),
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
