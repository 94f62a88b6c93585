//! `/v1/tokens`: lists, creates and revokes named admin tokens. `/v1/token-replacement`: replaces a token of the
//! nodes' files.

use std::sync::Arc;

use admin_api::FailureBody;
use admin_api::tokens::{PATH, REPLACEMENT_PATH, ReplacementRequest, TokenRequest};
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Extension, Json, Router};
use base::audit::{Actor, Outcome};
use control::node_access::Replacement;
use serde_json::json;
use settings::token::{check_name, parse_hash};

use super::audit::AuditEntry;
use super::refusal;
use crate::admin::token_replacement;
use crate::admin::tokens::{self, TokenChangeError};
use crate::directory::AdminState;

pub(super) fn router() -> Router<Arc<AdminState>> {
    Router::new()
        .route(PATH, get(list).post(create))
        .route("/v1/tokens/{name}", delete(revoke))
        .route(REPLACEMENT_PATH, post(replace))
}

async fn list(State(default): State<Arc<AdminState>>) -> Response {
    match tokens::list(&default).await {
        Ok(list) => Json(list).into_response(),
        Err(error) => refusal(StatusCode::SERVICE_UNAVAILABLE, &error),
    }
}

async fn create(
    State(default): State<Arc<AdminState>>,
    Extension(actor): Extension<Actor>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<TokenRequest>,
) -> Response {
    audit_name(&audit, &request.name);
    audit.detail("role", request.role);
    if let Some(seconds) = request.expires_in_seconds {
        audit.detail("expires_in_seconds", seconds);
    }
    match tokens::create(&default, request, &actor).await {
        Ok(created) => ([(header::CACHE_CONTROL, "no-store")], Json(created)).into_response(),
        Err(error) => reject(&audit, &error),
    }
}

async fn revoke(
    State(default): State<Arc<AdminState>>,
    Extension(audit): Extension<AuditEntry>,
    Path(name): Path<String>,
) -> Response {
    match tokens::revoke(&default, name, |name| audit.target(name)).await {
        Ok(()) => Json(json!({ "outcome": "done" })).into_response(),
        Err(error) => reject(&audit, &error),
    }
}

async fn replace(
    State(default): State<Arc<AdminState>>,
    Extension(actor): Extension<Actor>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<ReplacementRequest>,
) -> Response {
    let (Some(old), Some(new)) = (parse_hash(&request.old), parse_hash(&request.new)) else {
        return reject(&audit, &TokenChangeError::InvalidHash);
    };
    match token_replacement::replace(&default, Replacement { old, new }, &actor).await {
        Ok(status) => Json(status).into_response(),
        Err(TokenChangeError::Request(cause)) if cause.is_outcome_unknown() => {
            audit.reason(cause);
            (
                StatusCode::SERVICE_UNAVAILABLE,
                Json(FailureBody::unknown(&cause, true)),
            )
                .into_response()
        }
        Err(error) => reject(&audit, &error),
    }
}

/// An invalid name may be a secret that was passed by mistake, so it is not logged.
fn audit_name(audit: &AuditEntry, name: &str) {
    if check_name(name).is_ok() {
        audit.target(name);
    }
}

fn reject(audit: &AuditEntry, error: &TokenChangeError) -> Response {
    audit.reason(error);
    let code = match error {
        TokenChangeError::Request(cause) if cause.is_outcome_unknown() => {
            let reason = format!("{error}; `synod token list` shows whether the token exists");
            let body = FailureBody::unknown(&reason, true);
            return (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response();
        }
        TokenChangeError::InvalidName(_) | TokenChangeError::InvalidLifetime | TokenChangeError::InvalidHash => {
            StatusCode::BAD_REQUEST
        }
        TokenChangeError::NotFound => StatusCode::NOT_FOUND,
        TokenChangeError::Exists(_)
        | TokenChangeError::TooMany
        | TokenChangeError::OldRelease(_)
        | TokenChangeError::Replacement(_) => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    audit.record(Outcome::Failed);
    refusal(code, error)
}
