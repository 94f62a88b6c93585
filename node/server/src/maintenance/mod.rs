//! # Maintenance permits: a node gets permission before it stops
//!
//! ```text
//! POST /v1/maintenance ─▶ read the permits ─▶ poll each log's voters ─▶ decide ─▶ propose in default
//!                               ▲                                                        │
//!                               └─────────── the permits changed meanwhile (V4) ◀────────┘
//! ```
//!
//! Any node can handle a request for any node. [`control::permits`] makes the decisions, and this module executes them.
//!
//! * `expiry`: ends permits, and publishes them to the logs

mod expiry;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::audit::{Event, Outcome};
use base::clock::Clock;
use control::assessment::Refusal;
use control::links::find_unusable;
use control::permits::{
    EndReason, NodeObservations, PermitDecision, PermitRequest, PermitTimers, may_need, stopped_logs,
};
use control::view::{ClusterView, DEFAULT_KEYSPACE};
use engine::metrics::MaintenanceMetrics;
use engine::requests::RequestError;
use parking_lot::Mutex;
use paxos::{Slot, Time};
use quorum::NodeId;
use status::capacity::commits_on_reserve;
use status::{MemberStatus, NodeStatus};
use storage::machine::reply::Reply;
use storage::machine::{Command, MaintenancePermits, PermitChange, PermitKind};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::admin::change_lock;
use crate::cluster_logs::{ClusterLogs, LEADER_TIMEOUT, ViewError};
use crate::directory::UnservedReason;
use crate::links::to_reports;

/// How often a request is retried when other requests change the list of permits concurrently.
const MAX_ATTEMPTS: usize = 5;

/// The maximum duration of a permit in seconds, so that a forgotten permit cannot block upgrades forever.
pub(crate) const MAX_PERMIT_SECONDS: u64 = 24 * 3600;

/// How long a listing waits for a quorum before it uses this node's own copy of the permits.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// Grants and ends the cluster's maintenance permits on this node.
pub(crate) struct MaintenanceManager {
    logs: ClusterLogs,
    /// The log position at which this process started (V5). It is the slot of the process's first linearizable read, or
    /// the end of the chosen prefix when the process began to fetch a snapshot.
    start_slot: OnceLock<Slot>,
    clock: Clock,
    timers: Mutex<PermitTimers>,
    /// The nodes whose requests this node keeps rejecting, with the times of the first and the last rejection.
    rejections: Mutex<BTreeMap<NodeId, (Time, Time)>>,
    /// Publishes the nodes in maintenance to every log of this node (V6).
    in_maintenance: watch::Sender<BTreeSet<NodeId>>,
    metrics: MaintenanceMetrics,
}

/// The reason why a maintenance request is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PermitError {
    #[error(
        "a maintenance permit lasts from 1 to {MAX_PERMIT_SECONDS} seconds, not {0}. Repeat the request to renew it"
    )]
    InvalidDuration(u64),
    #[error("{node} is not a member; the members are {}", .members.join(", "))]
    UnknownNode { node: String, members: Vec<String> },
    #[error("{0}")]
    Refused(Refusal),
    #[error("{0}; its earlier maintenance permit is withdrawn")]
    Withdrawn(Refusal),
    #[error("this node is starting and does not know the members yet")]
    Starting,
    #[error(transparent)]
    CatchingUp(#[from] ViewError),
    #[error("the keyspace default, which stores the maintenance permits, is unavailable ({0})")]
    DefaultUnavailable(#[from] RequestError),
    #[error("other permits or changes are being requested at the same time")]
    Contended,
    #[error("{0}")]
    Lock(RequestError),
    #[error("the leaders have not answered in time")]
    Timeout,
    #[error("the permit was ended right after it was granted")]
    Ended,
    #[error("{0}; the permits may have changed")]
    UnknownOutcome(Box<PermitError>),
}

impl PermitError {
    /// Marks an error after which a change of the permits may have committed, or may still commit.
    pub(crate) fn with_unknown_outcome(self) -> PermitError {
        PermitError::UnknownOutcome(Box::new(self))
    }

    /// Returns the error for a change of the permits whose proposal has failed.
    pub(crate) fn proposal_failed(failure: RequestError) -> PermitError {
        match PermitError::from(failure) {
            error if failure.is_outcome_unknown() => error.with_unknown_outcome(),
            error => error,
        }
    }
}

impl MaintenanceManager {
    pub(crate) fn new(
        logs: ClusterLogs,
        in_maintenance: watch::Sender<BTreeSet<NodeId>>,
        metrics: MaintenanceMetrics,
    ) -> MaintenanceManager {
        MaintenanceManager {
            logs,
            start_slot: OnceLock::new(),
            clock: Clock::start(),
            timers: Mutex::default(),
            rejections: Mutex::default(),
            in_maintenance,
            metrics,
        }
    }

    /// Grants or renews a permit, and returns the keyspaces that stop with the node (V8).
    pub(crate) async fn grant(&self, request: PermitRequest) -> Result<Vec<String>, PermitError> {
        let PermitRequest { node, seconds, kind } = request;
        let granted = self.execute(request).await;
        self.record_outcome(node, granted.is_ok());
        let stops = match granted? {
            Some(view) => stopped_logs(&view, node, &self.observe(node)),
            None => self
                .preview_stop(node)
                .await
                .map_err(PermitError::with_unknown_outcome)?,
        };
        if !stops.is_empty() {
            warn!(%node, seconds, ?kind, keyspaces = stops.join(", "), "keyspaces have no quorum while the node in maintenance is stopped");
        }
        Ok(stops)
    }

    /// Returns the keyspaces that would stop with the node. This needs no quorum.
    pub(crate) async fn preview_stop(&self, node: NodeId) -> Result<Vec<String>, PermitError> {
        let links = find_unusable(&to_reports(&self.logs.caller.links()));
        let view = self.logs.view_of(|row| may_need(row, node, &links)).await?;
        Ok(stopped_logs(&view, node, &self.observe(node)))
    }

    /// Ends a node's permit, if it has one.
    pub(crate) async fn cancel(&self, node: NodeId) -> Result<(), PermitError> {
        match self.read_permits().await?.end(node) {
            Some(change) => self.end(change, EndReason::Cancelled).await,
            None => Ok(()),
        }
    }

    /// Returns the permits. Without a quorum, they may be stale.
    pub(crate) async fn list(&self) -> Result<Arc<MaintenancePermits>, PermitError> {
        let _ = timeout(LIST_TIMEOUT, self.read_permits()).await;
        self.cached_permits()
    }

    /// Returns this node's copy of the permits, which may be stale.
    pub(crate) fn cached_permits(&self) -> Result<Arc<MaintenancePermits>, PermitError> {
        Ok(self.logs.state.permits().ok_or(ViewError)?)
    }

    /// Returns the members of the cluster.
    pub(crate) fn members(&self) -> Vec<MemberStatus> {
        self.logs.default.status().members.clone()
    }

    /// Returns the number of this node.
    pub(crate) fn me(&self) -> NodeId {
        self.logs.me
    }

    /// Executes decisions until the permit is granted or refused. Returns the view on which the grant rests, if any.
    async fn execute(&self, request: PermitRequest) -> Result<Option<ClusterView>, PermitError> {
        let PermitRequest { node, seconds, kind } = request;
        let mut lock = None;
        // An attempt decides once without the lock, and once with it.
        for _ in 0..2 * MAX_ATTEMPTS {
            let (decision, view) = self.poll_and_decide(request).await?;
            match decision {
                PermitDecision::EndUsed(change) => self.end(change, EndReason::Superseded).await?,
                PermitDecision::Refuse { refusal, withdrawal } => {
                    let Some(change) = withdrawal else {
                        return Err(PermitError::Refused(refusal));
                    };
                    self.end(change, EndReason::Withdrawn).await?;
                    return Err(PermitError::Withdrawn(refusal));
                }
                // M1: a concurrent change could make a log need the node, so a new permit is decided again under the
                // lock. Requests that are refused never take it, because their retries would keep repairs waiting.
                PermitDecision::Grant(_)
                    if lock.is_none()
                        && view
                            .as_ref()
                            .is_some_and(|view| !view.permits.nodes.contains_key(&node)) =>
                {
                    let acquired = change_lock::acquire(&self.logs, DEFAULT_KEYSPACE).await;
                    lock = Some(acquired.map_err(|error| match error {
                        RequestError::PeerUnchecked(_) => PermitError::Lock(error),
                        _ => PermitError::Contended,
                    })?);
                }
                PermitDecision::Grant(change) => {
                    let is_granted = match lock.take() {
                        Some(lock) => match lock.confirm().await {
                            Ok(lock) => lock.hold_during(self.propose(change)).await?,
                            Err(RequestError::ChangeLockLost) => false,
                            Err(error) => return Err(PermitError::proposal_failed(error)),
                        },
                        None => self.propose(change).await?,
                    };
                    if !is_granted {
                        continue;
                    }
                    match kind {
                        PermitKind::Forced => warn!(%node, seconds, "maintenance permit forced without a quorum check"),
                        _ => info!(%node, seconds, ?kind, "maintenance permit granted"),
                    }
                    return Ok(view);
                }
            }
        }
        Err(PermitError::Contended)
    }

    /// Polls no more logs than the decision needs. Waiting nodes retry often, and most refusals come from `default`.
    async fn poll_and_decide(
        &self,
        request: PermitRequest,
    ) -> Result<(PermitDecision, Option<ClusterView>), PermitError> {
        let permits = self.read_permits().await?;
        if let Some(decision) = request.decide_without_poll(&permits, &self.observe(request.node)) {
            return Ok((decision, None));
        }
        let mut view = self.logs.view_of(|_| false).await?;
        if let decision @ PermitDecision::Refuse { .. } = request.decide(&view, &self.observe(request.node)) {
            return Ok((decision, None));
        }
        let (node, links) = (request.node, &view.failed_links);
        view.keyspaces = self.logs.poll_keyspaces(|row| may_need(row, node, links)).await?;
        Ok((request.decide(&view, &self.observe(request.node)), Some(view)))
    }

    fn observe(&self, node: NodeId) -> NodeObservations {
        let is_me = node == self.logs.me;
        let mut observations = NodeObservations {
            start_slot: self.start_slot.get().copied().filter(|_| is_me),
            ..NodeObservations::default()
        };
        observe_log(&mut observations, node, DEFAULT_KEYSPACE, &self.logs.default.status());
        for (name, entry) in self.logs.directory.all() {
            match entry {
                Ok(open) => observe_log(&mut observations, node, &name, &open.requests.status()),
                Err(UnservedReason::Failed(_)) if is_me => _ = observations.failed_in.insert(name),
                Err(_) => {}
            }
        }
        observations
    }

    async fn end(&self, change: PermitChange, reason: EndReason) -> Result<(), PermitError> {
        if let PermitChange::End { node, .. } = change
            && self.propose(change).await?
        {
            info!(%node, reason = reason.to_string(), "maintenance permit ended");
            // The admin port records a cancellation with its caller.
            if !matches!(reason, EndReason::Cancelled) {
                Event::automatic("maintenance.end", reason)
                    .target(node)
                    .record(Outcome::Succeeded);
            }
        }
        Ok(())
    }

    /// Proposes a change to the permits, and returns whether it took effect.
    async fn propose(&self, change: PermitChange) -> Result<bool, PermitError> {
        let command = Command::Leave(change).encode();
        let applied = self.logs.default.propose(command, LEADER_TIMEOUT).await;
        let applied = applied.map_err(PermitError::proposal_failed)?;
        // Publish at once: a node that got its permit transfers leadership next, and must know which other nodes are in
        // maintenance.
        self.publish();
        Ok(applied.result == Ok(Reply::Permit { changed: true }))
    }

    /// Reads the permits linearizably, so that they include every acknowledged change.
    async fn read_permits(&self) -> Result<Arc<MaintenancePermits>, PermitError> {
        let slot = self.logs.default.read_barrier(LEADER_TIMEOUT).await?;
        self.start_slot.get_or_init(|| slot);
        self.publish();
        self.cached_permits()
    }
}

/// Adds what this node's status in one log says about `node`.
fn observe_log(observations: &mut NodeObservations, node: NodeId, log: &str, status: &NodeStatus) {
    if status.votes(node) {
        observations.voting_in.insert(log.to_owned());
    } else if commits_on_reserve(status) {
        let members = status.members.iter().map(|member| member.node);
        let full = members.filter(|node| status.can_use_reserve(*node));
        observations.on_reserve.insert(log.to_owned(), full.collect());
    }
}
