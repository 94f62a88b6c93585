//! Asks the nodes that wait with empty disks to create the cluster, and waits until it commits.

use std::thread::sleep;
use std::time::{Duration, Instant};

use admin_api::FailureBody;
use admin_api::bootstrap::{BootstrapRequest, BootstrapResponse, PATH, RestoreRequest};
use anyhow::{Context, Result, bail};
use client::admin::{RetryPolicy, calls};
use client::admin_http::{RequestError, get, post};
use client::connection::ConnectError;
use client::connection::http1::HttpError;
use status::NodeStatus;

use super::Arguments;
use super::record::Record;
use crate::keyspace_client::AdminTarget;

/// Pause between two attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The least timeout of the request, during which the members ask each other twice.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the nodes have to start after a successful request, before it is repeated. The command waits as long for
/// the last members once the cluster serves writes.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Which cluster the administrator asks for.
pub(crate) enum Goal {
    /// An empty one, unless an earlier one is recorded.
    First,
    /// An empty one.
    New,
    /// One that waits for this backup.
    Restore(RestoreRequest),
}

/// The cluster that runs at the endpoints.
pub(crate) struct Cluster {
    pub(crate) status: Box<NodeStatus>,
    /// Whether this command has created it.
    pub(crate) is_created: bool,
}

/// Creates the cluster unless one exists, and returns once that commits.
pub(crate) fn create(arguments: &Arguments, goal: Goal) -> Result<Cluster> {
    let mut run = BootstrapRun {
        admin: &arguments.admin,
        record: Record::open(arguments)?,
        request: None,
        goal,
        accepted_at: None,
        is_created: false,
    };
    let (begun, mut reported) = (Instant::now(), String::new());
    let status = loop {
        match run.attempt()? {
            Progress::Serving(status) => break status,
            Progress::Waiting(reason) if begun.elapsed() >= arguments.wait => {
                bail!("{reason}. The wait has ended (--wait), and the command is safe to repeat");
            }
            Progress::Waiting(reason) if reason != reported => {
                eprintln!("waiting: {reason}");
                reported = reason;
            }
            Progress::Waiting(_) => {}
        }
        sleep(POLL_INTERVAL);
    };

    // A ticket that stays in the record is harmless, because its node has stopped waiting.
    if let Err(error) = run.record.write(&format!("cluster {:016x}", status.cluster_id)) {
        eprintln!("warning: {error:#}");
    }
    let is_created = run.is_created;
    Ok(Cluster { status, is_created })
}

/// The result of one attempt.
enum Progress {
    Serving(Box<NodeStatus>),
    Waiting(String),
}

/// The result of one request that was not refused.
enum Outcome {
    Accepted(BootstrapResponse),
    /// The request should be repeated, for this reason.
    Retry(String),
}

/// The state of the command between its attempts.
struct BootstrapRun<'a> {
    admin: &'a AdminTarget,
    record: Record,
    goal: Goal,
    /// The request that creates the cluster, once that is checked and recorded.
    request: Option<BootstrapRequest>,
    /// When a node last accepted the request.
    accepted_at: Option<Instant>,
    /// Whether a request has prepared the members, instead of finding a cluster.
    is_created: bool,
}

impl BootstrapRun<'_> {
    fn attempt(&mut self) -> Result<Progress> {
        let (mut running, mut waiting, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        for (endpoint, response) in self.admin.nodes.fetch_statuses() {
            match response {
                Ok(text) => {
                    let status = serde_json::from_str::<NodeStatus>(&text);
                    let status = status.with_context(|| format!("{endpoint} has sent an invalid status"))?;
                    running.push((endpoint, status));
                }
                Err(error) if error.unavailable_reason().is_some() => waiting.push(endpoint),
                Err(error) if is_transient(&error) => silent.push(error.to_string()),
                Err(error) => return Err(error.into()),
            }
        }

        // Once any endpoint has data, the nodes that wait must not be asked: they may not know that node.
        if let Some((endpoint, status)) = running.into_iter().max_by_key(|(_, status)| status.can_commit()) {
            return self.await_writes(endpoint, status);
        }
        if self.accepted_at.is_some_and(|at| at.elapsed() < START_TIMEOUT) {
            return Ok(Progress::Waiting(STARTING.to_owned()));
        }
        match waiting.first() {
            Some(endpoint) if silent.is_empty() => Ok(Progress::Waiting(
                self.request_creation(endpoint)?.unwrap_or_else(|| STARTING.to_owned()),
            )),
            _ => Ok(Progress::Waiting(silent.join("; "))),
        }
    }

    /// Continues at a node that has data.
    fn await_writes(&mut self, endpoint: &str, mut status: NodeStatus) -> Result<Progress> {
        // The request has no effect there, but it is authorized and audited like the first one.
        if self.accepted_at.is_none() {
            if let Outcome::Retry(reason) = self.send(endpoint, &BootstrapRequest::default())? {
                return Ok(Progress::Waiting(reason));
            }
            self.accepted_at = Some(Instant::now());
        }

        let is_late = self.accepted_at.is_some_and(|at| at.elapsed() >= START_TIMEOUT);
        let has_all = (status.members.iter()).all(|member| member.connected || member.node == status.node);
        if status.can_commit() && (has_all || is_late || !self.is_created) {
            if status.awaits_cluster_restore() {
                // The status may lag. The check makes the node catch up with the log.
                let mut client = self.admin.client().at([endpoint]);
                client.send(&calls::check_import(RetryPolicy::For(REQUEST_TIMEOUT)))?;
                let import = client.send(&calls::read_import_info())?.copied;
                status.restoring = !import.is_some_and(|import| import.open);
            }
            return Ok(Progress::Serving(Box::new(status)));
        }
        Ok(Progress::Waiting(if is_late {
            format!("{endpoint} has data, so the cluster exists, but it serves no writes: see `synod status`")
        } else {
            STARTING.to_owned()
        }))
    }

    /// Returns the reason if the request should be repeated.
    ///
    /// A18: the record precedes the request, because this process may be killed at any time. It has the ticket of the
    /// node's wait, so a repeated command can finish the creation there, but not after the node has lost its disk.
    fn request_creation(&mut self, endpoint: &str) -> Result<Option<String>> {
        let request = match self.request.take() {
            Some(request) => request,
            None => {
                // An older node would ignore the options of the request, and create an empty cluster.
                match get(endpoint, PATH, self.admin.nodes.timeout) {
                    Err(RequestError::Status { code: 405, .. }) => {}
                    Err(RequestError::Status { code: 503, .. }) => {
                        bail!("{endpoint} runs release 0.8.0 or earlier: upgrade it, or use the command of its release")
                    }
                    other => {
                        return Ok(Some(
                            other.map_or_else(|error| error.to_string(), |_| STARTING.to_owned()),
                        ));
                    }
                }
                let mut request = BootstrapRequest {
                    dry_run: true,
                    ..BootstrapRequest::default()
                };
                match &self.goal {
                    Goal::First => request.ticket = self.record.read()?,
                    Goal::New => {}
                    Goal::Restore(restore) => request.restore = Some(restore.clone()),
                }
                match self.send(endpoint, &request)? {
                    // Only --from may finish a restore.
                    Outcome::Accepted(_) if request.restore.is_some() => self.record.write("restore")?,
                    Outcome::Accepted(checked) => self.record.write(&checked.ticket.unwrap_or_default())?,
                    Outcome::Retry(reason) => return Ok(Some(reason)),
                }
                BootstrapRequest {
                    dry_run: false,
                    ..request
                }
            }
        };

        let outcome = self.send(endpoint, &request)?;
        self.request = Some(request);
        match outcome {
            Outcome::Accepted(response) => {
                self.is_created |= response.created;
                self.accepted_at = Some(Instant::now());
                Ok(None)
            }
            Outcome::Retry(reason) => Ok(Some(reason)),
        }
    }

    fn send(&self, endpoint: &str, request: &BootstrapRequest) -> Result<Outcome> {
        let AdminTarget { nodes, credentials } = self.admin;
        let body = serde_json::to_string(request)?;
        match post(endpoint, PATH, &body, credentials, nodes.timeout.max(REQUEST_TIMEOUT)) {
            Ok((200, text)) => Ok(Outcome::Accepted(
                serde_json::from_str(&text).with_context(|| endpoint.to_owned())?,
            )),
            Ok((404, _)) => bail!("{endpoint} has data, so the cluster exists"),
            Ok((_, text)) => match serde_json::from_str::<FailureBody>(&text) {
                Ok(failure) if failure.again => Ok(Outcome::Retry(failure.reason)),
                Ok(failure) => bail!("{endpoint}: {}", failure.reason),
                Err(_) => bail!("{endpoint}: {}", text.trim()),
            },
            Err(error) if is_transient(&error) => Ok(Outcome::Retry(error.to_string())),
            Err(error) => Err(error.into()),
        }
    }
}

const STARTING: &str = "the nodes are starting";

/// Returns whether a node that is starting can cause this error. It reopens its admin port when it gets its data.
fn is_transient(error: &RequestError) -> bool {
    use ConnectError::{Closed, Network, Refused, Timeout};
    match error {
        RequestError::Connect { cause, .. }
        | RequestError::Transport {
            cause: HttpError::Connection(cause),
            ..
        } => matches!(cause, Timeout(_) | Refused | Closed | Network(_)),
        RequestError::Transport { cause, .. } => matches!(cause, HttpError::Truncated),
        RequestError::Status { code, .. } => *code >= 500,
        _ => false,
    }
}
