//! A minimal HTTP client for requests to nodes.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::TcpStream;

/// The nodes are in the same region, but some responses need a quorum that spans regions.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// For the keyspace list, a node waits for replicas in other regions, which may be down.
const LIST_TIMEOUT: Duration = Duration::from_secs(6);
const MAX_BODY_BYTES: usize = 8 << 20;

pub(crate) struct NodeResponse {
    pub(crate) code: StatusCode,
    pub(crate) text: String,
}

pub(crate) async fn get(address: SocketAddr, path: &str) -> Result<NodeResponse> {
    send(address, Method::GET, path, String::new(), None, REQUEST_TIMEOUT).await
}

/// Requests the keyspace list.
pub(crate) async fn list_keyspaces(address: SocketAddr) -> Result<NodeResponse> {
    send(address, Method::GET, "/v1/keyspaces", String::new(), None, LIST_TIMEOUT).await
}

/// Requests the verdict, for which the node may also have to ask other regions.
pub(crate) async fn get_verdict(address: SocketAddr) -> Result<NodeResponse> {
    send(address, Method::GET, "/v1/verdict", String::new(), None, LIST_TIMEOUT).await
}

pub(crate) async fn post(address: SocketAddr, path: &str, body: &Value, token: Option<&str>) -> Result<NodeResponse> {
    send(address, Method::POST, path, body.to_string(), token, REQUEST_TIMEOUT).await
}

async fn send(
    address: SocketAddr,
    method: Method,
    path: &str,
    body: String,
    token: Option<&str>,
    timeout: Duration,
) -> Result<NodeResponse> {
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, address.to_string())
        .header(header::CONTENT_TYPE, "application/json");
    if let Some(token) = token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
    }
    let request = request.body(Full::new(Bytes::from(body)))?;
    let exchange = async {
        let stream = TokioIo::new(TcpStream::connect(address).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        // The connection task exits when `sender` is dropped.
        tokio::spawn(connection);
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, MAX_BODY_BYTES)
            .collect()
            .await
            .map_err(|reason| anyhow!(reason))?;
        let text = String::from_utf8_lossy(&body.to_bytes()).into_owned();
        Ok(NodeResponse {
            code: head.status,
            text,
        })
    };
    let response = tokio::time::timeout(timeout, exchange).await;
    response
        .unwrap_or_else(|_| Err(anyhow!("request timed out")))
        .with_context(|| format!("{address}{path}"))
}

impl NodeResponse {
    /// Parses the body of a successful response.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        ensure!(self.code.is_success(), "{}", self.reason());
        serde_json::from_str(&self.text).context("cannot parse the node's response")
    }

    /// Returns the error message, from the admin API's JSON, the etcd gateway's JSON, or a plain text body.
    pub(crate) fn reason(&self) -> String {
        let json: Value = serde_json::from_str(&self.text).unwrap_or_default();
        let reason = json["reason"]
            .as_str()
            .or(json["message"].as_str())
            .unwrap_or(self.text.trim());
        if reason.is_empty() {
            self.code.to_string()
        } else {
            reason.to_owned()
        }
    }
}
