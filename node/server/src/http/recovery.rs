//! The admin routes of `synod recover --lost`, `--rejoin` and `--delete-fenced`.

use std::sync::Arc;

use admin_api::FailureBody;
use admin_api::recovery::{
    DELETE_FENCED_PATH, DeleteFencedRequest, DeleteFencedResponse, PATH, REJOIN_PATH, RecoverRequest, RecoverResponse,
    RejoinRequest, RejoinResponse,
};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use control::recovery::{RecoveryError, RecoveryRisk};

use super::audit::AuditEntry;
use crate::recovery::{ExecutionError, RecoveryService};

pub(crate) fn router(service: Arc<RecoveryService>) -> Router {
    Router::new()
        .route(PATH, post(recover))
        .route(REJOIN_PATH, post(rejoin))
        .route(DELETE_FENCED_PATH, post(delete_fenced))
        .with_state(service)
}

/// Describes a request for the audit log, and returns whether it is a dry run.
pub(super) fn inspect(body: &[u8], audit: &AuditEntry) -> bool {
    serde_json::from_slice(body).is_ok_and(|request: RecoverRequest| {
        describe(audit, &request.lost, &request.accept);
        request.dry_run
    })
}

/// Like [`inspect`], for a deletion of fenced data.
pub(super) fn inspect_deletion(body: &[u8], audit: &AuditEntry) -> bool {
    serde_json::from_slice(body).is_ok_and(|request: DeleteFencedRequest| {
        describe(audit, &request.nodes, &request.accept);
        request.dry_run
    })
}

fn describe(audit: &AuditEntry, nodes: &[String], accept: &[RecoveryRisk]) {
    audit.target(nodes.join(","));
    audit.detail(
        "accept",
        Vec::from_iter(accept.iter().map(|risk| risk.name())).join(","),
    );
}

async fn recover(
    State(service): State<Arc<RecoveryService>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<RecoverRequest>,
) -> Result<Json<RecoverResponse>, ExecutionError> {
    let response = if request.dry_run {
        service.recover(request).await
    } else {
        // The attempt goes on if the client disconnects, because its logs would otherwise stay sealed.
        tokio::spawn(service.recover(request))
            .await
            .unwrap_or_else(|error| Err(ExecutionError::Interrupted(Box::new(ExecutionError::Task(error)))))
    };
    response.map(Json).inspect_err(|error| audit.reason(error))
}

async fn rejoin(
    State(service): State<Arc<RecoveryService>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<RejoinRequest>,
) -> Result<Json<RejoinResponse>, ExecutionError> {
    audit.target(request.nodes.join(","));
    let response = service.rejoin(request).await.inspect_err(|error| audit.reason(error))?;
    audit.detail("complete", response.waiting.is_empty());
    Ok(Json(response))
}

async fn delete_fenced(
    State(service): State<Arc<RecoveryService>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<DeleteFencedRequest>,
) -> Result<Json<DeleteFencedResponse>, ExecutionError> {
    service
        .delete_fenced(request)
        .await
        .map(Json)
        .inspect_err(|error| audit.reason(error))
}

impl IntoResponse for ExecutionError {
    fn into_response(self) -> Response {
        let (code, body) = match self {
            Self::Request(cause) if cause.is_outcome_unknown() => {
                (StatusCode::SERVICE_UNAVAILABLE, FailureBody::unknown(&self, true))
            }
            Self::Refused(RecoveryError::UnknownMember(_))
            | Self::Starting
            | Self::NotForwarded(_)
            | Self::Busy
            | Self::Removed
            | Self::Request(_) => (StatusCode::SERVICE_UNAVAILABLE, FailureBody::refused(&self, true)),
            Self::Interrupted(_) => (StatusCode::GATEWAY_TIMEOUT, FailureBody::unknown(&self, true)),
            _ => (StatusCode::CONFLICT, FailureBody::refused(&self, false)),
        };
        (code, Json(body)).into_response()
    }
}
