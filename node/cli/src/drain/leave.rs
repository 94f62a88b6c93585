//! `synod drain --wait`: waits for a maintenance permit, which means that the cluster can spare the node.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use client::survey::get::{AdminCredentials, request};
use serde_json::Value;
use server::absence::pages::{RESPONSE_TIMEOUT, PermitRequest, PermitStatus, PATH};
use status::NodeStatus;
use storage::machine::PermitKind;

use super::shutdown::ShutdownWatch;
use super::{GRACE, unrecorded};

/// The duration of the requested permit. It covers the drain, the stop, a reboot or a new pod, and catching up.
const AWAY: Duration = Duration::from_secs(600);

/// The delay before a rejected request is retried.
const AGAIN: Duration = Duration::from_millis(500);

/// After this many consecutive failed requests, the node is assumed to have stopped or to serve no clients.
const SILENCES: u32 = 3;

/// The node that is being drained, and the state of its wait for a permit.
pub(super) struct Departure<'a> {
    pub(super) endpoint: &'a str,
    pub(super) operator: &'a AdminCredentials,
    pub(super) started_at: Instant,
    /// How long to wait before the node stops without a permit.
    pub(super) longest: Duration,
    /// The latest expiry of any permit that the node has held during this drain. An administrator may have requested
    /// more than [`AWAY`].
    pub(super) granted_until: Cell<Instant>,
}

/// The response to a request for a permit.
pub(super) enum Verdict {
    Go,
    Wait(String),
}

impl Departure<'_> {
    /// Retries until the node holds a permit of this kind. Returns false, after printing why, if the node must stop
    /// without one.
    pub(super) fn wait_for(&self, kind: PermitKind, watch: &mut ShutdownWatch) -> bool {
        let (mut last_reason, mut silences) = (String::new(), 0);
        loop {
            match self.ask(kind) {
                Ok(Verdict::Go) => return true,
                Ok(Verdict::Wait(reason)) if self.started_at.elapsed() >= self.longest => {
                    eprintln!(
                        "synod drain: WARNING: --wait has expired, stopping without a maintenance permit: {reason}"
                    );
                    self.record_forced_leave();
                    return false;
                }
                Ok(Verdict::Wait(reason)) => {
                    if let Some(cause) = watch.check(self) {
                        eprintln!("synod drain: stopping without a maintenance permit: {cause}");
                        self.record_forced_leave();
                        return false;
                    }
                    if reason != last_reason {
                        eprintln!("synod drain: waiting for a maintenance permit: {reason}");
                    }
                    (last_reason, silences) = (reason, 0);
                }
                Err(reason) if silences + 1 == SILENCES => {
                    eprintln!("synod drain: continuing without a maintenance permit: {reason:#}");
                    return false;
                }
                Err(_) => silences += 1,
            }
            std::thread::sleep(AGAIN);
        }
    }

    /// Records a forced permit, so that other nodes do not count on this one. This has no effect without a quorum.
    pub(super) fn record_forced_leave(&self) {
        let _ = self.ask(PermitKind::Forced);
    }

    fn ask(&self, kind: PermitKind) -> Result<Verdict> {
        let status = self.status("")?;
        if status.may_stop.is_some() {
            return Ok(Verdict::Go);
        }
        let asked = PermitRequest {
            node: status.node.to_string(),
            seconds: self.length_of_leave(&status).as_secs(),
            anyway: kind == PermitKind::Forced,
            taken: kind == PermitKind::Taken,
        };
        let json = serde_json::to_string(&asked)?;
        let (code, body) = request(
            "POST",
            self.endpoint,
            PATH,
            &json,
            self.operator,
            RESPONSE_TIMEOUT + GRACE,
        )?;
        let response: Value = serde_json::from_str(&body).unwrap_or_default();
        match (code, response["reason"].as_str()) {
            // A node that is not a member needs no permit.
            (200, _) | (404, Some(_)) => Ok(Verdict::Go),
            (409, Some(reason)) => Ok(Verdict::Wait(reason.to_owned())),
            // This node or another member runs a version without permits.
            (404 | 501, _) => unrecorded::judge(self, status, kind),
            _ => Err(anyhow!("{}: HTTP status {code}: {}", self.endpoint, body.trim())),
        }
    }

    /// Returns the duration to request, chosen so that a renewal never shortens the permit.
    fn length_of_leave(&self, status: &NodeStatus) -> Duration {
        let page = self.page(PATH).ok().flatten().unwrap_or_default();
        let mut page: Value = serde_json::from_str(&page).unwrap_or_default();
        let leaves = page.get_mut("leaves").map(Value::take).unwrap_or_default();
        let leaves: Vec<PermitStatus> = serde_json::from_value(leaves).unwrap_or_default();
        let name = status.member(status.node).map_or(&status.name, |me| &me.name);
        let now = Instant::now();
        if let Some(own) = leaves.iter().find(|leave| leave.node == *name) {
            let until = now + Duration::from_secs(own.seconds_left);
            self.granted_until.set(self.granted_until.get().max(until));
        }
        AWAY.max(self.granted_until.get().saturating_duration_since(now))
    }

    /// Fetches `path` from the node's admin port. Returns `None` on status 404.
    pub(super) fn page(&self, path: &str) -> Result<Option<String>> {
        match request("GET", self.endpoint, path, "", self.operator, GRACE)? {
            (200, body) => Ok(Some(body)),
            (404, _) => Ok(None),
            (code, body) => Err(anyhow!("{}: HTTP status {code}: {}", self.endpoint, body.trim())),
        }
    }

    /// Returns the node's status in the keyspace with the URL prefix `log`.
    pub(super) fn status(&self, log: &str) -> Result<NodeStatus> {
        let page = self.page(&format!("{log}/v1/status"))?.unwrap_or_default();
        serde_json::from_str(&page).with_context(|| format!("{}: invalid status response", self.endpoint))
    }
}
