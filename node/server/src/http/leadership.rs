//! `POST /v1/move-leader`: transfers the leadership of a keyspace. Any of its replicas accepts the request.

use admin_api::FailureBody;
use admin_api::leadership::{MoveLeaderRequest, PATH};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use base::audit::{Actor, Outcome};
use settings::keyspace::DEFAULT;

use super::audit::AuditEntry;
use super::refusal;
use crate::admin::leadership::{self, MoveLeaderError};
use crate::cluster_logs::ClusterLogs;

pub(crate) fn router(logs: ClusterLogs) -> Router {
    Router::new().route(PATH, post(move_leader)).with_state(logs)
}

async fn move_leader(
    State(logs): State<ClusterLogs>,
    Extension(actor): Extension<Actor>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<MoveLeaderRequest>,
) -> Response {
    let keyspace = request.keyspace.as_deref().unwrap_or(DEFAULT);
    audit.keyspace(keyspace);
    let error = match leadership::move_leader(&logs, keyspace, request.to, &actor).await {
        Ok(moved) => {
            audit.target(moved.to);
            return Json(moved).into_response();
        }
        Err(error) => error,
    };
    audit.reason(&error);
    let code = match error {
        MoveLeaderError::Unconfirmed(_) => {
            let body = FailureBody::unknown(&error, false);
            return (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response();
        }
        MoveLeaderError::Unserved(_) | MoveLeaderError::NoLeader => StatusCode::SERVICE_UNAVAILABLE,
        MoveLeaderError::UnknownNode(_) | MoveLeaderError::Refused(_) => StatusCode::CONFLICT,
    };
    audit.record(Outcome::Failed);
    refusal(code, &error)
}
