//! `POST /v1/bootstrap`: creates the cluster. Only a node that waits with an empty disk acts on it.

use std::net::SocketAddr;
use std::path::PathBuf;

use admin_api::FailureBody;
use admin_api::bootstrap::{BootstrapRequest, BootstrapResponse, PATH};
use axum::body::Bytes;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use base::audit::{Actor, Event, Outcome};
use base::clock::unix_time;
use control::join::ClusterRestore;
use settings::{PeerCertificateFiles, Settings};
use storage::machine::AdminRole;

use super::admin_auth::{self, Credentials};
use super::audit::AuditEntry;
use super::authorization::deny;
use super::refusal;
use crate::bootstrap::{BootstrapError, Coordinator, Preparation};

pub(crate) const ACTION: &str = "cluster.bootstrap";

/// Responds at a node that has data.
pub(super) async fn report_existing(Extension(audit): Extension<AuditEntry>) -> Json<BootstrapResponse> {
    audit.reason("the cluster exists, and nothing has changed");
    Json(BootstrapResponse {
        created: false,
        ticket: None,
    })
}

/// Returns the routes of a node without data.
pub(crate) fn routes(settings: &Settings, coordinator: Coordinator) -> Router {
    let state = (
        coordinator,
        settings.admin_token_file.clone(),
        settings.certificates.clone(),
    );
    let route = post(create).layer(Extension(ClusterName(settings.cluster.clone())));
    Router::new().route(PATH, route).with_state(state)
}

#[derive(Clone)]
struct ClusterName(String);

fn parse_request(body: &[u8], ClusterName(name): &ClusterName) -> serde_json::Result<Preparation> {
    let request = match body {
        [] => BootstrapRequest::default(),
        body => serde_json::from_slice(body)?,
    };
    let restore = request.restore.map(|saved| ClusterRestore {
        source: saved.source,
        replaced_at: (saved.cluster == *name).then(|| unix_time().as_secs().cast_signed()),
    });
    Ok(Preparation {
        is_dry_run: request.dry_run,
        ticket: request.ticket,
        restore,
    })
}

/// Authorizes, executes and audits the request.
async fn create(
    State((coordinator, token_file, certificates)): State<(Coordinator, Option<PathBuf>, PeerCertificateFiles)>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    Extension(name): Extension<ClusterName>,
    headers: HeaderMap,
    body: Bytes,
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

    let preparation = match parse_request(&body, &name) {
        Ok(preparation) => preparation,
        Err(error) => return refusal(StatusCode::BAD_REQUEST, &error),
    };
    let created = !preparation.is_dry_run;
    let error = match coordinator.prepare_all(preparation).await {
        Ok(ticket) => {
            if !created {
                audit.skip();
            }
            audit.record(Outcome::Succeeded);
            let ticket = (!created).then_some(ticket);
            return Json(BootstrapResponse { created, ticket }).into_response();
        }
        Err(error) => error,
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
