//! Calls survivors at their recorded addresses, to confirm the own recovery (R23) and to test a peer's proof (R24).

use std::collections::BTreeMap;

use control::recovery::{ProofVerdict, RecoveryProof, SurvivorResponse};
use quorum::Configuration;
use tokio::task::JoinSet;
use tracing::warn;
use transport::{PeerAddress, PeerCallError};

use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::calls::{self, CallClient, CallError};
use crate::cluster_logs::ClusterLogs;
use crate::recovery_state::RecoveryState;

/// R23: calls the unconfirmed survivors of this node's recovery, which may include this node, and stores the results.
pub(super) async fn confirm_survivors(state: &RecoveryState, caller: &CallClient, cluster: &Configuration) {
    let Some(record) = state.record() else {
        return;
    };

    let mut calls = JoinSet::new();
    for survivor in record.list_unconfirmed(cluster).into_iter().cloned() {
        // `[[dial]]` does not apply, because it is how the copies in an exercise reach each other.
        let peer = PeerAddress {
            node: survivor.node,
            address: survivor.address.clone(),
        };
        let call = request_record(caller.clone(), peer);
        calls.spawn(async move { (survivor, call.await) });
    }

    while let Some(Ok((survivor, reply))) = calls.join_next().await {
        let Ok(RecoveryReply::Record(response)) = reply else {
            continue;
        };
        let guard = state.lock().await;
        let stored = guard.update(|participant| participant.confirm(record.id(), &survivor, response.as_deref()));
        if let Err(error) = stored {
            warn!(%error, "failed to store the confirmation of a recovery, will retry");
        }
    }
}

/// R24: calls the survivors that a proof names, and returns what their responses mean.
pub(super) async fn test_proof(logs: &ClusterLogs, proof: &RecoveryProof) -> ProofVerdict {
    let calls = JoinSet::from_iter(logs.caller.peers(&proof.survivors).into_iter().map(|peer| {
        let (node, call) = (peer.node, request_record(logs.caller.clone(), peer));
        async move { (node, call.await) }
    }));
    let replies = calls.join_all().await;

    // A link exists only within a generation, and may use a route that the call does not.
    let connected = logs.default.status().connected_nodes();
    let mut responses = BTreeMap::new();
    for (node, reply) in replies {
        let response = match reply {
            Ok(RecoveryReply::Record(record)) => {
                SurvivorResponse::Generation(record.map(|record| record.generation).unwrap_or_default())
            }
            Ok(RecoveryReply::Fenced) => SurvivorResponse::Absent,
            Err(error) if is_unreachable(&error) && !connected.contains(&node) => SurvivorResponse::Absent,
            _ => SurvivorResponse::Unclear,
        };
        responses.insert(node, response);
    }
    proof.judge(&responses)
}

async fn request_record(caller: CallClient, peer: PeerAddress) -> Result<RecoveryReply, CallError> {
    caller.call_directly(&peer, calls::Recovery(RecoveryCall::Record)).await
}

/// Every other error comes after a handshake in which the callee has proved its identity.
fn is_unreachable(error: &CallError) -> bool {
    matches!(error, CallError::Connection(cause) if matches!(**cause, PeerCallError::Dial(_)))
}
