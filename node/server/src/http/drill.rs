//! The routes for `synod backup drill`: the hash of the live state, and the record of a success.

use std::fmt::Display;
use std::sync::Arc;

use admin_api::drill::{DrillSuccess, HASH_PATH, PATH};
use archive::StateHash;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use crate::directory::AdminState;

type ErrorResponse = (StatusCode, String);

pub(super) fn router() -> Router<Arc<AdminState>> {
    Router::new().route(HASH_PATH, get(hash)).route(PATH, post(record))
}

async fn hash(State(log): State<Arc<AdminState>>) -> Result<Json<StateHash>, ErrorResponse> {
    let barrier = log.requests.read_barrier(log.request_timeout).await;
    barrier.map_err(unavailable)?;
    let reader = log.state.reader(&|| false);
    let reader = reader.map_err(|_| unavailable("this node's state is not open"))?;
    let (sender, hashed) = oneshot::channel();
    spawn_blocking(move || {
        // The scan must not outlast its client, or delay the replacement of the state.
        let hash = StateHash::compute(&reader, &|| !sender.is_closed() && !log.state.is_unavailable());
        _ = sender.send(hash);
    });
    hashed.await.map_err(unavailable)?.map(Json).map_err(unavailable)
}

async fn record(State(log): State<Arc<AdminState>>, Json(success): Json<DrillSuccess>) -> Result<(), ErrorResponse> {
    let (status, url) = (log.requests.status(), success.url);
    if status.backup.as_ref().is_none_or(|backup| backup.url != url) {
        let reason = "this node does not archive the keyspace to that URL\n";
        return Err((StatusCode::CONFLICT, reason.to_owned()));
    }
    let recorded = spawn_blocking(move || log.drill.record_success(url)).await;
    recorded.map_err(unavailable)?.map_err(unavailable)
}

fn unavailable(reason: impl Display) -> ErrorResponse {
    (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))
}
