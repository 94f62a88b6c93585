//! `/v1/comparison`, for `synod keyspace compare`.

use std::sync::Arc;

use admin_api::comparison::{ComparisonStarted, PATH};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use control::comparison::ComparisonStatus;

use crate::comparison::request_hash;
use crate::directory::AdminState;

pub(super) fn router() -> Router<Arc<AdminState>> {
    Router::new().route(PATH, get(show).post(start))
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
