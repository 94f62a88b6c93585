//! Transfers the leadership of a log for an administrator. A follower forwards the request to its leader.

use std::time::Duration;

use admin_api::leadership::LeaderMoved;
use base::audit::{Actor, Event, Outcome};
use engine::requests::{RequestHandle, TransferError};
use paxos::TransferRejection;
use quorum::NodeId;
use settings::keyspace::DEFAULT;
use thiserror::Error;

use super::token_check;
use crate::calls::{self, CallError, CallResponse, ForwardedTransfer};
use crate::cluster_logs::ClusterLogs;
use crate::directory::LookupError;

/// The timeout for a transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a transfer did not complete.
#[derive(Debug, Error)]
pub(crate) enum MoveLeaderError {
    #[error(transparent)]
    Unserved(#[from] LookupError),
    #[error("the node has no leader")]
    NoLeader,
    #[error("{0} is not a member; `synod member list` shows all")]
    UnknownNode(String),
    #[error("{0}")]
    Refused(String),
    #[error("the leader has not confirmed the transfer: {0}")]
    Unconfirmed(String),
}

pub(crate) async fn move_leader(
    logs: &ClusterLogs,
    keyspace: &str,
    to: Option<String>,
    actor: &Actor,
) -> Result<LeaderMoved, MoveLeaderError> {
    let status = find_log(logs, keyspace)?.status();
    let from = status.leader.ok_or(MoveLeaderError::NoLeader)?;
    let resolve = |node: String| {
        let mut members = status.members.iter();
        let found = members.find(|member| member.name == node || node.parse() == Ok(member.node.0));
        Ok::<_, MoveLeaderError>(found.ok_or(MoveLeaderError::UnknownNode(node))?.node)
    };
    let to = to.map(resolve).transpose()?;
    let members = status.configurations.iter().flat_map(|it| &it.configuration.members);
    let Some(leader) = logs.caller.peers(members.filter(|member| member.node == from)).pop() else {
        let to = transfer(logs, keyspace, to).await?.0;
        return Ok(LeaderMoved { from: from.0, to });
    };
    let call = calls::MoveLeader(ForwardedTransfer {
        keyspace: keyspace.to_owned(),
        to,
        caller: actor.name.clone(),
        address: actor.address,
        token: token_check::describe(&logs.state, actor),
        incarnation: logs.caller.incarnation,
    });
    match logs.caller.call(&leader, call).await {
        Ok(NodeId(to)) => Ok(LeaderMoved { from: from.0, to }),
        Err(CallError::Never(reason)) => Err(MoveLeaderError::Refused(reason)),
        Err(error) => Err(MoveLeaderError::Unconfirmed(error.to_string())),
    }
}

/// Executes a request that the node `via` has authorized and forwarded. It is never forwarded again.
pub(crate) async fn serve_forwarded(logs: &ClusterLogs, via: NodeId, request: ForwardedTransfer) -> CallResponse {
    let event = Event::new("leader.move", &Actor::new(&request.caller, request.address));
    let event = event.keyspace(&request.keyspace).detail("via", via);
    match event.during(transfer(logs, &request.keyspace, request.to)).await {
        (event, Ok(leader)) => {
            event.target(leader).record(Outcome::Succeeded);
            CallResponse::LeaderMoved(leader)
        }
        (event, Err(MoveLeaderError::Unconfirmed(reason))) => {
            event.reason(&reason).record(Outcome::Unknown);
            CallResponse::Later(reason)
        }
        (event, Err(error)) => {
            event.reason(&error).record(Outcome::Failed);
            CallResponse::Never(error.to_string())
        }
    }
}

/// Makes this node give up its leadership, and returns the new leader.
async fn transfer(logs: &ClusterLogs, keyspace: &str, to: Option<NodeId>) -> Result<NodeId, MoveLeaderError> {
    let log = find_log(logs, keyspace)?;
    match log.transfer_leadership(to, TRANSFER_TIMEOUT).await {
        Ok(leader) => Ok(leader),
        Err(TransferError::Refused(TransferRejection::AlreadyLeads)) => Ok(logs.me),
        Err(error @ TransferError::TimedOut) => Err(MoveLeaderError::Unconfirmed(error.to_string())),
        Err(error) => Err(MoveLeaderError::Refused(error.to_string())),
    }
}

fn find_log(logs: &ClusterLogs, keyspace: &str) -> Result<RequestHandle, LookupError> {
    if keyspace == DEFAULT {
        return Ok(logs.default.clone());
    }
    Ok(logs.directory.open(keyspace)?.requests)
}
