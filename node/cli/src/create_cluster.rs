//! `synod bootstrap`: creates a new cluster from nodes that wait with empty disks.

use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use admin_api::FailureBody;
use admin_api::bootstrap::{BootstrapResponse, PATH};
use anyhow::{Context, Result, bail};
use clap::Args;
use client::admin_http::{AdminCredentials, RequestError, keyspace_of, post};
use client::connection::ConnectError;
use client::connection::http1::HttpError;
use client::survey::cluster_status::Endpoints;
use serde_json::json;
use settings::parse_duration;
use status::NodeStatus;

use crate::output::{exit_code, invalid_usage, print_result};

/// Pause between two attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The least timeout of the request, during which the members ask each other twice.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the nodes have to start after a successful request, before it is repeated. The command waits as long for
/// the last members once the cluster serves writes.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates a new cluster from nodes that wait with empty disks
///
/// Start all initial members, and run this command against any of them. It returns when the cluster serves writes. It
/// creates the cluster only if every initial member and every endpoint responds, and none has data. It is safe to
/// repeat: it then finishes an interrupted run, and never changes an existing cluster.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod bootstrap
  synod bootstrap --endpoints 10.1.0.1:7480 --token-file shop/admin.token

Exit codes: 0 the cluster serves writes; 1 the request was refused, or the wait has ended; 2 invalid usage.")]
pub(super) struct Arguments {
    /// How long to wait for nodes that are still starting, and for the cluster to serve writes
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5m")]
    wait: Duration,
    #[command(flatten)]
    nodes: Endpoints,
    #[command(flatten)]
    credentials: AdminCredentials,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let endpoints = &arguments.nodes.endpoints;
    if let Some(endpoint) = endpoints.iter().find(|endpoint| keyspace_of(endpoint).is_some()) {
        let error = anyhow::anyhow!("the endpoint {endpoint} names a keyspace: give the address of a node");
        return invalid_usage("bootstrap", error);
    }
    exit_code("bootstrap", bootstrap(arguments))
}

fn bootstrap(arguments: &Arguments) -> Result<()> {
    let mut run = BootstrapRun {
        arguments,
        begun: Instant::now(),
        accepted_at: None,
        is_created: false,
    };
    let mut reported = String::new();
    let status = loop {
        match run.attempt()? {
            Progress::Serving(status) => break status,
            Progress::Waiting(reason) if run.begun.elapsed() >= arguments.wait => {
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

    let members = Vec::from_iter(status.newest_members().iter().map(|member| member.name.as_str()));
    let text = if run.is_created {
        format!("created the cluster with {}, and it serves writes", members.join(", "))
    } else {
        "the cluster exists already, and serves writes: nothing has changed".to_owned()
    };
    print_result(text, json!({ "created": run.is_created, "members": members }));
    Ok(())
}

/// The result of one attempt.
enum Progress {
    Serving(Box<NodeStatus>),
    Waiting(String),
}

/// The state of the command between its attempts.
struct BootstrapRun<'a> {
    arguments: &'a Arguments,
    begun: Instant,
    /// When a node last accepted the request.
    accepted_at: Option<Instant>,
    /// Whether a request has prepared the members, instead of finding a cluster.
    is_created: bool,
}

impl BootstrapRun<'_> {
    fn attempt(&mut self) -> Result<Progress> {
        let (mut running, mut waiting, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        for (endpoint, response) in self.arguments.nodes.fetch_statuses() {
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
                self.send_request(endpoint)?.unwrap_or_else(|| STARTING.to_owned()),
            )),
            _ => Ok(Progress::Waiting(silent.join("; "))),
        }
    }

    /// Continues at a node that has data.
    fn await_writes(&mut self, endpoint: &str, status: NodeStatus) -> Result<Progress> {
        // The request has no effect there, but it is authorized and audited like the first one.
        if self.accepted_at.is_none()
            && let Some(reason) = self.send_request(endpoint)?
        {
            return Ok(Progress::Waiting(reason));
        }

        let is_late = self.accepted_at.is_some_and(|at| at.elapsed() >= START_TIMEOUT);
        let has_all = (status.members.iter()).all(|member| member.connected || member.node == status.node);
        if status.can_commit() && (has_all || is_late || !self.is_created) {
            return Ok(Progress::Serving(Box::new(status)));
        }
        Ok(Progress::Waiting(if is_late {
            format!("{endpoint} has data, so the cluster exists, but it serves no writes: see `synod status`")
        } else {
            STARTING.to_owned()
        }))
    }

    /// Returns the reason if the request should be repeated.
    fn send_request(&mut self, endpoint: &str) -> Result<Option<String>> {
        let Arguments { nodes, credentials, .. } = self.arguments;
        match post(endpoint, PATH, "", credentials, nodes.timeout.max(REQUEST_TIMEOUT)) {
            Ok((200, text)) => {
                let response: BootstrapResponse = serde_json::from_str(&text).with_context(|| endpoint.to_owned())?;
                self.is_created |= response.created;
            }
            Ok((404, _)) => bail!("{endpoint} has data, so the cluster exists"),
            Ok((_, text)) => {
                return match serde_json::from_str::<FailureBody>(&text) {
                    Ok(failure) if failure.again => Ok(Some(failure.reason)),
                    Ok(failure) => bail!("{endpoint}: {}", failure.reason),
                    Err(_) => bail!("{endpoint}: {}", text.trim()),
                };
            }
            Err(error) if is_transient(&error) => return Ok(Some(error.to_string())),
            Err(error) => return Err(error.into()),
        }
        self.accepted_at = Some(Instant::now());
        Ok(None)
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
