//! Sends a request to the admin port of the first node that can serve it.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use client::survey::admin::{AdminCredentials, request, split_keyspace};
use client::survey::cluster_status::Endpoints;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A request that any node of a cluster accepts.
pub(crate) struct AdminRequest<'r> {
    pub(crate) method: &'r str,
    pub(crate) path: &'r str,
    pub(crate) json: &'r str,
    /// The time that a node may spend on the request, in addition to the timeout of the endpoints.
    pub(crate) processing_time: Duration,
    /// What an older version lacks, for the error message.
    pub(crate) feature: &'r str,
}

impl AdminRequest<'_> {
    /// Tries each endpoint in turn, until one accepts the request or rejects it permanently.
    pub(crate) fn send<T: DeserializeOwned>(&self, nodes: &Endpoints, credentials: &AdminCredentials) -> Result<T> {
        nodes.trust.install();
        let (timeout, feature) = (nodes.timeout + self.processing_time, self.feature);
        let (mut refusal, mut failures) = (None, Vec::new());
        for endpoint in nodes.endpoints.iter().map(|endpoint| split_keyspace(endpoint).0) {
            let (code, body) = match request(self.method, endpoint, self.path, self.json, credentials, timeout) {
                Ok(response) => response,
                Err(reason) => {
                    failures.push(reason.to_string());
                    continue;
                }
            };
            let response: Value = serde_json::from_str(&body).unwrap_or_default();
            match (code, response["reason"].as_str()) {
                (200, _) => return serde_json::from_value(response).context("invalid response"),
                (_, Some(reason)) if response["again"] == true => {
                    _ = refusal.get_or_insert(format!("try again later: {reason}"))
                }
                (_, Some(reason)) => bail!("{reason}"),
                (404, None) => failures.push(format!(
                    "{endpoint} runs an older version that does not support {feature}"
                )),
                _ => failures.push(format!("{endpoint}: {}", body.trim())),
            }
        }
        Err(anyhow!(refusal.unwrap_or_else(|| failures.join("\n"))))
    }
}
