//! `/keyspaces/NAME/…`: what a node has at its port for one log, for this one: `/keyspaces/orders/v1/status`.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use tonic::codegen::Service as _;

use super::{Catalogue, Pages};
use crate::keyspaces::Directory;

pub(super) fn router(_pages: &Arc<Pages>, catalogue: &Catalogue) -> Router {
    Router::new()
        .route("/keyspaces/{name}/{*page}", any(visit))
        .with_state(catalogue.directory.clone())
}

/// Takes a request to the pages of a keyspace.
async fn visit(
    State(directory): State<Directory>,
    Path((name, page)): Path<(String, String)>,
    mut request: Request,
) -> Response {
    let mut open = match directory.open(&name) {
        Ok(open) => open,
        Err(reason) => return (StatusCode::NOT_FOUND, format!("{reason}\n")).into_response(),
    };
    let query = request
        .uri()
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    let Ok(inner) = format!("/{page}{query}").parse::<Uri>() else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    *request.uri_mut() = inner;
    open.pages.call(request).await.unwrap_or_else(|never| match never {})
}
