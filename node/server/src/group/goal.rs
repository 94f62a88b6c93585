//! The leader's task that keeps a log's quorum system in line with its survival goal.
//!
//! [`GoalController`] decides; this task tells it which members vote, proposes its changes as ordinary
//! reconfigurations, and records the outcome in the log, from where every node reports it. The task uses no other log,
//! so it also works while `default` has no quorum.

use std::slice;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use engine::metrics::GoalMetrics;
use engine::requests::{RequestError, RequestHandle};
use paxos::RiskWaivers;
use quorum::goal::{AdaptTimings, ChangeReason, GoalChange, GoalController, Presence, SurvivalGoal};
use quorum::latency::RoundTrips;
use quorum::{Configuration, NodeId, Voters};
use settings::Settings;
use status::{NodeStatus, Role};
use storage::machine::{GoalCommand, GoalReport, Reader, SystemChange};
use storage::tables::RocksTables;
use tokio::sync::Semaphore;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tracing::{info, warn};

/// How many logs of one node may change their quorum system for a goal at the same time. A loss affects all keyspaces
/// at once, and each change fills a window of slots.
pub const MAX_CONCURRENT_GOAL_CHANGES: usize = 8;

/// How often the leader checks the goal.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a member must not vote to count as lost. A member that has gone silent is noticed one election timeout
/// later than one that has closed its connection.
const LOST_AFTER: Duration = Duration::from_secs(4);

/// After a move, how long a leader outside the new home region leaves the change to its successor there, which knows
/// the round trips from that region.
const TRANSFER_WAIT: Duration = Duration::from_secs(3);

/// The pause after a change has failed. With local reads, every attempt makes reads wait (D13).
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The reason why a change is not made now.
#[derive(Debug, thiserror::Error)]
enum GoalChangeError {
    #[error("the goal, the configuration or the leader has changed meanwhile")]
    Outdated,
    #[error("the members that vote now would have no quorum afterwards")]
    NoQuorum,
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The task that pursues the goal of one log.
pub(super) struct GoalTask {
    pub(super) settings: Arc<Settings>,
    pub(super) reader: Reader<RocksTables>,
    pub(super) requests: RequestHandle,
    pub(super) metrics: GoalMetrics,
    /// Limits the concurrent changes of all logs of this node.
    pub(super) change_permits: Arc<Semaphore>,
}

/// What the task remembers from one check to the next.
struct GoalMemory {
    controller: GoalController,
    /// Whether the controller has observed the members since this node last became a leader with a quorum.
    is_observing: bool,
    started: Instant,
    home: String,
    /// No change is proposed before this time.
    paused_until: Instant,
    /// This leader's last change, until the log has its report.
    unreported: Option<SystemChange>,
    last_error: String,
}

impl GoalTask {
    /// Runs until the task is cancelled.
    pub(super) async fn run(self) {
        let mut memory = GoalMemory {
            controller: new_controller(),
            is_observing: false,
            started: Instant::now(),
            home: self.requests.status().home.clone(),
            paused_until: Instant::now(),
            unreported: None,
            last_error: String::new(),
        };
        let mut rounds = interval(POLL_INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            let status = self.requests.status();
            if status.home != memory.home {
                memory.home.clone_from(&status.home);
                if status.member(status.node).is_some_and(|me| me.region != status.home) {
                    memory.paused_until = Instant::now() + TRANSFER_WAIT;
                }
            }
            // A leader without a quorum may be the one that is cut off, so it counts nobody as lost.
            if status.goal.is_some() && status.role == Role::Leader && status.healthy {
                self.check(&status, &mut memory).await;
            } else {
                memory.controller.step_down();
                memory.is_observing = false;
                if status.role != Role::Leader {
                    memory.paused_until = Instant::now();
                }
                // Most logs have no goal, so they should not wake up for one.
                if memory.paused_until <= Instant::now() {
                    let needs_check = |status: &NodeStatus| status.goal.is_some() || status.home != memory.home;
                    self.requests.wait_for_status(needs_check).await;
                }
            }
        }
    }

    /// Makes the change that the goal calls for, if there is one, and updates the report in the log.
    async fn check(&self, status: &NodeStatus, memory: &mut GoalMemory) {
        let (Some(stated), Some(present)) = (&status.goal, status.active_configurations().pop()) else {
            return;
        };
        let Some(record) = self.reader.goal() else { return };
        let known = &record.report;
        let goal = stated.with_home(&status.home, present.members());
        let presence = |node| presence_of(status, node, self.settings.timing.election_timeout);
        // The clock starts at `LOST_AFTER`, so that `inherit_losses` can look back that far.
        let (now, round_trips) = (LOST_AFTER + memory.started.elapsed(), status.round_trips());
        if !std::mem::replace(&mut memory.is_observing, true) && !known.lost.is_empty() {
            inherit_losses(&mut memory.controller, now, &goal, &present, &known.lost, &round_trips);
        }
        let step = memory.controller.step(now, &goal, &present, presence, &round_trips);
        let lost = memory.controller.lost();
        let problem = step.as_ref().err().map(ToString::to_string);
        let mut is_in_force = false;
        match step {
            _ if status.is_changing() => {}
            // The log gets the lost nodes before the change, because member changes and the next leader rely on them.
            Ok(Some(change)) if lost == known.lost && Instant::now() >= memory.paused_until => {
                self.make_change(status, &present, &change, memory).await;
            }
            Ok(None) if !stated.in_force && goal.is_met_by(&present) => {
                // The controller also proposes nothing while the better system needs members that do not vote.
                let mut voters = present.members().iter().filter(|member| member.role.votes());
                is_in_force = voters.all(|member| presence(member.node) == Presence::Voting)
                    || is_derived(&goal, &present, &lost, status);
            }
            _ => {}
        }
        let derived_for = is_in_force.then(|| (goal.survive, status.home.clone()));
        let report = GoalReport {
            derived_for: derived_for.or_else(|| known.derived_for.clone().filter(|_| stated.in_force)),
            lost,
            problem,
            last_change: memory.unreported.clone().or_else(|| known.last_change.clone()),
        };
        // A report that cannot be stored is repeated by the next check.
        if report == *known || self.store_report(status, known, &report).await.is_ok() {
            memory.unreported = None;
        }
    }

    async fn make_change(
        &self,
        status: &NodeStatus,
        present: &Configuration,
        change: &GoalChange,
        memory: &mut GoalMemory,
    ) {
        let (epoch, reason) = (change.configuration.epoch(), change.reason);
        let (from, to) = (present.spec().to_string(), change.configuration.spec().to_string());
        // Without a permit, the next check decides again, from what is true then.
        let Ok(Ok(_permit)) = timeout(POLL_INTERVAL, self.change_permits.acquire()).await else {
            return;
        };
        if let Err(error) = self.propose(status, &change.configuration).await {
            memory.paused_until = Instant::now() + RETRY_INTERVAL;
            if error.to_string() != memory.last_error {
                memory.last_error = error.to_string();
                warn!(%reason, to, %error, "quorum system change for the survival goal postponed");
            }
            return;
        }
        memory.last_error.clear();
        self.metrics.count_change(reason);
        let lost = status.names_of(&numbers(&change.lost));
        if reason == ChangeReason::NodesLost {
            warn!(%epoch, %reason, lost, from, to, "quorum system adapted to lost nodes");
        } else {
            info!(%epoch, %reason, lost, from, to, "quorum system derived from the survival goal");
        }
        memory.unreported = Some(SystemChange {
            epoch,
            reason: reason.to_string(),
            from,
            to,
            unix_seconds: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
        });
        // The permit is held while the leader fills the window.
        let is_done = |status: &NodeStatus| status.epoch >= epoch.0 || status.role != Role::Leader;
        let _ = timeout(
            self.settings.timing.request_timeout,
            self.requests.wait_for_status(is_done),
        )
        .await;
    }

    /// Proposes `next`, which was derived from `status`, after checking that it is still wanted and safe.
    async fn propose(&self, status: &NodeStatus, next: &Configuration) -> Result<(), GoalChangeError> {
        let timeout = self.settings.timing.request_timeout;
        // The configuration in `status` may be one that has ended the goal, in a slot that was not applied yet. If the
        // configuration changes after this barrier, the proposal has no effect (R2).
        self.requests.read_barrier(timeout).await?;
        let stated = status.goal.as_ref().map(|goal| (goal.survive, goal.adapt));
        if self.reader.goal().map(|goal| (goal.survive, goal.adapt)) != stated
            || self.settings.home(&self.reader.keyspaces().home) != status.home
        {
            return Err(GoalChangeError::Outdated);
        }
        // V7: a connection can look open for seconds after its peer has died, so the members must answer once more.
        let members = next.members().iter().map(|member| member.node);
        let is_voting =
            |node: &NodeId| presence_of(status, *node, self.settings.timing.election_timeout) == Presence::Voting;
        let asked: Vec<NodeId> = members.filter(is_voting).collect();
        let voting = self.requests.query_voters(&asked, timeout).await;
        let (voting, latest) = (voting.ok_or(GoalChangeError::Outdated)?, self.requests.status());
        let stays = |node: NodeId| voting.contains(&node) && !latest.is_in_maintenance(node.0);
        if Voters::new(slice::from_ref(next), stays).missing_quorum().is_some() {
            return Err(GoalChangeError::NoQuorum);
        }
        self.requests
            .reconfigure(next.clone(), RiskWaivers::NONE, timeout)
            .await?;
        Ok(())
    }

    /// Stores a report in the log, and logs how it differs from the `known` one.
    async fn store_report(
        &self,
        status: &NodeStatus,
        known: &GoalReport,
        report: &GoalReport,
    ) -> Result<(), RequestError> {
        let (command, timeout) = (
            GoalCommand::Report(report.clone()),
            self.settings.timing.request_timeout,
        );
        self.requests.propose(command.encode(), timeout).await?;
        let only_in = |these: &[NodeId], others: &[NodeId]| {
            // A lost node that was removed is not back.
            let is_member = |node: &NodeId| status.member(node.0).is_some();
            let nodes = these.iter().filter(|node| is_member(node) && !others.contains(node));
            Some(status.names_of(&nodes.map(|node| node.0).collect::<Vec<_>>())).filter(|names| !names.is_empty())
        };
        if let Some(nodes) = only_in(&report.lost, &known.lost) {
            warn!(nodes, "nodes count as lost for the survival goal");
        }
        if let Some(nodes) = only_in(&known.lost, &report.lost) {
            info!(nodes, "nodes no longer count as lost for the survival goal");
        }
        if let Some(problem) = report.problem.as_ref().filter(|_| report.problem != known.problem) {
            warn!(problem, "the survival goal cannot be met");
        }
        Ok(())
    }
}

fn new_controller() -> GoalController {
    GoalController::new(AdaptTimings {
        lost_after: LOST_AFTER,
        ..AdaptTimings::default()
    })
}

/// Tells a new leader's controller what its predecessor observed: that the `lost` nodes have been silent for long enough.
/// The controller would otherwise guess them from the weights, which fails if this node measures other round trips.
fn inherit_losses(
    controller: &mut GoalController,
    now: Duration,
    goal: &SurvivalGoal,
    present: &Configuration,
    lost: &[NodeId],
    round_trips: &RoundTrips,
) {
    let presence = |node: NodeId| {
        if lost.contains(&node) {
            Presence::Silent
        } else {
            Presence::Voting
        }
    };
    for at in [now.saturating_sub(LOST_AFTER), now] {
        // Only a step with the members' real presence may lead to a change.
        let _ = controller.step(at, goal, present, presence, round_trips);
    }
}

/// Returns whether a member votes, as the leader with this status sees it.
fn presence_of(status: &NodeStatus, node: NodeId, election_timeout: Duration) -> Presence {
    let silence = status.member(node.0).and_then(|member| member.silent_for);
    let is_silent = node.0 != status.node && silence.is_some_and(|silence| silence > election_timeout);
    if status.is_in_maintenance(node.0) {
        Presence::Maintenance
    } else if is_silent || !status.votes(node.0) {
        Presence::Silent
    } else {
        Presence::Voting
    }
}

/// Returns whether no quorum system serves the goal better than the one of `present`.
fn is_derived(goal: &SurvivalGoal, present: &Configuration, lost: &[NodeId], status: &NodeStatus) -> bool {
    let derived = goal.derive(present.members(), lost, Some(present.spec()), &status.round_trips());
    derived.is_ok_and(|system| system == *present.spec())
}

fn numbers(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|node| node.0).collect()
}

#[cfg(test)]
mod tests {
    use status::{Abstention, MemberStatus};

    use super::*;

    #[test]
    fn a_member_is_silent_before_its_connection_closes_unless_it_is_in_maintenance() {
        for (connected, silent_ms, abstention, on_leave, expected) in [
            (true, 900, None, false, Presence::Voting),
            (true, 1100, None, false, Presence::Silent),
            (false, 0, None, false, Presence::Silent),
            (true, 0, Some(Abstention::DiskFull), false, Presence::Silent),
            (false, 60_000, None, true, Presence::Maintenance),
            (true, 0, None, true, Presence::Maintenance),
        ] {
            let status = NodeStatus {
                node: 1,
                members: vec![MemberStatus {
                    node: 2,
                    connected,
                    on_leave,
                    silent_for: Some(Duration::from_millis(silent_ms)),
                    ..MemberStatus::default()
                }],
                abstaining: abstention.map(|reason| (2, reason)).into_iter().collect(),
                ..NodeStatus::default()
            };
            let presence = presence_of(&status, NodeId(2), Duration::from_secs(1));
            assert_eq!(presence, expected, "{:?}", status.members);
        }
    }
}
