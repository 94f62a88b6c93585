//! `POST /v1/reconfigure`: changes the configuration.
//!
//! The route takes a [`ChangeRequest`] as JSON and responds with a [`ChangeResponse`]. Any node of the log
//! accepts the request. Repeating a request is safe, because its epoch identifies the configuration
//! that it replaces (R2). The content type must be JSON, which a cross-origin web page cannot send without a preflight
//! request.

use std::sync::Arc;

use admin_api::reconfigure::{ChangeRequest, ChangeResponse};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use base::audit::Outcome;
use quorum::{Member, Proposal};

use super::audit::AuditEntry;
use crate::admin::reconfigure::execute;
use crate::directory::AdminState;

/// Describes a request for the audit log, and returns whether it is a dry run.
pub(super) fn inspect(body: &[u8], audit: &AuditEntry) -> bool {
    serde_json::from_slice(body).is_ok_and(|request: ChangeRequest| {
        audit.detail("epoch", request.configuration.epoch);
        audit.detail("system", &request.configuration.system);
        request.dry_run
    })
}

fn describe_member_changes(before: &Proposal, after: &Proposal, audit: &AuditEntry) {
    let has = |proposal: &Proposal, member: &Member| proposal.members.iter().any(|other| other.node == member.node);
    let different = after.members.iter().filter(|member| !before.members.contains(member));
    let (changed, added): (Vec<_>, Vec<_>) = different.partition(|member| has(before, member));
    let removed = before.members.iter().filter(|member| !has(after, member)).collect();
    for (change, members) in [("added", added), ("changed", changed), ("removed", removed)] {
        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        if !names.is_empty() {
            audit.detail(change, names.join(","));
        }
    }
}

pub(super) async fn reconfigure(
    State(state): State<Arc<AdminState>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<ChangeRequest>,
) -> Response {
    if let Some(newest) = state.requests.status().newest() {
        describe_member_changes(&newest.configuration, &request.configuration, &audit);
    }
    let response = execute(&state, request).await;
    if let ChangeResponse::Refused { reason, .. } = &response {
        audit.reason(reason);
        audit.record(Outcome::Failed);
    }
    let code = match response {
        ChangeResponse::Chosen { .. } | ChangeResponse::Assessed(_) => StatusCode::OK,
        ChangeResponse::Refused { again: false, .. } => StatusCode::CONFLICT,
        ChangeResponse::Refused { again: true, .. } | ChangeResponse::Unknown { .. } => StatusCode::SERVICE_UNAVAILABLE,
    };
    (code, Json(response)).into_response()
}
