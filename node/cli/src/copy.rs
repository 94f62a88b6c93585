//! Imports data into a keyspace, for a restore or a migration, by proposing a series of `CopyStep`s to the keyspace's
//! log.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use client::survey::admin::{AdminCredentials, PLACED_ELSEWHERE, RequestError, fetch, in_keyspace, post};
use serde::de::DeserializeOwned;
use server::http::import::{ImportInfo, PATH, StepRequest, StepResponse};
use settings::keyspace::DEFAULT;
use storage::machine::{CopyChange, CopyProgress, CopyStep, MirrorRejection};

use crate::keyspace::AdminTarget;

/// Timeout for the response to one step. It is longer than the node's own timeout.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a step is retried: a new keyspace must elect its first leader, and leaders may change.
pub(crate) const STEP_RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The delay between two attempts.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// An error during a restore or migration, classified by how the caller should react.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// A retry may succeed. The step may already have taken effect.
    #[error("{0}")]
    Transient(String),
    /// The keyspace's state machine rejected a migration step.
    #[error("{0}")]
    Rejected(MirrorRejection),
    /// Retrying will not help; the administrator must act.
    #[error("{0}")]
    Fatal(String),
}

impl CopyError {
    /// Wraps an error after which a retry may succeed.
    pub(crate) fn transient(error: impl Into<anyhow::Error>) -> CopyError {
        CopyError::Transient(format!("{:#}", error.into()))
    }

    /// Wraps an error that a retry would only repeat.
    pub(crate) fn fatal(error: impl Into<anyhow::Error>) -> CopyError {
        CopyError::Fatal(format!("{:#}", error.into()))
    }
}

/// Retries `attempt` after transient errors until `deadline`. The first attempt is always made.
pub(crate) fn retry_until<A>(
    deadline: Instant,
    mut attempt: impl FnMut() -> Result<A, CopyError>,
) -> Result<A, CopyError> {
    loop {
        match attempt() {
            Err(CopyError::Transient(_)) if Instant::now() < deadline => std::thread::sleep(RETRY_DELAY),
            result => return result,
        }
    }
}

/// Returns the import parameters from the first endpoint that supports imports.
pub(crate) fn fetch_terms(endpoints: &[String], timeout: Duration) -> Result<ImportInfo> {
    let mut reasons = Vec::new();
    for node in endpoints {
        let reason = match fetch(node, PATH, timeout) {
            Ok((200, text)) => return serde_json::from_str(&text).with_context(|| node.clone()),
            Ok((404, text)) if text.is_empty() => {
                format!("{node} runs an older version that cannot copy into a keyspace: upgrade every node first")
            }
            // Skip duplicate errors: if some member is too old for imports, every node reports the same error.
            Ok((_, text)) if reasons.iter().any(|reason: &String| reason.ends_with(text.trim())) => continue,
            Ok((_, text)) => format!("{node}: {}", text.trim()),
            Err(error) => error.to_string(),
        };
        reasons.push(reason);
    }
    Err(anyhow!(reasons.join("; ")))
}

/// Sends import requests to the nodes of one keyspace.
pub(crate) struct ImportStepSender<'s> {
    pub(crate) name: &'s str,
    /// The endpoints to try, starting with the one that responded last.
    pub(crate) endpoints: Vec<String>,
    /// The endpoints that are known to have a replica.
    replicas: BTreeSet<String>,
    operator: &'s AdminCredentials,
}

impl<'s> ImportStepSender<'s> {
    pub(crate) fn new(name: &'s str, admin: &'s AdminTarget) -> Result<ImportStepSender<'s>> {
        let endpoints = admin.nodes.endpoints.iter().map(|endpoint| in_keyspace(endpoint, name));
        Ok(ImportStepSender {
            name,
            endpoints: endpoints.collect::<Result<_, _>>()?,
            replicas: BTreeSet::new(),
            operator: &admin.operator,
        })
    }

    /// Proposes one import step to the keyspace's log, and returns the import's progress after the step.
    pub(crate) fn send(&mut self, source: u64, step: CopyStep, timeout: Duration) -> Result<CopyProgress, CopyError> {
        let json = serde_json::to_string(&StepRequest::of(CopyChange { source, step })).expect("a text is JSON");
        self.post::<StepResponse>(PATH, &json, timeout)?
            .map_err(CopyError::Rejected)
    }

    /// Posts the request to each node in turn, until one returns a definite result.
    pub(crate) fn post<A: DeserializeOwned>(
        &mut self,
        path: &str,
        json: &str,
        timeout: Duration,
    ) -> Result<A, CopyError> {
        let (name, mut reasons, mut outside) = (self.name, Vec::new(), 0);
        for _ in 0..self.endpoints.len() {
            let endpoint = self.endpoints[0].clone();
            reasons.push(match self.post_to_replica(&endpoint, path, json, timeout) {
                Ok((200, text)) => match serde_json::from_str(&text) {
                    Ok(response) => return Ok(response),
                    Err(error) => format!("{endpoint}: {error}"),
                },
                Ok((PLACED_ELSEWHERE, text)) => {
                    outside += 1;
                    format!("{endpoint}: {}", text.trim())
                }
                // A node may not have opened a new keyspace yet.
                Ok((404 | 500.., text)) => format!("{endpoint}: {}", text.trim()),
                Ok((_, text)) => {
                    return Err(CopyError::Fatal(format!(
                        "{name}: {}",
                        text.trim().replace("NAME", name)
                    )));
                }
                Err(error) => error.to_string(),
            });
            self.endpoints.rotate_left(1);
        }
        let reasons = reasons.join("; ");
        if outside == self.endpoints.len() {
            return Err(CopyError::Fatal(format!(
                "{reasons}. Pass the admin address of a node with a replica of {name} with --endpoints"
            )));
        }
        Err(CopyError::Transient(reasons))
    }

    /// Posts the request only once the node has shown that it has a replica, because a node outside the keyspace's
    /// regions must not receive its data, even to reject it. Otherwise returns the node's refusal.
    fn post_to_replica(
        &mut self,
        endpoint: &str,
        path: &str,
        json: &str,
        timeout: Duration,
    ) -> Result<(u16, String), RequestError> {
        if self.name != DEFAULT && !self.replicas.contains(endpoint) {
            match fetch(endpoint, "/v1/status", timeout)? {
                (200, _) => self.replicas.insert(endpoint.to_owned()),
                refusal => return Ok(refusal),
            };
        }
        post(endpoint, path, json, self.operator, timeout)
    }
}
