//! `POST /v1/drain`: drains this node before it is stopped.
//!
//! Answers when the node is drained, or at the given timeout. As with [`super::reconfigure`], the body must be declared as JSON.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use engine::drain::Timeouts;
use serde::{Deserialize, Serialize};

use super::Pages;

/// Maximum timeout of a drain: proxies close connections that are silent for longer.
const LONGEST: Duration = Duration::from_secs(600);

/// How to drain, in milliseconds.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// Time to continue serving while balancers notice that this node is not ready.
    pub linger_ms: u64,
    /// Maximum time for the whole drain, including `linger`.
    pub timeout_ms: u64,
}

pub(super) async fn drain(State(pages): State<Arc<Pages>>, Json(wish): Json<DrainRequest>) -> Response {
    let (linger, timeout) = (
        Duration::from_millis(wish.linger_ms),
        Duration::from_millis(wish.timeout_ms),
    );
    if timeout > LONGEST || linger > timeout {
        let reason = format!(
            "timeout_ms must be at least linger_ms and at most {}\n",
            LONGEST.as_millis()
        );
        return (StatusCode::BAD_REQUEST, reason).into_response();
    }
    // The drain continues if the client disconnects.
    let (drain, requests) = (pages.drain.clone(), pages.requests.clone());
    match tokio::spawn(async move { drain.run(&requests, Timeouts { linger, timeout }).await }).await {
        Ok(drained) => Json(drained).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("drain failed: {error}\n")).into_response(),
    }
}
