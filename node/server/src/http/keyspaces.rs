//! The admin routes for keyspaces.
//!
//! * `GET /v1/keyspaces` lists the keyspaces and their state ([`KeyspaceStatus`]).
//! * `POST /v1/keyspaces` takes an idempotent [`KeyspaceRequest`].

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use serde_json::json;
use status::KeyspaceStatus;
use tracing::info;

use super::admin_auth;
pub use crate::admin::keyspaces::{
    DeletionRisk, InitialPlacement, KeyspaceRequest, KeyspaceRouteSources, no_quorum_advice,
};
use crate::admin::keyspaces::{KeyspaceAdmin, KeyspaceError};
use crate::directory::AdminState;

pub(super) fn router(pages: Arc<AdminState>, catalogue: KeyspaceRouteSources) -> Router {
    let admit = middleware::from_fn_with_state(pages.clone(), admin_auth::authenticate);
    Router::new()
        .route("/v1/keyspaces", post(change))
        .route_layer(admit)
        .route("/v1/keyspaces", get(list))
        .with_state(KeyspaceAdmin::new(pages, catalogue))
}

async fn change(State(admin): State<Arc<KeyspaceAdmin>>, Json(request): Json<KeyspaceRequest>) -> Response {
    match admin.execute_or_forward(request).await {
        Ok(mut response) => {
            response["outcome"] = json!("done");
            Json(response).into_response()
        }
        Err(refused) => refused.into_response(),
    }
}

async fn list(State(admin): State<Arc<KeyspaceAdmin>>) -> Result<Json<Vec<KeyspaceStatus>>, (StatusCode, String)> {
    let listed = admin.list().await;
    listed
        .map(Json)
        .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.reason))
}

impl IntoResponse for KeyspaceError {
    fn into_response(self) -> Response {
        let KeyspaceError { retryable, reason } = self;
        info!(%reason, "keyspace change rejected");
        let code = if retryable {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            StatusCode::CONFLICT
        };
        let answer = json!({ "outcome": "refused", "reason": reason, "again": retryable });
        (code, Json(answer)).into_response()
    }
}
