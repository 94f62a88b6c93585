//! The admin routes for revoked node certificates. `POST` takes a [`RevocationRequest`]. Both it and `GET` return all
//! [revoked nodes](RevokedNode).

use std::sync::Arc;

use admin_api::revocations::{PATH, RevocationRequest, RevokedNode};
use admin_api::{FailureBody, FailureOutcome};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};

use super::audit::AuditEntry;
use crate::admin::revocations::{RevocationAdmin, RevocationRequestError};

pub(crate) fn router(admin: RevocationAdmin) -> Router {
    Router::new()
        .route(PATH, get(list).post(change))
        .with_state(Arc::new(admin))
}

async fn list(State(admin): State<Arc<RevocationAdmin>>) -> Result<Json<Vec<RevokedNode>>, RevocationRequestError> {
    admin.list().map(Json)
}

async fn change(
    State(admin): State<Arc<RevocationAdmin>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<RevocationRequest>,
) -> Result<Json<Vec<RevokedNode>>, RevocationRequestError> {
    let (node, field, time) = match request {
        RevocationRequest::Revoke {
            node,
            issued_before,
            force,
        } => {
            audit.detail("force", force);
            (node, "issued_before", issued_before)
        }
        RevocationRequest::RevokeOlder { node, issued_since } => (node, "issued_since", issued_since),
        RevocationRequest::Allow { node, issued_since } => {
            audit.action("member.allow");
            (node, "issued_since", issued_since)
        }
    };
    audit.target(node);
    if let Some(time) = time {
        audit.detail(field, time);
    }
    admin.execute(request).await?;
    admin.list().map(Json)
}

impl IntoResponse for RevocationRequestError {
    fn into_response(self) -> Response {
        let (code, outcome) = match self {
            Self::Refused(_) | Self::TooMany | Self::NotConnected(_) | Self::Outdated(_) => {
                (StatusCode::CONFLICT, FailureOutcome::Refused)
            }
            Self::Request(cause) if cause.is_outcome_unknown() => {
                (StatusCode::GATEWAY_TIMEOUT, FailureOutcome::Unknown)
            }
            Self::Request(_) => (StatusCode::SERVICE_UNAVAILABLE, FailureOutcome::Refused),
        };
        let body = FailureBody {
            outcome,
            reason: self.to_string(),
            again: code.is_server_error(),
        };
        (code, Json(body)).into_response()
    }
}
