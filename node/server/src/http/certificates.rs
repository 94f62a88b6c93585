//! `/v1/certificates`: the certificates and CAs that this node has loaded, and those of its recent clients.

use admin_api::certificates::{CLIENTS_PATH, PATH};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};

use super::run_blocking;
use crate::certificates::loaded::CertificateSources;

pub(crate) fn router(sources: CertificateSources) -> Router {
    let for_clients = sources.clone();
    let list_clients = move || Json(for_clients.list_clients()).into_response();
    let describe = move || Json(sources.describe()).into_response();
    Router::new()
        .route(PATH, get(move || run_blocking(describe)))
        .route(CLIENTS_PATH, get(move || run_blocking(list_clients)))
}
