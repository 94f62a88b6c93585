//! `/v1/slow-writes`, for `synod top`, the console and the support bundle.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use status::slow_writes::{MAX_AGE_SECONDS, PATH, SlowWritesQuery};

use super::refusal;
use crate::directory::AdminState;

pub(super) fn router() -> Router<Arc<AdminState>> {
    Router::new().route(PATH, get(show))
}

async fn show(State(default): State<Arc<AdminState>>, Query(query): Query<SlowWritesQuery>) -> Response {
    if query.max_age_seconds > MAX_AGE_SECONDS && !query.local {
        let reason = format!("max_age_seconds must be at most {MAX_AGE_SECONDS}, unless local is true");
        return refusal(StatusCode::BAD_REQUEST, &reason);
    }
    match &default.slow_writes {
        Some(survey) => Json(survey.report(&query, &default.requests.status()).await).into_response(),
        None => refusal(
            StatusCode::SERVICE_UNAVAILABLE,
            &"this node has no report on its writes",
        ),
    }
}
