//! # Bootstrap: an initial member with an empty disk waits until `synod bootstrap` creates the cluster
//!
//! ```text
//! POST /v1/bootstrap ─▶ any initial member ── calls::PrepareDisk ─▶ every other one
//!                       each asks all its peers (calls::ReportDisk), and then stores its permit
//! ```
//!
//! From then on the members need no administrator: each creates its store when [`control::join`] allows it (A15), and
//! they have agreed on the cluster's identity (A16). With `--bootstrap`, they need only that agreement.
//!
//! * [`agreement`]: chooses the identity
//! * [`coordinator`]: serves the administrator's request
//! * [`survey`]: asks the peers about their disks

mod agreement;
mod coordinator;
mod survey;

use std::convert::Infallible;
use std::io;
use std::time::{Duration, Instant};

use axum::Router;
use base::audit::{Actor, Event, Outcome};
use base::failure::{FatalError, during};
use base::random::random_u64;
use control::join::{ClusterIdentity, ClusterRestore, EmptyDiskStep};
use quorum::NodeId;
use settings::Settings;
use storage::DirectoryStatus;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use transport::{IncomingCall, Transport};

use crate::audit::AuditLog;
use crate::bootstrap_permit as permit;
use crate::calls::{self, CallClient, CallRequest, CallResponse, IdentityReply};
use crate::group::disk::directory_status;
use crate::seeds::Seeds;
use crate::waiting::WaitingPage;
use agreement::{Agreement, Attempt};
pub(crate) use coordinator::{BootstrapError, Coordinator};
use survey::Survey;

/// Pause between two rounds of calls.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The same once the disk is prepared.
const PREPARED_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// How long a node runs before it prepares its disk. Members that its settings do not name connect within this time.
const DISCOVERY_TIME: Duration = Duration::from_secs(3);

/// How long a node with `--bootstrap` waits for its peers before it reports that.
const REPORT_DELAY: Duration = Duration::from_secs(2);

/// Further requests to prepare the disk are declined.
const MAX_QUEUED_REQUESTS: usize = 8;

/// Builds the routes that pass an administrator's request to the coordinator.
pub(crate) type BootstrapRoutes = fn(&Settings, Coordinator) -> Router;

/// How the wait has ended.
pub(crate) enum WaitOutcome {
    /// The node creates its store as an initial member of the cluster with this identity.
    Create(Option<ClusterIdentity>),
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
    #[error(
        "this node has no data, but the cluster was created before. If it still exists, start its members and let them \
         reach this node, which then joins. If it is lost, restore it with --from BACKUP, or create an empty one with \
         --new"
    )]
    CreatedBefore,
    #[error(
        "the data directory has an interrupted restore. Restore the cluster with --from BACKUP, or stop the node and \
         delete the directory"
    )]
    InterruptedRestore,
    #[error(
        "a restore has begun: repeat `synod bootstrap --from`, or stop the nodes and delete their data directories"
    )]
    RestoreBegun,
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

/// What a node is asked to prepare its disk for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Preparation {
    pub(crate) is_dry_run: bool,
    /// If set, a disk is prepared only in the wait with this ticket (A18).
    pub(crate) ticket: Option<String>,
    pub(crate) restore: Option<ClusterRestore>,
}

/// The response has the ticket of this wait.
type PrepareRequest = (Preparation, oneshot::Sender<Result<String, PrepareError>>);

/// Passes requests to prepare the disk to the task that waits.
#[derive(Clone)]
struct Preparer(mpsc::Sender<PrepareRequest>);

impl Preparer {
    async fn prepare(&self, preparation: Preparation) -> Result<String, PrepareError> {
        let (request, response) = oneshot::channel();
        let sent = self.0.try_send((preparation, request));
        sent.map_err(|_| PrepareError::Unavailable)?;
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
    let (preparer, member) = (Preparer(sender), EmptyMember::load(settings, transport)?);
    let coordinator = Coordinator::new(settings, member.caller.clone(), preparer.clone());

    let report = |reason| page.report_awaiting_bootstrap(reason, routes(settings, coordinator.clone()));
    let outcome = tokio::select! {
        outcome = member.poll_until_decided(seeds, requests, report) => outcome,
        never = member.serve_calls(transport.accept_calls(), Some(&preparer)) => match never {},
    };
    let outcome = outcome.map_err(during("cannot write to the data directory"))?;
    match outcome {
        WaitOutcome::Create(_) => coordinator.finish_requests().await,
        WaitOutcome::Rejoin => page.report("waiting to join with an empty disk, because a peer has data".to_owned()),
    }
    Ok(outcome)
}

/// Like [`wait`], for a node with `--bootstrap`. It takes part in the creation unless `has_run` finds an earlier start.
pub(crate) async fn wait_unattended(
    settings: &Settings,
    transport: &Transport,
    page: &WaitingPage,
    has_run: impl Future<Output = bool>,
) -> Result<WaitOutcome, FatalError> {
    let member = EmptyMember::load(settings, transport)?;
    let decide = async {
        if has_run.await {
            return Ok(WaitOutcome::Rejoin);
        }
        let (begun, mut reported) = (Instant::now(), String::new());
        loop {
            match member.agreement.attempt().await? {
                Attempt::Decided(identity) => return io::Result::Ok(WaitOutcome::Create(identity)),
                Attempt::Undecided(missing) if missing != reported && begun.elapsed() >= REPORT_DELAY => {
                    let awaited = "waiting to bootstrap until a quorum of the initial members has started with \
                                   --bootstrap: start them, and let UDP reach their peer ports";
                    warn!(missing, "{awaited}");
                    page.report_unattended_bootstrap(format!("{awaited}. Missing: {missing}"));
                    reported = missing;
                }
                Attempt::Undecided(_) => {}
            }
        }
    };
    tokio::select! {
        outcome = decide => outcome.map_err(during("cannot write to the data directory")),
        never = member.serve_calls(transport.accept_calls(), None) => match never {},
    }
}

/// This node while it waits.
struct EmptyMember<'s> {
    settings: &'s Settings,
    caller: CallClient,
    agreement: Agreement<'s>,
    /// Tells this wait from all others, also of the same node.
    ticket: String,
    /// Whether the directory has a part of a store that no bootstrap has begun.
    has_interrupted_restore: bool,
}

impl<'s> EmptyMember<'s> {
    fn load(settings: &'s Settings, transport: &Transport) -> Result<EmptyMember<'s>, FatalError> {
        let caller = CallClient::new(settings, transport.clone());
        let agreement =
            Agreement::load(settings, caller.clone()).map_err(during("cannot read the bootstrap permit"))?;
        let is_half_made = directory_status(&settings.data_dir)? == DirectoryStatus::HalfMade;
        Ok(EmptyMember {
            settings,
            caller,
            ticket: format!("{:016x}", random_u64()),
            has_interrupted_restore: is_half_made && agreement.permit() == permit::Permit::default(),
            agreement,
        })
    }

    fn is_prepared(&self) -> bool {
        self.agreement.permit().is_prepared
    }

    async fn poll_until_decided(
        &self,
        seeds: &Seeds,
        mut requests: mpsc::Receiver<PrepareRequest>,
        report: impl Fn(String),
    ) -> io::Result<WaitOutcome> {
        let (begun, mut reported) = (Instant::now(), String::new());
        let mut pending: Vec<PrepareRequest> = Vec::new();
        loop {
            let survey = Survey::run(&self.caller, seeds, self.is_prepared()).await;
            // A request whose sender has given up must have no effect.
            for (preparation, response) in std::mem::take(&mut pending) {
                // B15: otherwise a quorum that does not know of the restore could create an empty cluster.
                let may_prepare = matches!(survey.step, EmptyDiskStep::MayPrepare) || self.is_prepared();
                if may_prepare && preparation.restore.is_none() && self.agreement.has_restore_begun().await {
                    let _ = response.send(Err(PrepareError::RestoreBegun));
                } else if !response.is_closed() {
                    let _ = response.send(self.prepare(&survey, &preparation).map(|()| self.ticket.clone()));
                }
            }
            match survey.step {
                EmptyDiskStep::Create => {
                    if let Attempt::Decided(identity) = self.agreement.attempt().await? {
                        info!("bootstrapping: the disks of all initial members were prepared");
                        return Ok(WaitOutcome::Create(identity));
                    }
                }
                EmptyDiskStep::Rejoin(peer) => {
                    info!(%peer, "data directory is empty, but a peer has data, so the cluster exists");
                    return Ok(WaitOutcome::Rejoin);
                }
                EmptyDiskStep::Wait | EmptyDiskStep::MayPrepare => {}
            }

            let reason = self.describe_wait(&survey);
            if reason != reported {
                warn!("{reason}");
                report(reason.clone());
                reported = reason;
            }

            let pause = if self.is_prepared() {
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

    fn prepare(&self, survey: &Survey, preparation: &Preparation) -> Result<(), PrepareError> {
        let mut permit = self.agreement.permit();
        let is_other_wait = preparation.ticket.as_ref().is_some_and(|ticket| *ticket != self.ticket);
        match survey.step {
            EmptyDiskStep::Rejoin(peer) => return Err(PrepareError::ClusterExists(peer)),
            _ if permit.is_prepared => {}
            _ if preparation.restore.is_none() && self.has_interrupted_restore => {
                return Err(PrepareError::InterruptedRestore);
            }
            _ if is_other_wait => return Err(PrepareError::CreatedBefore),
            EmptyDiskStep::MayPrepare => {}
            EmptyDiskStep::Wait | EmptyDiskStep::Create => {
                return Err(PrepareError::Unconfirmed(survey.missing.clone()));
            }
        }
        if preparation.is_dry_run {
            return Ok(());
        }

        (permit.is_prepared, permit.vote.restore) = (true, preparation.restore);
        self.agreement.store(permit).map_err(PrepareError::Disk)
    }

    fn describe_wait(&self, survey: &Survey) -> String {
        let awaited = if self.is_prepared() {
            "waiting for the other initial members to bootstrap. If `synod bootstrap` was interrupted, repeat it"
                .to_owned()
        } else if self.has_interrupted_restore {
            format!("waiting to bootstrap or to join: {}", PrepareError::InterruptedRestore)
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

    /// Serves the peers. A node with `--bootstrap` has no `preparer`.
    async fn serve_calls(&self, mut calls: mpsc::Receiver<IncomingCall>, preparer: Option<&Preparer>) -> Infallible {
        while let Some(call) = calls.recv().await {
            let is_initial = self.settings.genesis.member(call.from.identity.node).is_some();
            let votes = is_initial && (preparer.is_none() || self.is_prepared());
            let response = match (serde_json::from_slice(&call.request), preparer) {
                // An empty disk has no record of any node.
                (Ok(CallRequest::HasRun), None) => CallResponse::HasRun(false),
                (Ok(CallRequest::ReportDisk), Some(_)) => CallResponse::EmptyDisk(self.is_prepared()),
                (Ok(CallRequest::PrepareDisk(restore)), Some(preparer)) if is_initial => {
                    // The peers' own surveys need responses meanwhile.
                    tokio::spawn(serve_prepare_call(call, preparer.clone(), restore));
                    continue;
                }
                (Ok(CallRequest::Agree(request)), _) if votes => match self.agreement.on_request(request) {
                    Ok(vote) => CallResponse::Identity(IdentityReply::Vote(vote)),
                    Err(error) => CallResponse::Later(PrepareError::Disk(error).to_string()),
                },
                _ => CallResponse::Later(calls::WAITING_TO_BOOTSTRAP.to_owned()),
            };
            send_response(call, &response);
        }
        std::future::pending().await
    }
}

async fn serve_prepare_call(mut call: IncomingCall, preparer: Preparer, restore: Option<ClusterRestore>) {
    let preparation = Preparation {
        restore,
        ..Preparation::default()
    };
    let result = tokio::select! {
        result = preparer.prepare(preparation) => result,
        () = call.response.closed() => return,
    };

    let peer = Actor::new(format!("node:{}", call.from.identity.node), Some(call.address));
    let event = Event::new("cluster.bootstrap", &peer);
    let response = match result {
        Ok(_) => {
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
