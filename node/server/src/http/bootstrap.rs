//! `POST /v1/bootstrap`: creates the cluster. Only a node that waits with an empty disk acts on it.

use std::net::SocketAddr;
use std::path::PathBuf;

use admin_api::FailureBody;
use admin_api::bootstrap::{BootstrapResponse, PATH};
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use base::audit::{Actor, Event, Outcome};
use settings::{PeerCertificateFiles, Settings};
use storage::machine::AdminRole;

use super::admin_auth::{self, Credentials};
use super::audit::AuditEntry;
use super::authorization::deny;
use super::refusal;
use crate::bootstrap::{BootstrapError, Coordinator};

pub(crate) const ACTION: &str = "cluster.bootstrap";

/// Responds at a node that has data.
pub(super) async fn report_existing(Extension(audit): Extension<AuditEntry>) -> Json<BootstrapResponse> {
    audit.reason("the cluster exists, and nothing has changed");
    Json(BootstrapResponse { created: false })
}

/// Returns the routes of a node without data.
pub(crate) fn routes(settings: &Settings, coordinator: Coordinator) -> Router {
    let state = (
        coordinator,
        settings.admin_token_file.clone(),
        settings.certificates.clone(),
    );
    Router::new().route(PATH, post(create)).with_state(state)
}

/// Authorizes, executes and audits the request.
async fn create(
    State((coordinator, token_file, certificates)): State<(Coordinator, Option<PathBuf>, PeerCertificateFiles)>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
) -> Response {
    let credentials = Credentials::of(peer.ip(), &headers);
    let begin_audit = |actor| AuditEntry::new(Event::new(ACTION, &actor));
    let caller = match admin_auth::authenticate_without_state(token_file.as_deref(), &certificates, &credentials).await
    {
        Ok(caller) => caller,
        Err(error) => return deny(&begin_audit(Actor::anonymous(Some(peer))), error),
    };
    let audit = begin_audit(Actor::new(caller.name, Some(peer)));
    if let Err(error) = admin_auth::check_role(caller.role, AdminRole::Admin) {
        return deny(&audit, error);
    }

    let Err(error) = coordinator.prepare_all().await else {
        audit.record(Outcome::Succeeded);
        return Json(BootstrapResponse { created: true }).into_response();
    };
    audit.reason(&error);
    let code = if error.is_retryable() {
        StatusCode::SERVICE_UNAVAILABLE
    } else {
        StatusCode::CONFLICT
    };
    match error {
        BootstrapError::Own(_) => {
            // The command repeats its request while members are starting.
            if error.is_retryable() {
                audit.skip();
            }
            audit.record(Outcome::Failed);
            refusal(code, &error)
        }
        BootstrapError::Peer(..) => {
            audit.record(Outcome::Unknown);
            (code, Json(FailureBody::unknown(&error, error.is_retryable()))).into_response()
        }
    }
}
