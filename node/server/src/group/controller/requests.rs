//! Performs the controller's actions, and logs those that have changed something.

use std::sync::Arc;
use std::time::Duration;

use base::audit::{self, Event};
use bytes::Bytes;
use control::controller::{Action, Outcome, Purpose, Reconfiguration};
use engine::metrics::GoalMetrics;
use engine::requests::{RequestError, RequestHandle};
use paxos::{ChangeRejection, RejectionReason};
use quorum::NodeId;
use quorum::goal::ChangeReason;
use settings::keyspace::DEFAULT;
use status::{NodeStatus, Role};
use storage::machine::{GoalCommand, GoalReport, KvError};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tracing::{info, warn};

use crate::group::log::OpenLog;

/// How many logs of one node may change their quorum system for a goal at the same time. A loss affects all keyspaces
/// at once, and each change fills a window of slots.
pub const MAX_CONCURRENT_GOAL_CHANGES: usize = 8;

/// M6: this is below the time after which a node counts as lost, so a barrier does not hold up an adaptation for long.
const CATALOGUE_BARRIER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
enum ActionError {
    #[error("the vote check got no response")]
    NoResponse,
    #[error("this node has not caught up in time")]
    CatalogueTimeout,
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Rejected(#[from] KvError),
}

pub(super) struct ActionExecutor {
    pub(super) requests: RequestHandle,
    default: RequestHandle,
    keyspace: String,
    metrics: GoalMetrics,
    goal_changes: Arc<Semaphore>,
    timeout: Duration,
}

impl ActionExecutor {
    pub(super) fn new(log: &OpenLog) -> ActionExecutor {
        let (requests, default) = (&log.handles.requests, log.node.default.as_ref());
        ActionExecutor {
            requests: requests.clone(),
            default: default.map_or(requests, |default| &default.requests).clone(),
            keyspace: log.settings.keyspace_name().unwrap_or(DEFAULT).to_owned(),
            metrics: log.metrics.goal.clone(),
            goal_changes: log.node.goal_changes.clone(),
            timeout: log.settings.timing.request_timeout,
        }
    }

    /// Performs an action. A change for the goal gets `permit` in its first action, and passes it on to the others.
    pub(super) async fn perform<'a>(
        &'a self,
        action: Action,
        mut permit: Option<SemaphorePermit<'a>>,
    ) -> (Outcome, Option<SemaphorePermit<'a>>) {
        if action == Action::ReadBarrier && permit.is_none() {
            permit = self.goal_changes.acquire().await.ok();
        }
        let outcome = self.request(action).await.unwrap_or_else(|error| match error {
            ActionError::Request(RequestError::Refused(RejectionReason::Change(ChangeRejection::Behind {
                ..
            }))) => Outcome::NotReady,
            error => Outcome::Failed(error.to_string()),
        });
        (outcome, permit)
    }

    pub(super) async fn propose_to_default(&self, command: Bytes) -> Result<(), String> {
        let result = self.propose(&self.default, command).await;
        result.map_err(|error| error.to_string())
    }

    async fn request(&self, action: Action) -> Result<Outcome, ActionError> {
        match action {
            Action::PollVoters(members) => {
                let voting = self.requests.query_voters(&members, self.timeout).await;
                return voting.map(Outcome::Voters).ok_or(ActionError::NoResponse);
            }
            Action::ReadBarrier => _ = self.requests.read_barrier(self.timeout).await?,
            Action::CatalogueBarrier => {
                let barrier = timeout(CATALOGUE_BARRIER_TIMEOUT, self.catch_up_in_default());
                barrier.await.map_err(|_| ActionError::CatalogueTimeout)??;
            }
            Action::Propose(command) => self.propose(&self.requests, command).await?,
            Action::Report(report) => self.store_report(report).await?,
            Action::Reconfigure(change) => self.reconfigure(*change).await?,
        }
        Ok(Outcome::Done)
    }

    /// The view takes the cluster's members from the status of `default`, which is published after its state.
    async fn catch_up_in_default(&self) -> Result<(), RequestError> {
        let slot = self.default.read_barrier(self.timeout).await?;
        self.default.wait_for_status(|status| status.chosen >= slot.0).await;
        Ok(())
    }

    async fn propose(&self, log: &RequestHandle, command: Bytes) -> Result<(), ActionError> {
        Ok(log.propose(command, self.timeout).await?.result.map(drop)?)
    }

    async fn reconfigure(&self, change: Reconfiguration) -> Result<(), ActionError> {
        let Reconfiguration { next, waivers, purpose } = change;
        let (epoch, members, to) = (next.epoch(), next.members().len(), next.spec().to_string());
        let status = self.requests.status();
        let names: Vec<&str> = next.members().iter().map(|member| member.name.as_str()).collect();
        let event = Event::automatic("configuration.change", describe_purpose(&purpose, &status))
            .keyspace(&self.keyspace)
            .detail("epoch", epoch)
            .detail("system", &to)
            .detail("members", names.join(", "));
        let (event, result) = event
            .during(self.requests.reconfigure_unlocked(next, waivers, self.timeout))
            .await;
        match &result {
            Ok(_) => event.record(audit::Outcome::Succeeded),
            Err(error) if error.is_outcome_unknown() => event.record(audit::Outcome::Unknown),
            // A rejected attempt has changed nothing, and is repeated.
            Err(_) => {}
        }
        result?;
        match purpose {
            Purpose::Members { cluster, placement } => {
                info!(%epoch, members, %cluster, placement, "keyspace members changed to match the cluster");
            }
            Purpose::Goal { reason, lost } => {
                self.metrics.count_change(reason);
                let from = status.newest().map(|newest| newest.configuration.system.to_string());
                let lost = status.names_of(&lost);
                if reason == ChangeReason::NodesLost {
                    warn!(%epoch, %reason, lost, from, to, "quorum system adapted to lost nodes");
                } else {
                    info!(%epoch, %reason, lost, from, to, "quorum system derived from the survival goal");
                }
                // The permit is held while the leader fills the window.
                let is_done = |status: &NodeStatus| status.epoch >= epoch.0 || status.role != Role::Leader;
                let _ = timeout(self.timeout, self.requests.wait_for_status(is_done)).await;
            }
        }
        Ok(())
    }

    /// Stores a report in the log, and logs how it differs from the previous one.
    async fn store_report(&self, report: GoalReport) -> Result<(), ActionError> {
        let (status, lost, problem) = (self.requests.status(), report.lost.clone(), report.problem.clone());
        self.propose(&self.requests, GoalCommand::Report(report).encode())
            .await?;
        let previous = status.goal.as_ref();
        let previously_lost = previous.map_or(&[][..], |goal| &goal.lost);
        let only_in = |these: &[NodeId], others: &[NodeId]| {
            let mut nodes = these.to_vec();
            // A lost node that was removed is not back.
            nodes.retain(|node| status.member(*node).is_some() && !others.contains(node));
            (!nodes.is_empty()).then(|| status.names_of(&nodes))
        };
        if let Some(nodes) = only_in(&lost, previously_lost) {
            warn!(nodes, "nodes count as lost for the survival goal");
        }
        if let Some(nodes) = only_in(previously_lost, &lost) {
            info!(nodes, "nodes no longer count as lost for the survival goal");
        }
        if problem.is_some() && previous.is_none_or(|goal| goal.problem != problem) {
            warn!(problem, "the survival goal cannot be met");
        }
        Ok(())
    }
}

fn describe_purpose(purpose: &Purpose, status: &NodeStatus) -> String {
    match purpose {
        Purpose::Members { .. } => "the members follow the cluster and the placement".to_owned(),
        Purpose::Goal { reason, lost } => match reason {
            ChangeReason::Goal => "the quorum system follows the survival goal".to_owned(),
            ChangeReason::NodesLost => format!("nodes are lost: {}", status.names_of(lost)),
            ChangeReason::NodesBack => "lost nodes are back".to_owned(),
        },
    }
}
