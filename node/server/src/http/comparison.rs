//! `/v1/comparison`, for `synod keyspace compare`.

use std::sync::Arc;

use admin_api::comparison::{ComparisonStarted, PATH, TRUST_PATH, TrustRequest};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use control::comparison::ComparisonStatus;

use super::audit::AuditEntry;
use crate::comparison::request_hash;
use crate::directory::AdminState;

pub(super) fn router() -> Router<Arc<AdminState>> {
    Router::new()
        .route(PATH, get(show).post(start))
        .route(TRUST_PATH, post(trust))
}

async fn show(State(log): State<Arc<AdminState>>) -> Json<ComparisonStatus> {
    Json(log.comparison.comparator().status())
}

async fn start(State(log): State<Arc<AdminState>>) -> Response {
    match request_hash(&log).await {
        Ok(slot) => Json(ComparisonStarted { slot }).into_response(),
        // A hash changes nothing, so the request may be repeated even after an unknown outcome.
        Err(error) => super::refusal(StatusCode::SERVICE_UNAVAILABLE, &error),
    }
}

async fn trust(
    State(log): State<Arc<AdminState>>,
    Extension(audit): Extension<AuditEntry>,
    Json(TrustRequest { node }): Json<TrustRequest>,
) -> Response {
    audit.target(node);
    let own = log.requests.status().node;
    if own.0 != node {
        let reason = format!("this is node {own}: send the request to the admin port of node {node}");
        return super::refusal(StatusCode::CONFLICT, &reason);
    }
    if let Err(error) = log.comparison.trust() {
        return super::refusal(StatusCode::CONFLICT, &error);
    }
    let status = log.comparison.comparator().status();
    super::run_blocking(move || match log.comparison.save() {
        Ok(()) => Json(status).into_response(),
        Err(error) => {
            let reason = format!("the decision applies, but is not stored, so repeat it after a restart: {error}\n");
            (StatusCode::INTERNAL_SERVER_ERROR, reason).into_response()
        }
    })
    .await
}
