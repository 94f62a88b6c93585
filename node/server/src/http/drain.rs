//! `POST /v1/drain`: drains this node before it is stopped.
//!
//! The response comes when the node is drained, or at the given timeout. As with [`super::reconfigure`], the body must
//! be declared as JSON.
//!
//! `/v1/drain/intent` shows and sets this node's [`StopIntent`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use admin_api::drain::{DrainRequest, INTENT_PATH, StopIntent};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use engine::drain::DrainTimeouts;

use crate::admin::stop_intent::IntentCell;
use crate::directory::AdminState;

/// The maximum timeout of a drain. Proxies would close a connection that stays idle for longer.
const MAX_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) async fn drain(State(admin_state): State<Arc<AdminState>>, Json(request): Json<DrainRequest>) -> Response {
    let (linger, timeout) = (
        Duration::from_millis(request.linger_ms),
        Duration::from_millis(request.timeout_ms),
    );
    if timeout > MAX_TIMEOUT || linger > timeout {
        let reason = format!(
            "timeout_ms must be at least linger_ms and at most {}\n",
            MAX_TIMEOUT.as_millis()
        );
        return (StatusCode::BAD_REQUEST, reason).into_response();
    }
    // The drain continues if the client disconnects.
    let (drain, requests) = (admin_state.drain.clone(), admin_state.requests.clone());
    match tokio::spawn(async move { drain.run(&requests, DrainTimeouts { linger, timeout }).await }).await {
        Ok(drained) => Json(drained).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("drain failed: {error}\n")).into_response(),
    }
}

pub(crate) fn intent_router() -> Router {
    let routes = Router::new().route(INTENT_PATH, get(show_intent).post(announce_intent));
    routes.with_state(Arc::default())
}

async fn announce_intent(State(cell): State<Arc<IntentCell>>, Json(intent): Json<StopIntent>) -> Json<StopIntent> {
    Json(cell.update(Some(intent), Instant::now()))
}

async fn show_intent(State(cell): State<Arc<IntentCell>>) -> Json<StopIntent> {
    Json(cell.update(None, Instant::now()))
}
