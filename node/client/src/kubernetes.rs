//! Requests to the API server of the Kubernetes cluster in which this process runs.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use http::{Request, header};
use serde_json::Value;
use thiserror::Error;

use crate::connection::http1::{self, HttpError};
use crate::connection::{ConnectError, Connector, TlsOptions};

/// Where a pod has the `token`, `ca.crt` and `namespace` of its service account.
pub const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 4 << 20;

/// A request to the Kubernetes API failed.
#[derive(Debug, Error)]
pub enum KubernetesError {
    /// The variables with the API server's address are missing.
    #[error("the Kubernetes API needs KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT, as in a pod")]
    NotInPod,
    /// A file of the service account cannot be read.
    #[error("cannot read {}: {}", .0.display(), .1)]
    File(PathBuf, io::Error),
    /// The path or the token is not valid in HTTP.
    #[error("cannot build the request to the Kubernetes API: {0}")]
    Request(http::Error),
    /// No connection was established.
    #[error("cannot connect to the Kubernetes API: {0}. Check that a NetworkPolicy allows it")]
    Connect(ConnectError),
    /// No complete response arrived. The server may have applied the request.
    #[error("the request to the Kubernetes API has failed: {0}")]
    Http(HttpError),
    /// The server has rejected the request, with this HTTP status and reason.
    #[error("the Kubernetes API responds with status {0}: {1}")]
    Status(u16, String),
    /// The response is not the expected JSON.
    #[error("the Kubernetes API responds with invalid JSON: {0}")]
    Json(serde_json::Error),
}

/// The API server, as a service account reaches it.
#[derive(Debug)]
pub struct KubernetesApi {
    address: String,
    account_dir: PathBuf,
}

impl KubernetesApi {
    /// Takes the address from the environment. `account_dir` is usually [`SERVICE_ACCOUNT_DIR`].
    pub fn new(account_dir: impl AsRef<Path>) -> Result<KubernetesApi, KubernetesError> {
        let variable = |name| env::var(name).map_err(|_| KubernetesError::NotInPod);
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Ok(KubernetesApi {
            address: format!("{host}:{}", variable("KUBERNETES_SERVICE_PORT")?),
            account_dir: account_dir.as_ref().to_owned(),
        })
    }

    /// Returns the namespace of the service account.
    pub fn read_namespace(&self) -> Result<String, KubernetesError> {
        self.read_file("namespace")
    }

    /// Sends a request, and returns the object in the response. The body of a `PATCH` is a JSON merge patch.
    pub async fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, KubernetesError> {
        let content_type = match method {
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        self.send_as(method, path, content_type, body).await
    }

    /// Creates or updates an object by server-side apply. Unlike a `POST`, that can be allowed for a single name.
    pub async fn apply(&self, path: &str, object: &Value) -> Result<Value, KubernetesError> {
        let path = format!("{path}?fieldManager=synod&force=true");
        self.send_as("PATCH", &path, "application/apply-patch+yaml", Some(object))
            .await
    }

    async fn send_as(
        &self,
        method: &str,
        path: &str,
        content_type: &str,
        body: Option<&Value>,
    ) -> Result<Value, KubernetesError> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, &self.address)
            .header(header::AUTHORIZATION, format!("Bearer {}", self.read_file("token")?))
            .header(header::CONTENT_TYPE, content_type)
            .header(header::USER_AGENT, "synod")
            .body(body.map(Value::to_string).unwrap_or_default())
            .map_err(KubernetesError::Request)?;
        let trust = TlsOptions {
            cacert: Some(self.account_dir.join("ca.crt")),
            ..TlsOptions::default()
        };

        let connector = Connector::new(&format!("https://{}", self.address), &trust, REQUEST_TIMEOUT);
        let connector = connector.map_err(KubernetesError::Connect)?;
        let stream = connector.dial(&[]).await.map_err(KubernetesError::Connect)?;
        let response = http1::send(stream, request, REQUEST_TIMEOUT).await;
        let response = response.map_err(KubernetesError::Http)?;
        let status = response.status();
        let text = response.text(MAX_RESPONSE_BYTES).await.map_err(KubernetesError::Http)?;

        let object = serde_json::from_str::<Value>(&text);
        if (200..300).contains(&status) {
            return object.map_err(KubernetesError::Json);
        }
        let object = object.unwrap_or_default();
        let reason = object["message"].as_str().unwrap_or(text.trim());
        Err(KubernetesError::Status(status, reason.to_owned()))
    }

    fn read_file(&self, name: &str) -> Result<String, KubernetesError> {
        let path = self.account_dir.join(name);
        let text = fs::read_to_string(&path).map_err(|cause| KubernetesError::File(path, cause))?;
        Ok(text.trim().to_owned())
    }
}
