//! `/v1/maintenance`, on the admin port.
//!
//! * `GET` lists the permits ([`PermitStatus`]), for any client
//! * `POST` requests a permit ([`PermitRequest`])
//! * `GET /v1/maintenance/NAME` tells which keyspaces would stop with a node ([`StopPreview`])
//! * `DELETE /v1/maintenance/NAME` ends a permit

use std::sync::Arc;

use admin_api::FailureBody;
use admin_api::maintenance::{PermitRequest, PermitStatus, RESPONSE_TIMEOUT, StopPreview};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use control::permits;
use quorum::NodeId;
use serde_json::{Value, json};
use status::MemberStatus;
use storage::machine::{MaintenancePermits, PermitKind};
use tokio::time::timeout;

use super::audit::AuditEntry;
use super::drain;
use crate::maintenance::{MAX_PERMIT_SECONDS, MaintenanceManager, PermitError};

pub(crate) fn router(manager: Arc<MaintenanceManager>) -> Router {
    Router::new()
        .route("/v1/maintenance", get(list).post(request_permit))
        .route("/v1/maintenance/{node}", get(preview_stop).delete(end))
        .with_state(manager)
        .merge(drain::intent_router())
}

async fn list(State(manager): State<Arc<MaintenanceManager>>) -> Result<Json<Value>, PermitError> {
    let (permits, members) = (manager.list().await?, manager.members());
    let statuses = members
        .iter()
        .filter_map(|member| permit_status(&manager, &permits, member));
    Ok(Json(json!({ "leaves": Vec::from_iter(statuses) })))
}

async fn request_permit(
    State(manager): State<Arc<MaintenanceManager>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<PermitRequest>,
) -> Result<Json<PermitStatus>, PermitError> {
    let seconds = request.seconds;
    audit.target(&request.node);
    audit.detail("seconds", seconds);
    if !(1..=MAX_PERMIT_SECONDS).contains(&seconds) {
        return Err(PermitError::InvalidDuration(seconds));
    }
    let kind = match (request.force, request.taken) {
        (true, _) => PermitKind::Forced,
        (false, true) => PermitKind::Taken,
        (false, false) => PermitKind::Granted,
    };
    audit.detail("kind", kind.name());
    let member = find_member(&manager, &request.node)?;
    let node = member.node;
    let granted = timeout(
        RESPONSE_TIMEOUT,
        manager.grant(permits::PermitRequest { node, seconds, kind }),
    )
    .await;
    let stops = Some(granted.map_err(|_elapsed| PermitError::Timeout.with_unknown_outcome())??);
    let permits = manager.cached_permits().map_err(PermitError::with_unknown_outcome)?;
    let status = permit_status(&manager, &permits, &member).ok_or(PermitError::Ended)?;
    Ok(Json(PermitStatus { stops, ..status }))
}

async fn preview_stop(
    State(manager): State<Arc<MaintenanceManager>>,
    Path(node): Path<String>,
) -> Result<Json<StopPreview>, PermitError> {
    // This node may have left the cluster, and still be a member of keyspaces.
    let node = match node.parse().map(NodeId) {
        Ok(node) if node == manager.me() => node,
        _ => find_member(&manager, &node)?.node,
    };
    let stops = manager.preview_stop(node).await?;
    Ok(Json(StopPreview { stops }))
}

async fn end(
    Extension(audit): Extension<AuditEntry>,
    State(manager): State<Arc<MaintenanceManager>>,
    Path(node): Path<String>,
) -> Result<Json<Value>, PermitError> {
    audit.target(&node);
    let member = find_member(&manager, &node)?;
    manager.cancel(member.node).await?;
    Ok(Json(json!({ "outcome": "done" })))
}

/// Returns the member with this name or number.
fn find_member(manager: &MaintenanceManager, node: &str) -> Result<MemberStatus, PermitError> {
    let members = manager.members();
    if members.is_empty() {
        return Err(PermitError::Starting);
    }
    let found = members
        .iter()
        .find(|member| member.name == node || node.parse() == Ok(member.node.0));
    found.cloned().ok_or_else(|| PermitError::UnknownNode {
        node: node.to_owned(),
        members: members.iter().map(|member| member.name.clone()).collect(),
    })
}

fn permit_status(
    manager: &MaintenanceManager,
    permits: &MaintenancePermits,
    member: &MemberStatus,
) -> Option<PermitStatus> {
    let node = member.node;
    let permit = permits.nodes.get(&node)?;
    Some(PermitStatus {
        node: member.name.clone(),
        seconds_left: manager.remaining(node, permit).as_secs_f64().round() as u64,
        kind: permit.kind,
        stops: None,
    })
}

impl IntoResponse for PermitError {
    fn into_response(self) -> Response {
        let (code, again) = match &self {
            PermitError::InvalidDuration(_) => (StatusCode::BAD_REQUEST, false),
            PermitError::UnknownNode { .. } => (StatusCode::NOT_FOUND, false),
            _ => (StatusCode::CONFLICT, true),
        };
        let failure = match self {
            PermitError::UnknownOutcome(_) => FailureBody::unknown(&self, again),
            _ => FailureBody::refused(&self, again),
        };
        let mut body = json!(failure);
        if let PermitError::Refused(refusal) | PermitError::Withdrawn(refusal) = self {
            body["keyspaces"] = refusal.findings.into_iter().map(|finding| finding.log).collect();
        }
        (code, Extension(failure.outcome), Json(body)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use base::audit::Outcome;
    use engine::requests::RequestError;
    use paxos::{RejectionReason, UnknownOutcome};

    use super::*;
    use crate::http::authorization::outcome;
    use crate::http::routes::Kind;

    #[tokio::test]
    async fn a_permit_that_may_still_commit_is_not_reported_as_refused() {
        for (failure, reported, audited) in [
            (
                RequestError::Unknown(UnknownOutcome::TimedOut),
                "unknown",
                Outcome::Unknown,
            ),
            (
                RequestError::Refused(RejectionReason::NoLeader),
                "refused",
                Outcome::Failed,
            ),
        ] {
            let response = PermitError::proposal_failed(failure).into_response();
            // `synod drain` waits only after this status.
            assert_eq!(response.status(), StatusCode::CONFLICT);
            assert_eq!(outcome(Kind::Cluster, &response), audited);
            let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
            assert_eq!(serde_json::from_slice::<Value>(&body).unwrap()["outcome"], reported);
        }
    }
}
