//! `POST /v1/drain`: drains this node before it is stopped.
//!
//! The response comes when the node is drained, or at the given timeout. As with [`super::reconfigure`], the body must
//! be declared as JSON.
//!
//! `/v1/drain/intent` stores this node's [`StopIntent`] in memory. It lets the `synod drain` commands of all nodes see
//! each other, even without a quorum.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use engine::drain::DrainTimeouts;
use serde::{Deserialize, Serialize};

use super::{AdminState, require_admin};

/// The maximum timeout of a drain. Proxies would close a connection that stays idle for longer.
const MAX_TIMEOUT: Duration = Duration::from_secs(600);

/// The request of `/v1/drain`. Both times are in milliseconds.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// How long to keep serving while load balancers notice that this node is not ready.
    pub linger_ms: u64,
    /// Maximum time for the whole drain, including `linger`.
    pub timeout_ms: u64,
}

pub(super) async fn drain(State(pages): State<Arc<AdminState>>, Json(request): Json<DrainRequest>) -> Response {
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
    let (drain, requests) = (pages.drain.clone(), pages.requests.clone());
    match tokio::spawn(async move { drain.run(&requests, DrainTimeouts { linger, timeout }).await }).await {
        Ok(drained) => Json(drained).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("drain failed: {error}\n")).into_response(),
    }
}

/// The path of a node's [`StopIntent`]. Any client may `GET` it; `POST` is for administrators.
pub const INTENT_PATH: &str = "/v1/drain/intent";

/// [`StopIntent::Stop`] expires unless it is renewed within this time, because the waiting command may have been
/// interrupted.
pub const INTENT_LIFETIME: Duration = Duration::from_secs(30);

/// What is about to happen to a node.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StopIntent {
    /// The node keeps running, or restarts.
    #[default]
    Run,
    /// The node waits for a maintenance permit in order to stop, and may not come back.
    Stop,
    /// An administrator has told the node to stop without a permit. Like a drain, this lasts until the node restarts.
    Force,
}

/// The last intent, and when it was announced.
#[derive(Default)]
struct IntentCell(Mutex<Option<(StopIntent, Instant)>>);

impl IntentCell {
    /// Records `announced`, if any, and returns the intent in effect at `now`.
    fn update(&self, announced: Option<StopIntent>, now: Instant) -> StopIntent {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(intent) = announced
            && !matches!(*last, Some((StopIntent::Force, _)))
        {
            *last = Some((intent, now));
        }
        match *last {
            Some((intent, at)) if intent == StopIntent::Force || now.duration_since(at) < INTENT_LIFETIME => intent,
            _ => StopIntent::Run,
        }
    }
}

pub(crate) fn intent_router(pages: &Arc<AdminState>) -> Router {
    let announce = Router::new().route(INTENT_PATH, post(announce_intent));
    let routes = require_admin(announce, pages).route(INTENT_PATH, get(show_intent));
    routes.with_state(Arc::default())
}

async fn announce_intent(State(cell): State<Arc<IntentCell>>, Json(intent): Json<StopIntent>) -> Json<StopIntent> {
    Json(cell.update(Some(intent), Instant::now()))
}

async fn show_intent(State(cell): State<Arc<IntentCell>>) -> Json<StopIntent> {
    Json(cell.update(None, Instant::now()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_intent_to_stop_lapses_and_a_forced_stop_does_not() {
        let (cell, start) = (IntentCell::default(), Instant::now());
        assert_eq!(cell.update(Some(StopIntent::Stop), start), StopIntent::Stop);
        assert_eq!(cell.update(None, start + INTENT_LIFETIME), StopIntent::Run);
        cell.update(Some(StopIntent::Force), start);
        assert_eq!(cell.update(Some(StopIntent::Stop), start), StopIntent::Force);
        assert_eq!(cell.update(None, start + INTENT_LIFETIME), StopIntent::Force);
    }
}
