//! `synod drain --leave`: the wait until the cluster can spare the node.

use std::cell::Cell;
use std::time::{Duration, Instant};

use client::survey::get::{Operator, request};
use serde_json::Value;
use server::absence::pages::{ANSWERED_WITHIN, LeaveRequest, OnLeave, PATH};
use status::NodeStatus;
use storage::machine::LeaveKind;

use super::shutdown::ShutdownWatch;
use super::{GRACE, unrecorded};

/// The time of a leave: for the drain, the stop, a reboot or a new pod, and catching up.
const AWAY: Duration = Duration::from_secs(600);

/// Pause after a refusal.
const AGAIN: Duration = Duration::from_millis(500);

/// A node that fails to answer so many times in a row has stopped, or serves nobody.
const SILENCES: u32 = 3;

/// The node that is to stop.
pub(super) struct Departure<'a> {
    pub(super) endpoint: &'a str,
    pub(super) operator: &'a Operator,
    pub(super) begun: Instant,
    /// After this time it goes without leave.
    pub(super) longest: Duration,
    /// The latest end of a leave that the node has had during this drain. An administrator may have asked for more than [`AWAY`].
    pub(super) granted_until: Cell<Instant>,
}

/// The answer to a request for leave.
pub(super) enum Verdict {
    Go,
    Wait(String),
}

impl Departure<'_> {
    /// Asks until the node has leave of this kind. False: it goes without, which has been reported.
    pub(super) fn wait_for(&self, kind: LeaveKind, watch: &mut ShutdownWatch) -> bool {
        let (mut told, mut silences) = (String::new(), 0);
        loop {
            match self.ask(kind) {
                Ok(Verdict::Go) => return true,
                Ok(Verdict::Wait(reason)) if self.begun.elapsed() >= self.longest => {
                    eprintln!(
                        "synod drain: WARNING: the time to wait is over, and the node goes without leave: {reason}"
                    );
                    self.record_forced_leave();
                    return false;
                }
                Ok(Verdict::Wait(reason)) => {
                    if let Some(cause) = watch.check(self) {
                        eprintln!("synod drain: the node stops without leave: {cause}");
                        self.record_forced_leave();
                        return false;
                    }
                    if reason != told {
                        eprintln!("synod drain: waits for leave: {reason}");
                    }
                    (told, silences) = (reason, 0);
                }
                Err(reason) if silences + 1 == SILENCES => {
                    eprintln!("synod drain: continues without leave: {reason}");
                    return false;
                }
                Err(_) => silences += 1,
            }
            std::thread::sleep(AGAIN);
        }
    }

    /// Keeps other nodes from counting on this one. Without a quorum it has no effect.
    pub(super) fn record_forced_leave(&self) {
        let _ = self.ask(LeaveKind::Forced);
    }

    fn ask(&self, kind: LeaveKind) -> Result<Verdict, String> {
        let status = self.status("")?;
        if status.may_stop.is_some() {
            return Ok(Verdict::Go);
        }
        let asked = LeaveRequest {
            node: status.node.to_string(),
            seconds: self.length_of_leave(&status).as_secs(),
            anyway: kind == LeaveKind::Forced,
            taken: kind == LeaveKind::Taken,
        };
        let json = serde_json::to_string(&asked).map_err(|error| error.to_string())?;
        let (code, body) = request(
            "POST",
            self.endpoint,
            PATH,
            &json,
            self.operator,
            ANSWERED_WITHIN + GRACE,
        )?;
        let answer: Value = serde_json::from_str(&body).unwrap_or_default();
        match (code, answer["reason"].as_str()) {
            // A node that is no member needs no leave.
            (200, _) | (404, Some(_)) => Ok(Verdict::Go),
            (409, Some(reason)) => Ok(Verdict::Wait(reason.to_owned())),
            // This node, or another member, is of an older build.
            (404 | 501, _) => unrecorded::judge(self, status, kind),
            _ => Err(format!("{}: HTTP status {code}: {}", self.endpoint, body.trim())),
        }
    }

    /// The time to ask for: a renewal must not shorten a leave.
    fn length_of_leave(&self, status: &NodeStatus) -> Duration {
        let page = self.page(PATH).ok().flatten().unwrap_or_default();
        let mut page: Value = serde_json::from_str(&page).unwrap_or_default();
        let leaves = page.get_mut("leaves").map(Value::take).unwrap_or_default();
        let leaves: Vec<OnLeave> = serde_json::from_value(leaves).unwrap_or_default();
        let name = status.member(status.node).map_or(&status.name, |me| &me.name);
        let now = Instant::now();
        if let Some(own) = leaves.iter().find(|leave| leave.node == *name) {
            let until = now + Duration::from_secs(own.seconds_left);
            self.granted_until.set(self.granted_until.get().max(until));
        }
        AWAY.max(self.granted_until.get().saturating_duration_since(now))
    }

    /// A page of the node; `None` if it has no such page.
    pub(super) fn page(&self, path: &str) -> Result<Option<String>, String> {
        match request("GET", self.endpoint, path, "", self.operator, GRACE)? {
            (200, body) => Ok(Some(body)),
            (404, _) => Ok(None),
            (code, body) => Err(format!("{}: HTTP status {code}: {}", self.endpoint, body.trim())),
        }
    }

    /// The node's status in the log whose pages begin with `log`.
    pub(super) fn status(&self, log: &str) -> Result<NodeStatus, String> {
        let page = self.page(&format!("{log}/v1/status"))?.unwrap_or_default();
        serde_json::from_str(&page).map_err(|error| format!("{}: the status makes no sense: {error}", self.endpoint))
    }
}
