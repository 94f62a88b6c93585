//! The console's key browser: the read-only calls of the client API, behind admin authentication.
//!
//! If the keyspace has authentication enabled, the caller must also log in as a user, and sees only the keys that this
//! user may read. Otherwise the caller sees all keys, and so needs a role that may read all data. `?keyspace=NAME`
//! selects a keyspace, which has its own users.

use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Extension, Router};
use serde::Deserialize;
use settings::keyspace::DEFAULT;
use storage::machine::AdminRole;
use tonic::codegen::Service as _;

use crate::http::audit::AuditEntry;
use crate::http::{AdminState, admin_auth, authorization};

/// The permitted calls: reading, and logging in.
const ALLOWED_CALLS: [&str; 2] = ["/v3/kv/range", "/v3/auth/authenticate"];

pub(super) fn router() -> Router<Arc<AdminState>> {
    let refuse = async || (StatusCode::NOT_FOUND, "the console is read-only\n");
    let mut router = Router::new().route("/console/v3/{*call}", any(refuse));
    for call in ALLOWED_CALLS {
        let pass = async move |State(admin_state): State<Arc<AdminState>>,
                               Extension(role): Extension<AdminRole>,
                               Extension(audit): Extension<AuditEntry>,
                               Query(place): Query<CallQuery>,
                               request: Request| {
            forward(admin_state, role, &audit, place, call, request).await
        };
        router = router.route(&format!("/console{call}"), any(pass));
    }
    router
}

/// The query parameters of a call.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CallQuery {
    /// The keyspace; `default` if omitted.
    keyspace: Option<String>,
}

/// Forwards a call to the JSON gateway of its keyspace. The admin token is removed first, because the API would take it
/// for a user's token.
async fn forward(
    admin_state: Arc<AdminState>,
    role: AdminRole,
    audit: &AuditEntry,
    place: CallQuery,
    call: &'static str,
    mut request: Request,
) -> Response {
    audit.keyspace(place.keyspace.as_deref().unwrap_or(DEFAULT));
    audit.target(call);
    let other = place
        .keyspace
        .filter(|name| name != DEFAULT)
        .zip(admin_state.others.as_ref());
    let log = match other.map(|(name, others)| others.directory.open(&name)) {
        None => admin_state.clone(),
        Some(Ok(open)) => open.admin_state,
        Some(Err(reason)) => return (StatusCode::NOT_FOUND, format!("{reason}\n")).into_response(),
    };
    let check = || {
        let has_users = log.state.auth().enabled;
        admin_auth::check_role(
            role,
            if has_users {
                AdminRole::Viewer
            } else {
                AdminRole::Backup
            },
        )
    };
    if let Err(error) = check() {
        return authorization::deny(audit, error);
    }
    request.headers_mut().remove(header::AUTHORIZATION);
    *request.uri_mut() = Uri::from_static(call);
    let Ok(response) = log.gateway.clone().call(request).await;
    // Authentication may have been disabled before the keys were read.
    check().map_or_else(|error| authorization::deny(audit, error), |()| response)
}
