//! Executes the decisions of each leader's [`LogController`], and checks the configurations that it proposes.

use std::collections::BTreeSet;
use std::slice;

use control::controller::members::records_for_leader;
use control::controller::{
    Action, Blocker, CatalogueView, LeaderView, LogController, MemberSource, Outcome, Purpose, Reconfiguration,
};
use control::leadership::is_removed;
use paxos::{ChangeRejection, RejectionReason};
use quorum::goal::ChangeReason;
use quorum::{Clause, Configuration, Count, Member, NodeId, Phase, Proposal, SystemSpec, Voters};
use storage::machine::GoalCommand;

use super::machines::Power;
use super::risks::check_shrinking;
use super::{DEFAULT_LOG, MultiLogCluster, catalogue_row, keyspace_name};
use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure, goals};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::{LogRequest, LogResponse, RequestHandle};
use crate::world::cluster::logs::ProcessView;

/// The controller of one log in one process, with its outstanding requests.
pub(super) struct LogExecutor {
    boot: u64,
    controller: LogController,
    log_request: Option<RequestHandle>,
    catalogue_request: Option<RequestHandle>,
    catalogue_barrier: Option<RequestHandle>,
    /// The result of the last vote check.
    polled: BTreeSet<NodeId>,
    /// The permits that the core knows.
    in_maintenance: BTreeSet<NodeId>,
}

impl MultiLogCluster {
    pub(super) fn run_log_controller(&mut self, log: usize, host: NodeIndex) -> CheckResult {
        let Some(own) = self.logs[log].view(host) else {
            return Ok(());
        };
        let known = self.machines[host.index()].executors[log].take();
        let mut executor = known.filter(|known| known.boot == own.boot).unwrap_or_else(|| {
            Box::new(LogExecutor {
                boot: own.boot,
                controller: LogController::new(self.control.controller_timings),
                log_request: None,
                catalogue_request: None,
                catalogue_barrier: None,
                polled: BTreeSet::new(),
                in_maintenance: BTreeSet::new(),
            })
        });
        if let Some(response) = self.take_response(log, &mut executor.log_request) {
            executor.polled = response.voters().unwrap_or(executor.polled);
            executor.controller.on_outcome(to_outcome(&response));
        }
        if let Some(response) = self.take_response(DEFAULT_LOG, &mut executor.catalogue_request) {
            let result = response.is_success().then_some(());
            (executor.controller).on_catalogue_outcome(result.ok_or_else(|| format!("{response:?}")));
        }
        let default = executor
            .catalogue_barrier
            .and_then(|_| self.logs[DEFAULT_LOG].view(host));
        let barrier = self.take_response(DEFAULT_LOG, &mut executor.catalogue_barrier);
        if let Some(response) = &barrier {
            default.iter().for_each(|default| self.publish_cluster(host, default));
            let response = default.map_or(&LogResponse::Disconnected, |_| response);
            executor.controller.on_outcome(to_outcome(response));
        }
        let published = &self.machines[host.index()].process.published;
        let leader = own
            .status
            .leader
            .filter(|_| own.status.healthy)
            .map(|ballot| ballot.leader);
        if let Some(row) = published.keyspaces.catalogue.get(keyspace_name(log))
            && records_for_leader(host.node(), leader, published.cluster.as_ref())
        {
            if let Some(command) = executor.controller.step_follower(own.now, own.newest(), row) {
                executor.catalogue_request = Some(self.submit(DEFAULT_LOG, host, LogRequest::Propose(command))?);
            }
        } else if !own.leads {
            executor.controller.step_down();
        } else if barrier.is_some()
            || (self.random.below(self.control.step_interval) == 0 && self.offline_removal.is_none())
        {
            self.step_log_controller(log, host, &own, &mut executor)?;
        }
        self.update_condition(log, host, &mut executor)?;
        self.machines[host.index()].executors[log] = Some(executor);
        Ok(())
    }

    /// Passes on to a log what its node knows about drains, permits and its own removal (E13, V6).
    fn update_condition(&mut self, log: usize, host: NodeIndex, executor: &mut LogExecutor) -> CheckResult {
        let (machine, disk) = (&self.machines[host.index()], self.logs[DEFAULT_LOG].id(host));
        let published = &machine.process.published;
        if let Some((condition, cluster)) = self.logs[log].condition(host).zip(published.cluster.as_ref()) {
            condition.has_permit = published.in_maintenance.contains(&host.node());
            condition.is_draining = matches!(machine.power, Power::DrainingUntil(_));
            condition.is_removed = log != DEFAULT_LOG && is_removed(disk, cluster.members(), published.may_stop);
        }
        if let Some(cluster) = published.cluster.as_ref().filter(|_| log != DEFAULT_LOG) {
            self.logs[log].set_known_cluster(host, cluster);
        }
        if executor.in_maintenance == published.in_maintenance {
            return Ok(());
        }
        executor.in_maintenance.clone_from(&published.in_maintenance);
        let nodes = executor.in_maintenance.iter().copied().collect();
        self.in_log(log, |cluster| cluster.announce_permits(host, nodes))
    }

    /// Returns the blocker that the leader of a log publishes.
    pub(super) fn blocker(&self, log: usize) -> Option<&Blocker> {
        let (host, own) = self.leader(log)?;
        let executor = self.machines[host.index()].executors[log].as_ref()?;
        executor.controller.blocker().filter(|_| executor.boot == own.boot)
    }

    /// Returns the configurations whose vote checks the controllers of a log have begun, and which are not chosen yet.
    pub(super) fn checked_changes(&self, log: usize) -> impl Iterator<Item = &Configuration> {
        let executors = self
            .machines
            .iter()
            .filter_map(move |machine| machine.executors[log].as_ref());
        executors.filter_map(|executor| executor.controller.checked_change())
    }

    fn step_log_controller(
        &mut self,
        log: usize,
        host: NodeIndex,
        own: &ProcessView,
        executor: &mut LogExecutor,
    ) -> CheckResult {
        let published = self.machines[host.index()].process.published.clone();
        let row = catalogue_row(log, &published.keyspaces);
        let members = match (&row, &published.cluster) {
            _ if log == DEFAULT_LOG => MemberSource::Administrator,
            (Some(row), Some(cluster)) => MemberSource::Catalogue(CatalogueView {
                row,
                adopted: own.placement.as_deref(),
                is_sealed: own.keyspaces.sealed,
                cluster,
                excluded_disks: [].into(),
                cluster_voting: self.logs[DEFAULT_LOG].reported_voters(host),
                disk: self.logs[DEFAULT_LOG].id(host),
                may_stop: published.may_stop,
            }),
            _ => MemberSource::Unknown,
        };
        let mut voting = self.logs[log].reported_voters(host);
        voting.retain(|node| *node == host.node() || own.has_heard(*node, self.plan.tuning.election_timeout));
        let mut view = LeaderView {
            node: host.node(),
            present: own.newest(),
            is_changing: own.is_changing(),
            voting,
            in_maintenance: published.in_maintenance.clone(),
            failed_links: self.failed_links(),
            goal: own.goal.as_deref(),
            home: &own.keyspaces.home,
            round_trips: self.round_trips(host, own.newest()),
            unix_seconds: 0,
            members,
        };
        if self.plan.has_mutant(Mutant::GoalCountsMaintenance) {
            view.in_maintenance.clear();
        }
        let mut actions = executor.controller.step(own.now, &view);
        if actions.log == Some(Action::CatalogueBarrier) && self.plan.omits_hiding_rules {
            executor.controller.on_outcome(Outcome::Done);
            actions.log = executor.controller.step(own.now, &view).log;
        }
        view.in_maintenance.clone_from(&published.in_maintenance);
        if let Some(action) = actions.log {
            let (target, handle) = match action {
                Action::CatalogueBarrier => (DEFAULT_LOG, &mut executor.catalogue_barrier),
                _ => (log, &mut executor.log_request),
            };
            let request = self.prepare_request(log, &view, action, &executor.polled)?;
            *handle = Some(self.submit(target, host, request)?);
        }
        if let Some(command) = actions.catalogue {
            executor.catalogue_request = Some(self.submit(DEFAULT_LOG, host, LogRequest::Propose(command))?);
        }
        Ok(())
    }

    fn prepare_request(
        &mut self,
        log: usize,
        view: &LeaderView,
        action: Action,
        polled: &BTreeSet<NodeId>,
    ) -> Result<LogRequest, Violation> {
        Ok(match action {
            Action::ReadBarrier | Action::CatalogueBarrier => LogRequest::ReadBarrier,
            Action::PollVoters(_) => LogRequest::PollVoters,
            Action::Propose(command) => LogRequest::Propose(command),
            Action::Report(report) => LogRequest::Propose(GoalCommand::Report(report).encode()),
            Action::Reconfigure(mut change) => {
                if let (Some(Mutant::GoalForLivingOnly), Purpose::Goal { lost, .. }) =
                    (self.plan.mutant, &change.purpose)
                    && !lost.is_empty()
                {
                    change.next = majority_of_the_living(&change.next, lost);
                }
                let verdict = self.check_automatic_change(log, view, &change);
                self.logs[log].filter(verdict)?;
                self.record_reliance(log, polled);
                LogRequest::Reconfigure(change.next, change.waivers)
            }
        })
    }

    /// S4, V6, M16, G1, G2: checks a change that a leader makes by itself.
    fn check_automatic_change(&mut self, log: usize, view: &LeaderView, change: &Reconfiguration) -> CheckResult {
        let (present, next) = (view.present, &change.next);
        self.announce_goal(log, view.goal.map(|goal| goal.survive));
        let point = match &change.purpose {
            Purpose::Members { cluster, .. } => {
                self.records[log].followed.on_requested(next, *cluster);
                let staying = Voters::new(slice::from_ref(next), |node| !view.in_maintenance.contains(&node));
                ensure!(
                    staying.has_quorum(Phase::Two),
                    QuorumKept,
                    "{:?} cannot commit while {:?} are in maintenance",
                    next.proposal(),
                    view.in_maintenance
                );
                if view.goal.is_none() {
                    check_shrinking(present, next)?;
                }
                match view.goal {
                    _ if next.is_same(present) => CoveragePoint::PlacementFenced,
                    Some(_) => CoveragePoint::MembersChangedUnderGoal,
                    None => CoveragePoint::MembersFollowed,
                }
            }
            Purpose::Goal { reason, .. } => {
                let votes = |node| view.voting.contains(&node) && !view.in_maintenance.contains(&node);
                goals::on_proposed(present, next, votes)?;
                match reason {
                    ChangeReason::Goal => CoveragePoint::GoalApplied,
                    ChangeReason::NodesLost => CoveragePoint::AdaptedToLoss,
                    ChangeReason::NodesBack => CoveragePoint::AdaptedToReturn,
                }
            }
        };
        self.tally.coverage.hit(point);
        match view.goal {
            Some(goal) if next.spec() != present.spec() => goals::check_met(next, goal.survive),
            _ => Ok(()),
        }
    }
}

fn to_outcome(response: &LogResponse) -> Outcome {
    match response {
        LogResponse::Answered(paxos::Outcome::Refused(RejectionReason::Change(ChangeRejection::Behind { .. }))) => {
            Outcome::NotReady
        }
        _ if response.is_success() => response.voters().map_or(Outcome::Done, Outcome::Voters),
        _ => Outcome::Failed(format!("{response:?}")),
    }
}

/// Only with a mutant: gives the lost nodes so little weight that any majority of the others is a quorum.
fn majority_of_the_living(configuration: &Configuration, lost: &[NodeId]) -> Configuration {
    let voters = configuration.members().iter().filter(|member| member.role.votes());
    let weight = |member: &Member| if lost.contains(&member.node) { 1 } else { 16 };
    let system = SystemSpec::Weighted {
        phase1: None,
        phase2: Count::Majority,
        of: voters
            .map(|member| (weight(member), Clause::Node(member.node)))
            .collect(),
    };
    let proposal = Proposal {
        system,
        ..configuration.proposal().clone()
    };
    Configuration::new(proposal).expect("weighted majorities intersect")
}
