//! Reads the zone of a Node from the API server of the Kubernetes cluster in which this process runs.

use std::env;
use std::path::Path;
use std::time::Duration;

use axum::http::{self, Request, header};
use client::connection::http1::{self, HttpError};
use client::connection::{ConnectError, Connector, TlsOptions};

const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 4 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum ZoneLookupError {
    #[error("advertise.kubernetes_node needs KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT, as in a pod")]
    NotInPod(#[from] env::VarError),
    #[error("cannot read the token in {SERVICE_ACCOUNT_DIR}: {0}")]
    Token(#[from] std::io::Error),
    #[error("cannot build the request to the Kubernetes API: {0}")]
    Request(#[from] http::Error),
    #[error("cannot connect to the Kubernetes API: {0}. Check that a NetworkPolicy allows it")]
    Connect(#[from] ConnectError),
    #[error("the request to the Kubernetes API has failed: {0}")]
    Http(#[from] HttpError),
    #[error("the Kubernetes API responds with status {0}. Check that the service account may get nodes")]
    Status(u16),
    #[error("the Kubernetes API responds with invalid JSON: {0}")]
    Json(#[from] serde_json::Error),
}

/// Returns the zone of the Node `name`, or `None` if it has no such label.
pub(super) async fn read_zone(name: &str) -> Result<Option<String>, ZoneLookupError> {
    let (host, port) = (
        env::var("KUBERNETES_SERVICE_HOST")?,
        env::var("KUBERNETES_SERVICE_PORT")?,
    );
    let address = if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    };
    let directory = Path::new(SERVICE_ACCOUNT_DIR);
    let token = std::fs::read_to_string(directory.join("token"))?;
    let request = Request::get(format!("/api/v1/nodes/{name}"))
        .header(header::HOST, &address)
        .header(header::AUTHORIZATION, format!("Bearer {}", token.trim()))
        .body(String::new())?;
    let trust = TlsOptions {
        cacert: Some(directory.join("ca.crt")),
        ..TlsOptions::default()
    };
    let connector = Connector::new(&format!("https://{address}"), &trust, REQUEST_TIMEOUT)?;
    let stream = connector.dial(&[]).await?;
    let response = http1::send(stream, request, REQUEST_TIMEOUT).await?;
    if response.status() != 200 {
        return Err(ZoneLookupError::Status(response.status()));
    }
    let node: serde_json::Value = serde_json::from_str(&response.text(MAX_RESPONSE_BYTES).await?)?;
    let zone = node["metadata"]["labels"][ZONE_LABEL].as_str();
    Ok(zone.filter(|zone| !zone.is_empty()).map(str::to_owned))
}
