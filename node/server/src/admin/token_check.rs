//! U9: checks a named token against the newest state of `default` that this node can reach, and likewise whether a
//! token of its file has been replaced (U17). [`control::node_access`] decides.

use std::time::Duration;

use base::audit::Actor;
use control::node_access::{TokenDecision, TokenHash, TokenReport, decide_token, name_replacement};
use engine::current_state::StateHandle;
use engine::requests::RequestError;
use paxos::RejectionReason;
use storage::machine::{AdminRole, TokenRecord};
use tokio::time::timeout;

use crate::calls::{self, ForwardedToken, TokenQuery};
use crate::directory::AdminState;

/// Precedes a token's name in the name of its [`Actor`]. Nodes of different builds exchange such names.
pub(crate) const ACTOR_PREFIX: &str = "token:";

/// How long a node tries to catch up before it asks its peers.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for finding the first leader.
const FIRST_LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a token is rejected although the node that has received it knows it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TokenCheckError {
    #[error("the token was revoked, which the node that received the request has not applied yet")]
    Revoked,
    #[error(
        "a node that is behind cannot confirm that the token is still valid: use another node, or the token in admin.token_file"
    )]
    Unconfirmed,
}

/// Returns what this node's state says about a token, unless it is incomplete, has diverged, or belongs to another
/// cluster.
pub(crate) fn report(default: &AdminState, query: &TokenQuery) -> Option<TokenReport> {
    // Read the slot first, so that it is not newer than the records.
    let (applied, records) = (default.state.applied().0, default.state.access()?);
    let matches =
        |token: &TokenRecord| query.hash.is_none_or(|hash| hash == token.hash) && token.role.includes(query.role);
    let exists = records.tokens.get(&query.name).is_some_and(matches);
    let status = default.requests.status();
    (query.cluster_id == status.cluster_id && !status.is_quarantined()).then_some(TokenReport { applied, exists })
}

/// Returns the named token of `actor`, for a request that this node forwards.
pub(crate) fn describe(state: &StateHandle, actor: &Actor) -> Option<ForwardedToken> {
    let (name, applied) = (actor.name.strip_prefix(ACTOR_PREFIX)?, state.applied().0);
    let hash = state.access()?.tokens.get(name)?.hash;
    Some(ForwardedToken { hash, applied })
}

/// Checks that the named token of a forwarded request is valid and includes `role`. Other callers pass, because only
/// the forwarding node knows its token file and its key.
pub(crate) async fn check_forwarded(
    default: &AdminState,
    actor: &Actor,
    token: Option<ForwardedToken>,
    role: AdminRole,
) -> Result<(), TokenCheckError> {
    let Some(name) = actor.name.strip_prefix(ACTOR_PREFIX) else {
        return Ok(());
    };
    let forwarder = TokenReport {
        applied: token.map_or(0, |token| token.applied),
        exists: true,
    };
    check(default, name, token.map(|token| token.hash), role, Some(forwarder)).await
}

/// Checks a token that this node's state has. A node that is up to date needs no other node.
pub(crate) async fn check_received(default: &AdminState, name: &str, hash: [u8; 32]) -> Result<(), TokenCheckError> {
    check(default, name, Some(hash), AdminRole::Viewer, None).await
}

/// Returns whether a peer knows of a replacement of the token that this node may have missed. One report suffices,
/// because no replacement is undone. Administrators need this token in an outage, so silent peers do not count.
pub(crate) async fn is_replaced_at_peer(default: &AdminState, token: TokenHash) -> bool {
    let status = default.requests.status();
    let may_be_outdated = status.may_be_behind() || default.state.access().is_none();
    let Some(caller) = default.caller.as_ref().filter(|_| may_be_outdated) else {
        return false;
    };
    let query = TokenQuery {
        cluster_id: status.cluster_id,
        name: name_replacement(token),
        hash: None,
        role: AdminRole::Viewer,
    };

    let mut responses = caller.gather(&caller.connected_peers(&status), calls::Token(query));
    let find_replacement = async {
        while let Some((_, report)) = responses.next().await {
            if report.is_some_and(|report| report.exists) {
                return true;
            }
        }
        false
    };
    timeout(CATCH_UP_TIMEOUT, find_replacement).await.unwrap_or(false)
}

async fn check(
    default: &AdminState,
    name: &str,
    hash: Option<[u8; 32]>,
    role: AdminRole,
    forwarder: Option<TokenReport>,
) -> Result<(), TokenCheckError> {
    let chosen = catch_up(default).await;
    let (cluster_id, name) = (default.requests.status().cluster_id, name.to_owned());
    let query = TokenQuery {
        cluster_id,
        name,
        hash,
        role,
    };
    let mut reports = Vec::from_iter(report(default, &query).into_iter().chain(forwarder));
    let mut has_all_reports = false;
    if reports.iter().all(|report| report.applied < chosen) {
        has_all_reports = ask_peers(default, query, chosen, &mut reports).await;
    }
    match decide_token(
        &reports,
        chosen,
        default.requests.status().can_commit() && !has_all_reports,
    ) {
        TokenDecision::Valid => Ok(()),
        TokenDecision::Revoked => Err(TokenCheckError::Revoked),
        TokenDecision::Unconfirmed => Err(TokenCheckError::Unconfirmed),
    }
}

/// Tries to catch up if this node may be behind. Returns the last slot that is known to be chosen.
async fn catch_up(default: &AdminState) -> u64 {
    let requests = &default.requests;
    // After a timeout, there is no leader to ask.
    let _ = timeout(
        FIRST_LEADER_TIMEOUT,
        requests.wait_for_status(|status| !status.awaits_first_leader()),
    )
    .await;
    let (status, applied) = (requests.status(), default.state.applied().0);
    let chosen = status.applied + status.lag();
    if !status.has_healthy_leader() || (applied >= chosen && !status.may_be_behind()) {
        return chosen;
    }
    match requests.read_barrier(CATCH_UP_TIMEOUT).await {
        // The leader has slots that this node cannot store, even if the status does not show them yet.
        Err(RequestError::Refused(RejectionReason::NoSpace)) => chosen.max(applied + 1),
        Ok(_) | Err(_) => chosen,
    }
}

/// Collects the reports of the connected members, until the leader's or, without a leader, any one covers the slot
/// `chosen`. Returns whether all of them have reported.
async fn ask_peers(default: &AdminState, query: TokenQuery, chosen: u64, reports: &mut Vec<TokenReport>) -> bool {
    let status = default.requests.status();
    let (Some(caller), Some(_)) = (&default.caller, status.newest()) else {
        return false;
    };
    let peers = caller.connected_peers(&status);

    let expected = reports.len() + peers.len();
    let mut responses = caller.gather(&peers, calls::Token(query));
    while let Some((node, report)) = responses.next().await {
        let Some(report) = report else { continue };
        reports.push(report);
        if report.applied >= chosen && status.leader.is_none_or(|leader| leader == node) {
            break;
        }
    }
    reports.len() == expected
}
