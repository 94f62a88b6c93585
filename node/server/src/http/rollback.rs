//! `/v1/rollback`, for `synod backup rollback`, and `/v1/tombstones`, for all commands that restore a keyspace.
//!
//! Errors are those of an [import](super::import).

use std::sync::Arc;

use admin_api::rollback::{PATH, PREFIX_PATH, PrefixRequest, RollbackRequest, RollbackStatus, TOMBSTONES_PATH};
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use status::capacity::CapacityError;
use storage::machine::{KeyspaceTombstone, KvError, LogCommand, PrefixChanges, PrefixPage, RollbackStep};

use super::audit::AuditEntry;
use super::import::{ErrorResponse, MAX_BODY_BYTES, render};
use crate::admin::import::ImportError;
use crate::admin::rollback;
use crate::directory::AdminState;

pub(super) fn router() -> Router<Arc<AdminState>> {
    let limit = DefaultBodyLimit::max(MAX_BODY_BYTES);
    Router::new()
        .route(PATH, post(execute).layer(limit))
        .route(PREFIX_PATH, post(roll_back_keys).layer(limit))
        .route(&format!("{TOMBSTONES_PATH}/{{name}}"), get(tombstone))
}

async fn execute(
    State(log): State<Arc<AdminState>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<RollbackRequest>,
) -> Result<Json<RollbackStatus>, ErrorResponse> {
    let payload: Option<Bytes> = request
        .command
        .map(|text| STANDARD.decode(text).unwrap_or_default().into());
    let step = match payload.as_ref().map(LogCommand::decode) {
        Some(Ok(LogCommand::Rollback(command))) => Some(command.step),
        _ => None,
    };
    match step {
        Some(RollbackStep::Begin { .. }) => audit.action("rollback.begin"),
        Some(RollbackStep::Commit { .. }) => audit.action("rollback.commit"),
        Some(RollbackStep::Close) => audit.action("rollback.close"),
        _ => audit.skip(),
    }
    render_step(rollback::execute(&log, payload).await)
}

async fn roll_back_keys(
    State(log): State<Arc<AdminState>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<PrefixRequest>,
) -> Result<Json<PrefixChanges>, ErrorResponse> {
    // The audit log has the rollback's first and last step.
    audit.skip();
    let Some(page) = PrefixPage::decode(&STANDARD.decode(request.page).unwrap_or_default()) else {
        return render(Err(ImportError::UnknownStep));
    };
    render_step(rollback::roll_back_keys(&log, page, request.rollback).await)
}

fn render_step<T>(result: Result<T, ImportError>) -> Result<Json<T>, ErrorResponse> {
    let reason = match result {
        Err(ImportError::Rejected(KvError::OtherCopy)) => {
            "another command has ended this rollback, or has begun a new one".to_owned()
        }
        Err(ImportError::Rejected(KvError::NoSpace)) => {
            "the alarm NOSPACE is raised: raise the size limit or storage.quota_bytes, and disarm it".to_owned()
        }
        Err(ImportError::Capacity(error)) if error != CapacityError::Unmeasured => error.to_string(),
        result => return render(result),
    };
    Err((StatusCode::CONFLICT, reason))
}

async fn tombstone(
    State(default): State<Arc<AdminState>>,
    Path(name): Path<String>,
) -> Result<Json<Option<KeyspaceTombstone>>, ErrorResponse> {
    render(rollback::read_tombstone(&default, &name).await)
}
