//! Keys for operators: reading calls of the API for clients, with the same access control as changes.
//!
//! Operators are on the node's machine, or have the operators' token. While users are switched on they must also log in as a
//! user, and see only the keys of that user. `?keyspace=NAME` selects a keyspace, which has its own users.

use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Router, middleware};
use serde::Deserialize;
use settings::keyspace::DEFAULT;
use tonic::codegen::Service as _;

use crate::http::{Pages, operators};

/// The permitted calls: reading, and logging in.
const CALLS: [&str; 2] = ["/v3/kv/range", "/v3/auth/authenticate"];

pub(super) fn router(pages: &Arc<Pages>) -> Router<Arc<Pages>> {
    let refuse = async || (StatusCode::NOT_FOUND, "the console only reads\n");
    let mut router = Router::new().route("/console/v3/{*call}", any(refuse));
    for call in CALLS {
        let pass = async move |State(pages): State<Arc<Pages>>, Query(place): Query<CallQuery>, request: Request| {
            pass_on(&pages, place, call, request).await
        };
        router = router.route(&format!("/console{call}"), any(pass));
    }
    router.route_layer(middleware::from_fn_with_state(pages.clone(), operators::admit))
}

/// The query of a call.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CallQuery {
    /// `default` without one.
    keyspace: Option<String>,
}

/// Passes a call to the gateway of its keyspace. The operators' token is removed, because the API would read it as a user's token.
async fn pass_on(pages: &Pages, place: CallQuery, call: &'static str, mut request: Request) -> Response {
    let other = place.keyspace.filter(|name| name != DEFAULT).zip(pages.others.as_ref());
    let mut calls = match other.map(|(name, others)| others.directory.open(&name)) {
        None => pages.console.calls.clone(),
        Some(Ok(open)) => open.shown.console.calls.clone(),
        Some(Err(reason)) => return (StatusCode::NOT_FOUND, format!("{reason}\n")).into_response(),
    };
    request.headers_mut().remove(header::AUTHORIZATION);
    *request.uri_mut() = Uri::from_static(call);
    calls.call(request).await.unwrap_or_else(|never| match never {})
}
