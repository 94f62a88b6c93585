//! The admin routes for keyspaces.
//!
//! * `GET /v1/keyspaces` lists the keyspaces and their state ([`KeyspaceStatus`]).
//! * `POST /v1/keyspaces` takes an idempotent [`KeyspaceRequest`].

use std::sync::Arc;

use admin_api::FailureBody;
use admin_api::keyspaces::{KeyspaceRequest, PATH};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use base::audit::Actor;
use serde_json::json;
use status::KeyspaceStatus;
use tracing::info;

use super::audit::AuditEntry;
use crate::admin::keyspaces::{KeyspaceAdmin, KeyspaceError};

pub(super) fn router(admin: Arc<KeyspaceAdmin>) -> Router {
    Router::new().route(PATH, get(list).post(change)).with_state(admin)
}

/// Describes a request for the audit log, and returns whether it is a dry run. A backup URL may contain credentials, so
/// it is left out.
pub(super) fn inspect(body: &[u8], audit: &AuditEntry) -> bool {
    let Ok(request) = serde_json::from_slice::<KeyspaceRequest>(body) else {
        return false;
    };
    match &request {
        KeyspaceRequest::Place { regions, .. } => audit.detail("regions", regions.join(",")),
        KeyspaceRequest::Move { home, .. } => audit.detail("home", home),
        KeyspaceRequest::SizeLimit { bytes, .. } => audit.detail("bytes", bytes.map_or(0, u64::from)),
        _ => {}
    }
    let (action, name, is_dry_run) = request.describe();
    audit.action(action);
    audit.keyspace(name);
    is_dry_run
}

async fn change(
    State(admin): State<Arc<KeyspaceAdmin>>,
    Extension(actor): Extension<Actor>,
    Json(request): Json<KeyspaceRequest>,
) -> Response {
    match admin.execute_or_forward(request, &actor).await {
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
        let KeyspaceError {
            retryable,
            is_outcome_unknown,
            reason,
            ..
        } = self;
        info!(%reason, is_outcome_unknown, "keyspace change rejected");
        let code = if retryable {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            StatusCode::CONFLICT
        };
        let answer = if is_outcome_unknown {
            FailureBody::unknown(&reason, retryable)
        } else {
            FailureBody::refused(&reason, retryable)
        };
        (code, Extension(answer.outcome), Json(answer)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use base::audit::Event;

    use super::*;

    #[test]
    fn only_an_unambiguous_dry_run_counts_as_one() {
        let audit = AuditEntry::new(Event::automatic("test", ""));
        let reads = |more: &str| format!(r#"{{"reads":{{"name":"a","everywhere":true{more}}}}}"#);
        assert!(inspect(reads(r#","dry_run":true"#).as_bytes(), &audit));
        for body in [
            reads(""),
            reads(r#","dry_run":false,"dry_run":true"#),
            reads(r#","dry_run":true},"purge":{"name":"a""#),
            r#"{"purge":{"name":"a","dry_run":true}}"#.to_owned(),
        ] {
            assert!(!inspect(body.as_bytes(), &audit), "{body}");
        }
    }
}
