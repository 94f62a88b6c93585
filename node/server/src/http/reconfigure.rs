//! `POST /v1/reconfigure`: changes the configuration.
//!
//! The route takes a [`ChangeRequest`] as JSON and responds with a [`ChangeResponse`]. Any node of the log
//! accepts the request. Repeating a request is safe, because its epoch identifies the configuration
//! that it replaces (R2). The content type must be JSON, which a cross-origin web page cannot send without a preflight
//! request.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use crate::admin::reconfigure::execute;
pub use crate::admin::reconfigure::{ChangeRequest, ChangeResponse};
use crate::directory::AdminState;

pub(super) async fn reconfigure(State(state): State<Arc<AdminState>>, Json(request): Json<ChangeRequest>) -> Response {
    let response = execute(&state, request).await;
    let code = match response {
        ChangeResponse::Chosen { .. } | ChangeResponse::Assessed(_) => StatusCode::OK,
        ChangeResponse::Refused { again: false, .. } => StatusCode::CONFLICT,
        ChangeResponse::Refused { again: true, .. } | ChangeResponse::Unknown { .. } => StatusCode::SERVICE_UNAVAILABLE,
    };
    (code, Json(response)).into_response()
}
