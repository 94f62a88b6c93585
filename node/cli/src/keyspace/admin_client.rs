//! Sends keyspace queries and changes to the admin ports given on the command line.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use client::survey::admin::{AdminCredentials, fetch, in_keyspace, post, split_keyspace};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use serde_json::Value;
use server::http::keyspaces::{KeyspaceRequest, no_quorum_advice};
use status::KeyspaceStatus;

use crate::copy::{CopyError, retry_until};

/// Timeout for the response to a change. It is longer than the node's own timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How often to check whether a keyspace has a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a new keyspace may take to elect a leader.
const FIRST_LEADER_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for the keyspace routes of the admin API.
pub(crate) struct KeyspaceClient<'a> {
    pub(crate) admin: Endpoints,
    operator: &'a AdminCredentials,
}

impl<'a> KeyspaceClient<'a> {
    pub(super) fn new(named: &Endpoints, operator: &'a AdminCredentials) -> KeyspaceClient<'a> {
        let mut admin = named.clone();
        // An endpoint may name a keyspace, but these routes belong to the node as a whole.
        for endpoint in &mut admin.endpoints {
            *endpoint = split_keyspace(endpoint).0.to_owned();
        }
        KeyspaceClient { admin, operator }
    }

    /// Sends the request to each node in turn, until one accepts it or rejects it permanently. Returns the
    /// informational message in the response, if there is one.
    pub(crate) fn send(&self, request: &KeyspaceRequest) -> Result<Option<String>> {
        Ok(remark(&self.send_once(request)?))
    }

    /// Like [`KeyspaceClient::send`], but repeats an idempotent request for a while after temporary failures.
    pub(crate) fn send_with_retries(&self, request: &KeyspaceRequest) -> Result<Option<String>> {
        Ok(remark(&self.request_with_retries(request)?))
    }

    /// Like [`KeyspaceClient::send_with_retries`], but returns the whole response.
    pub(super) fn request_with_retries(&self, request: &KeyspaceRequest) -> Result<Value> {
        Ok(retry_until(Instant::now() + REQUEST_TIMEOUT, || {
            self.send_once(request)
        })?)
    }

    fn send_once(&self, request: &KeyspaceRequest) -> Result<Value, CopyError> {
        self.admin.trust.install();
        let json = serde_json::to_string(request).map_err(CopyError::fatal)?;
        let mut reasons = Vec::new();
        for endpoint in &self.admin.endpoints {
            let reason = match post(endpoint, "/v1/keyspaces", &json, self.operator, REQUEST_TIMEOUT) {
                Err(error) => error.to_string(),
                Ok((404 | 422, _)) => unsupported_error(endpoint),
                Ok((code, body)) => {
                    let response: Value = serde_json::from_str(&body).unwrap_or_default();
                    if code == 200 {
                        return Ok(response);
                    }
                    let reason = response["reason"].as_str().map(str::to_owned);
                    let reason = reason.unwrap_or_else(|| format!("{endpoint}: {}", body.trim()));
                    if response["again"] != true {
                        return Err(CopyError::Fatal(reason));
                    }
                    reason
                }
            };
            if !reasons.contains(&reason) {
                reasons.push(reason);
            }
        }
        Err(CopyError::Transient(reasons.join("\n")))
    }

    /// Returns the keyspace's status at every member that can be reached.
    pub(super) fn live(&self, name: &str) -> Result<ClusterStatus> {
        let mut admin = self.admin.clone();
        for endpoint in &mut admin.endpoints {
            *endpoint = in_keyspace(endpoint, name)?;
        }
        Ok(ClusterStatus::fetch_all(&admin)?)
    }

    /// Returns the keyspace's status from each node that responds, or `None` for a node that does not know the
    /// keyspace.
    pub(super) fn views(&self, name: &str) -> impl Iterator<Item = Option<KeyspaceStatus>> {
        self.admin.trust.install();
        let endpoints = self.admin.endpoints.iter();
        let lists = endpoints.filter_map(|endpoint| list_keyspaces(endpoint, self.admin.timeout).ok());
        lists.map(move |list| list.into_iter().find(|shown| shown.name == name))
    }

    /// Returns the keyspace's status from the first node that responds.
    pub(crate) fn find(&self, name: &str) -> Option<KeyspaceStatus> {
        self.views(name).next().flatten()
    }

    /// Waits for a leader in `home` (by default the current home region), and returns a message that names the leader
    /// and its region. The leader is in another region if no node in the home region can lead.
    pub(crate) fn wait_for_leader(&self, name: &str, home: Option<&str>) -> Result<String> {
        let started_at = Instant::now();
        let is_at_home = |shown: &KeyspaceStatus| shown.led_from.as_deref() == Some(home.unwrap_or(&shown.home));
        let led = loop {
            if started_at.elapsed() > FIRST_LEADER_TIMEOUT {
                break self.views(name).flatten().find(KeyspaceStatus::has_working_leader);
            }
            match self.find(name) {
                Some(shown) if shown.has_working_leader() && is_at_home(&shown) => break Some(shown),
                _ => std::thread::sleep(POLL_INTERVAL),
            }
        };
        let leader = led.as_ref().and_then(|led| led.led_from.as_ref().zip(led.leader));
        let Some((region, leader)) = leader else {
            let unserved = self.find(name).and_then(|shown| shown.unserved);
            let unserved = unserved.map_or(String::new(), |reason| format!(" ({reason})"));
            bail!(
                "{name} exists, but has no leader yet{unserved}. {}",
                no_quorum_advice(name)
            );
        };
        let mut text = format!("{name} is led from {region}, by node {leader}");
        if !led.as_ref().is_some_and(is_at_home) {
            text += "\nno node in the home region can lead now; leadership moves there as soon as one can";
        }
        Ok(text)
    }
}

fn remark(response: &Value) -> Option<String> {
    response["remark"].as_str().map(str::to_owned)
}

/// Returns all keyspaces, as reported by the first node that responds.
pub(super) fn list_first(admin: &Endpoints) -> Result<Vec<KeyspaceStatus>> {
    admin.trust.install();
    let mut reasons = Vec::new();
    for endpoint in &admin.endpoints {
        match list_keyspaces(endpoint, admin.timeout) {
            Ok(all) if all.is_empty() => reasons.push(unsupported_error(endpoint)),
            Ok(all) => return Ok(all),
            Err(reason) => reasons.push(format!("{reason:#}")),
        }
    }
    Err(anyhow!(reasons.join("; ")))
}

/// Returns all keyspaces that a node knows. The list is empty, without even `default`, if the node's version has no
/// keyspaces.
pub(crate) fn list_keyspaces(endpoint: &str, timeout: Duration) -> Result<Vec<KeyspaceStatus>> {
    match fetch(split_keyspace(endpoint).0, "/v1/keyspaces", timeout)? {
        (200, text) => {
            serde_json::from_str(&text).map_err(|_| anyhow!("{endpoint}: the response is not a list of keyspaces"))
        }
        (404, _) => Ok(Vec::new()),
        (code, text) => Err(anyhow!("{endpoint}: HTTP status {code}: {}", text.trim())),
    }
}

/// Returns the error for a node that is too old to know a request.
fn unsupported_error(endpoint: &str) -> String {
    format!(
        "{endpoint} runs an older version that does not support this command: upgrade it, or use another node (--endpoints)"
    )
}
