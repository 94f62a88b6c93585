//! The console's key browser: the read-only calls of the client API, behind admin authentication.
//!
//! An administrator connects from the node's own machine, or has the admin token. If authentication is enabled, the
//! administrator must also log in as a user, and sees only the keys that this user may read. `?keyspace=NAME` selects a
//! keyspace, which has its own users.

use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Router, middleware};
use serde::Deserialize;
use settings::keyspace::DEFAULT;
use tonic::codegen::Service as _;

use crate::http::{AdminState, admin_auth};

/// The permitted calls: reading, and logging in.
const ALLOWED_CALLS: [&str; 2] = ["/v3/kv/range", "/v3/auth/authenticate"];

pub(super) fn router(pages: &Arc<AdminState>) -> Router<Arc<AdminState>> {
    let refuse = async || (StatusCode::NOT_FOUND, "the console is read-only\n");
    let mut router = Router::new().route("/console/v3/{*call}", any(refuse));
    for call in ALLOWED_CALLS {
        let pass = async move |State(pages): State<Arc<AdminState>>,
                               Query(place): Query<CallQuery>,
                               request: Request| { forward(&pages, place, call, request).await };
        router = router.route(&format!("/console{call}"), any(pass));
    }
    router.route_layer(middleware::from_fn_with_state(pages.clone(), admin_auth::authenticate))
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
async fn forward(pages: &AdminState, place: CallQuery, call: &'static str, mut request: Request) -> Response {
    let other = place.keyspace.filter(|name| name != DEFAULT).zip(pages.others.as_ref());
    let mut calls = match other.map(|(name, others)| others.directory.open(&name)) {
        None => pages.gateway.clone(),
        Some(Ok(open)) => open.admin_state.gateway.clone(),
        Some(Err(reason)) => return (StatusCode::NOT_FOUND, format!("{reason}\n")).into_response(),
    };
    request.headers_mut().remove(header::AUTHORIZATION);
    *request.uri_mut() = Uri::from_static(call);
    calls.call(request).await.unwrap_or_else(|never| match never {})
}
