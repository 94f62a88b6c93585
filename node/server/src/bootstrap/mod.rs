//! # Bootstrap: an initial member with an empty disk waits until `synod bootstrap` creates the cluster
//!
//! ```text
//! POST /v1/bootstrap ─▶ any initial member ── calls::PrepareDisk ─▶ every other one
//!                       each asks all its peers (calls::ReportDisk), and then stores its permit
//! ```
//!
//! From then on the members need no administrator: each creates its store when [`control::join`] allows it (A15).
//!
//! * [`coordinator`]: serves the administrator's request
//! * [`survey`]: asks the peers about their disks

mod coordinator;
mod survey;

use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::time::{Duration, Instant};

use axum::Router;
use base::audit::{Actor, Event, Outcome};
use base::failure::{FatalError, during};
use control::join::EmptyDiskStep;
use quorum::NodeId;
use settings::Settings;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use transport::{IncomingCall, Transport};

use crate::audit::AuditLog;
use crate::bootstrap_permit as permit;
use crate::calls::{self, CallClient, CallRequest, CallResponse};
use crate::seeds::Seeds;
use crate::waiting::WaitingPage;
pub(crate) use coordinator::{BootstrapError, Coordinator};
use survey::Survey;

/// Pause between two rounds of calls.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The same once the disk is prepared.
const PREPARED_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// How long a node runs before it prepares its disk. Members that its settings do not name connect within this time.
const DISCOVERY_TIME: Duration = Duration::from_secs(3);

/// Further requests to prepare the disk are declined.
const MAX_QUEUED_REQUESTS: usize = 8;

/// Builds the routes that pass an administrator's request to the coordinator.
pub(crate) type BootstrapRoutes = fn(&Settings, Coordinator) -> Router;

/// How the wait has ended.
pub(crate) enum WaitOutcome {
    /// The node creates its store under its initial identity.
    Create,
    /// The cluster exists without this disk.
    Rejoin,
}

/// The reason why this node has not prepared its disk.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PrepareError {
    #[error("node {0} has data, so the cluster exists, and an empty disk needs a new identity")]
    ClusterExists(NodeId),
    #[error("a member that does not respond may have data: start it, and let UDP reach its peer port. Missing: {0}")]
    Unconfirmed(String),
    #[error("cannot write to the data directory: {0}")]
    Disk(io::Error),
    #[error("the node is busy, or has stopped waiting")]
    Unavailable,
}

impl PrepareError {
    fn is_retryable(&self) -> bool {
        matches!(self, Self::Unconfirmed(_) | Self::Unavailable)
    }
}

type PrepareRequest = oneshot::Sender<Result<(), PrepareError>>;

/// Passes requests to prepare the disk to the task that waits.
#[derive(Clone)]
struct Preparer(mpsc::Sender<PrepareRequest>);

impl Preparer {
    async fn prepare(&self) -> Result<(), PrepareError> {
        let (request, response) = oneshot::channel();
        self.0.try_send(request).map_err(|_| PrepareError::Unavailable)?;
        response.await.unwrap_or(Err(PrepareError::Unavailable))
    }
}

/// Waits until the cluster is created, or turns out to exist. Serves the peers and administrators meanwhile.
pub(crate) async fn wait(
    settings: &Settings,
    transport: &Transport,
    seeds: &Seeds,
    page: &WaitingPage,
    routes: BootstrapRoutes,
) -> Result<WaitOutcome, FatalError> {
    let _audit_log = AuditLog::start_without_data(settings).map_err(during("cannot start the audit log"))?;
    let (sender, requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
    let (preparer, caller) = (Preparer(sender), CallClient::new(settings, transport.clone()));
    let coordinator = Coordinator::new(settings, caller.clone(), preparer.clone());
    let is_prepared = permit::exists(settings).map_err(during("cannot read the data directory"))?;
    let member = EmptyMember {
        settings,
        caller,
        is_prepared: Cell::new(is_prepared),
    };

    let report = |reason| page.report_awaiting_bootstrap(reason, routes(settings, coordinator.clone()));
    let outcome = tokio::select! {
        outcome = member.poll_until_decided(seeds, requests, report) => outcome,
        never = member.serve_calls(transport.accept_calls(), &preparer) => match never {},
    };
    match outcome {
        WaitOutcome::Create => coordinator.finish_requests().await,
        WaitOutcome::Rejoin => {
            permit::remove(&settings.data_dir).map_err(during("cannot write to the data directory"))?;
            page.report("waiting to join with an empty disk, because a peer has data".to_owned());
        }
    }
    Ok(outcome)
}

/// This node while it waits.
struct EmptyMember<'s> {
    settings: &'s Settings,
    caller: CallClient,
    is_prepared: Cell<bool>,
}

impl EmptyMember<'_> {
    async fn poll_until_decided(
        &self,
        seeds: &Seeds,
        mut requests: mpsc::Receiver<PrepareRequest>,
        report: impl Fn(String),
    ) -> WaitOutcome {
        let (begun, mut reported) = (Instant::now(), String::new());
        let mut pending: Vec<PrepareRequest> = Vec::new();
        loop {
            let survey = Survey::run(&self.caller, seeds, self.is_prepared.get()).await;
            // A request whose sender has given up must have no effect.
            for request in pending.drain(..).filter(|request| !request.is_closed()) {
                let _ = request.send(self.prepare(&survey));
            }
            match survey.step {
                EmptyDiskStep::Create => {
                    info!("bootstrapping: the disks of all initial members were prepared");
                    return WaitOutcome::Create;
                }
                EmptyDiskStep::Rejoin(peer) => {
                    info!(%peer, "data directory is empty, but a peer has data, so the cluster exists");
                    return WaitOutcome::Rejoin;
                }
                EmptyDiskStep::Wait | EmptyDiskStep::MayPrepare => {}
            }

            let reason = self.describe_wait(&survey);
            if reason != reported {
                warn!("{reason}");
                report(reason.clone());
                reported = reason;
            }

            let pause = if self.is_prepared.get() {
                PREPARED_RETRY_INTERVAL
            } else {
                RETRY_INTERVAL
            };
            if let Ok(Some(request)) = timeout(pause, requests.recv()).await {
                sleep(DISCOVERY_TIME.saturating_sub(begun.elapsed())).await;
                pending.push(request);
                pending.extend(std::iter::from_fn(|| requests.try_recv().ok()));
            }
        }
    }

    fn prepare(&self, survey: &Survey) -> Result<(), PrepareError> {
        match survey.step {
            EmptyDiskStep::Rejoin(peer) => Err(PrepareError::ClusterExists(peer)),
            _ if self.is_prepared.get() => Ok(()),
            EmptyDiskStep::MayPrepare => {
                permit::write(self.settings).map_err(PrepareError::Disk)?;
                self.is_prepared.set(true);
                Ok(())
            }
            EmptyDiskStep::Wait | EmptyDiskStep::Create => Err(PrepareError::Unconfirmed(survey.missing.clone())),
        }
    }

    fn describe_wait(&self, survey: &Survey) -> String {
        let awaited = if self.is_prepared.get() {
            "waiting for the other initial members to bootstrap. If `synod bootstrap` was interrupted, repeat it"
                .to_owned()
        } else {
            format!(
                "waiting to bootstrap or to join, because there is no data in {}. For a new cluster, run `synod \
                 bootstrap`. Otherwise check the volume and `data_dir`, or start the other members",
                self.settings.data_dir.display()
            )
        };
        if survey.missing.is_empty() {
            awaited
        } else {
            format!("{awaited}. Missing: {}", survey.missing)
        }
    }

    async fn serve_calls(&self, mut calls: mpsc::Receiver<IncomingCall>, preparer: &Preparer) -> Infallible {
        while let Some(call) = calls.recv().await {
            let is_initial = self.settings.genesis.member(call.from.identity.node).is_some();
            let response = match serde_json::from_slice(&call.request) {
                Ok(CallRequest::ReportDisk) => CallResponse::EmptyDisk(self.is_prepared.get()),
                Ok(CallRequest::PrepareDisk) if is_initial => {
                    // The peers' own surveys need responses meanwhile.
                    tokio::spawn(serve_prepare_call(call, preparer.clone()));
                    continue;
                }
                _ => CallResponse::Later(calls::WAITING_TO_BOOTSTRAP.to_owned()),
            };
            send_response(call, &response);
        }
        std::future::pending().await
    }
}

async fn serve_prepare_call(mut call: IncomingCall, preparer: Preparer) {
    let result = tokio::select! {
        result = preparer.prepare() => result,
        () = call.response.closed() => return,
    };

    let peer = Actor::new(format!("node:{}", call.from.identity.node), Some(call.address));
    let event = Event::new("cluster.bootstrap", &peer);
    let response = match result {
        Ok(()) => {
            event.record(Outcome::Succeeded);
            CallResponse::DiskPrepared
        }
        Err(error) if error.is_retryable() => CallResponse::Later(error.to_string()),
        Err(error) => {
            event.reason(&error).record(Outcome::Failed);
            CallResponse::Never(error.to_string())
        }
    };
    send_response(call, &response);
}

fn send_response(call: IncomingCall, response: &CallResponse) {
    let _ = (call.response).send(serde_json::to_vec(response).expect("a response always serializes"));
}
