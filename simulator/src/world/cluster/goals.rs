//! Survival goals (G1, G2). The administrator sets goals, moves their home, changes members and takes nodes down for
//! maintenance. Every leader follows the goal with the real policy, from what it has heard of its members.
//!
//! A real cluster keeps the goal in its log. Here every leader learns of a new goal at once, so changes that were
//! derived from an earlier goal may still be in flight.

use std::collections::BTreeMap;
use std::time::Duration;

use paxos::{Input, RequestId, RiskWaivers, Status, Time};
use quorum::goal::{ChangeReason, GoalChange, GoalController, GoalError, Presence, SurvivalGoal, Survive};
use quorum::latency::RoundTrips;
use quorum::{Clause, Configuration, Count, Epoch, Member, NodeId, NodeSet, Proposal, SystemSpec};

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::goals::GoalPlan;
use crate::random::{Random, RandomStream};
use crate::verification::checker::{CheckResult, ensure, goals};
use crate::verification::coverage::CoveragePoint;

use super::event::{Event, GoalEvent};
use super::{Cluster, RunPhase};

/// A configuration that was proposed under a goal.
struct GoalRequest {
    configuration: Configuration,
    survive: Survive,
    /// The coverage point that it hits if it takes effect.
    purpose: CoveragePoint,
}

/// The goal of a run, and the controllers that follow it.
pub(super) struct GoalState {
    random: Random,
    goal: Option<SurvivalGoal>,
    /// The controller of each process, by its boot number.
    controllers: BTreeMap<u64, GoalController>,
    in_maintenance: Option<NodeIndex>,
    requests: Vec<GoalRequest>,
    /// The newest epoch that was checked.
    checked: Epoch,
}

impl GoalState {
    pub(super) fn new(seed: u64) -> GoalState {
        GoalState {
            random: Random::new(seed, RandomStream::Goals).fork(),
            goal: None,
            controllers: BTreeMap::new(),
            in_maintenance: None,
            requests: Vec::new(),
            checked: Epoch(1),
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.goal.is_some()
    }
}

impl Cluster {
    pub(super) fn start_goals(&mut self) {
        if self.plan.goals.is_some() {
            self.schedule_in(Duration::ZERO, Event::Goal(GoalEvent::Administer));
            self.schedule_in(Duration::ZERO, Event::Goal(GoalEvent::Follow));
        }
    }

    pub(super) fn on_goal_event(&mut self, event: GoalEvent) -> CheckResult {
        // The live set is chosen for the configurations that exist when the faults end, so nothing is proposed later.
        let plan = self.plan.goals.filter(|_| self.phase == RunPhase::Faults);
        match (event, plan) {
            (GoalEvent::EndMaintenance, _) => self.set_maintenance(None),
            (_, None) => Ok(()),
            (GoalEvent::Follow, Some(plan)) => {
                self.schedule_in(self.plan.tuning.election_timeout / 2, Event::Goal(event));
                NodeIndex::all(self.nodes.len()).try_for_each(|host| self.follow_goal(host, &plan))
            }
            (GoalEvent::Administer, Some(plan)) => {
                let random = &mut self.goals.random.fork();
                self.schedule_in(random.exponential(plan.action_interval), Event::Goal(event));
                let host = NodeIndex(random.index(self.nodes.len()) as u8);
                match random.below(4) {
                    0 if self.goals.is_set() => self.request_change(host, random),
                    1 if self.goals.is_set() => self.begin_maintenance(host, random),
                    _ => self.set_goal(random),
                }
            }
        }
    }

    /// Sets a random goal that the members can meet, and asks for the leadership to move to its home.
    fn set_goal(&mut self, random: &mut Random) -> CheckResult {
        let members = self.oracle.ledger().newest().members();
        let at_home = random.pick(members);
        let mut goal = SurvivalGoal {
            survive: *random.pick(&[Survive::Zone, Survive::Region]),
            home: random.chance(900).then(|| at_home.region.clone()),
            adapt: random.chance(850),
        };
        if goal.check(members).is_err() {
            goal.survive = Survive::Zone;
        }
        if goal.check(members).is_err() {
            return Ok(());
        }
        let (now, to) = (self.now, Some(at_home.node));
        self.trace.line(|| format!("{now:?} the goal is {goal:?}"));
        self.goals.goal = Some(goal);
        let leads = |host: &NodeIndex| self.nodes[host.index()].leads() && !self.nodes[host.index()].paused;
        let Some(leader) = NodeIndex::all(self.nodes.len()).find(leads) else {
            return Ok(());
        };
        let id = RequestId::non_command(0);
        self.step(leader, Input::HandOver { id, to });
        self.drain(leader)
    }

    /// Gives a node a maintenance permit if the log can spare it (V2), and restarts it.
    fn begin_maintenance(&mut self, host: NodeIndex, random: &mut Random) -> CheckResult {
        let newest = self.oracle.ledger().newest();
        let runs = |(_, member): &(u8, &Member)| self.nodes[NodeIndex::of(member.node).index()].process.is_some();
        let running: NodeSet = (0..)
            .zip(newest.members())
            .filter(runs)
            .map(|(index, _)| index)
            .collect();
        let going = newest.index_of(host.node(), self.nodes[host.index()].incarnation);
        let may_go =
            |going| running.contains(going) && newest.shortfall_without(going, running, NodeSet::EMPTY).is_none();
        if self.goals.in_maintenance.is_some() || !going.is_some_and(may_go) {
            return Ok(());
        }
        self.tally.coverage.hit(CoveragePoint::MaintenanceUnderGoal);
        self.set_maintenance(Some(host))?;
        self.crash(host)?;
        let span = random.exponential(self.plan.faults.mean_duration);
        self.schedule_in(span, Event::Restart { host });
        self.schedule_in(
            span + self.plan.tuning.election_timeout,
            Event::Goal(GoalEvent::EndMaintenance),
        );
        Ok(())
    }

    fn set_maintenance(&mut self, node: Option<NodeIndex>) -> CheckResult {
        self.goals.in_maintenance = node;
        for host in NodeIndex::all(self.nodes.len()) {
            // A paused process misses the news, like a node that is behind in the log of `default`.
            if self.nodes[host.index()].process.is_some() && !self.nodes[host.index()].paused {
                self.step(host, Input::OnLeave(node.iter().map(|node| node.node()).collect()));
                self.drain(host)?;
            }
        }
        Ok(())
    }

    /// Runs one process's controller, and proposes the change that it returns.
    fn follow_goal(&mut self, host: NodeIndex, plan: &GoalPlan) -> CheckResult {
        let node = &self.nodes[host.index()];
        let (Some(goal), Some(process), false) = (self.goals.goal.clone(), &node.process, node.paused) else {
            return Ok(());
        };
        let round_trips = self.measure_round_trips(host);
        let controller = self.goals.controllers.entry(process.boot);
        let controller = controller.or_insert_with(|| GoalController::new(plan.timings));
        if !node.leads() {
            controller.step_down();
            return Ok(());
        }
        let (status, timeout) = (process.replica.status(), self.plan.tuning.election_timeout);
        let presence = |node: NodeId| match self.goals.in_maintenance {
            Some(away) if away.node() == node => Presence::Maintenance,
            _ if node == host.node() || was_heard(&status, node, timeout) => Presence::Voting,
            _ => Presence::Silent,
        };
        let now = process.clock.read(self.now).since(Time::ZERO);
        let reported = |node: NodeId| match (presence(node), self.plan.mutant) {
            (Presence::Maintenance, Some(Mutant::GoalCountsMaintenance)) => Presence::Voting,
            (presence, _) => presence,
        };
        let present = status.configurations.newest();
        let change = controller.step(now, &goal, present, reported, &round_trips);
        if controller.lost().contains(&host.node()) {
            self.tally.coverage.hit(CoveragePoint::LeaderCountedAsLost);
        }
        let is_idle = process.changes.is_empty() && status.configurations.entries().len() == 1;
        match change {
            Ok(Some(change)) if is_idle => {
                let votes = |node: NodeId| presence(node) == Presence::Voting;
                let verdict = goals::on_proposed(present, &change.configuration, votes);
                self.oracle.filter(verdict)?;
                self.propose_goal_change(host, &goal, change)
            }
            Ok(_) => Ok(()),
            Err(error) => self.oracle.filter(check_refusal(&error)),
        }
    }

    fn propose_goal_change(&mut self, host: NodeIndex, goal: &SurvivalGoal, change: GoalChange) -> CheckResult {
        let configuration = match self.plan.mutant {
            Some(Mutant::GoalForLivingOnly) if !change.lost.is_empty() => majority_of_the_living(&change),
            _ => change.configuration,
        };
        if !self.could_survive_damage(&configuration) {
            return Ok(());
        }
        self.goals.requests.push(GoalRequest {
            configuration: configuration.clone(),
            survive: goal.survive,
            purpose: match change.reason {
                ChangeReason::Goal => CoveragePoint::GoalApplied,
                ChangeReason::NodesLost => CoveragePoint::AdaptedToLoss,
                ChangeReason::NodesBack => CoveragePoint::AdaptedToReturn,
            },
        });
        let waivers = RiskWaivers {
            behind: false,
            one_disk: false,
            one_zone: false,
        };
        self.submit_change(host, configuration, waivers)
    }

    /// Returns the configuration that follows `newest` with these members, if they can meet the goal.
    pub(super) fn derive_for_members(
        &mut self,
        host: NodeIndex,
        newest: &Configuration,
        members: Vec<Member>,
    ) -> Option<Configuration> {
        let (goal, round_trips) = (self.goals.goal.as_ref()?, self.measure_round_trips(host));
        let lost = goal.adapted_for(newest, &round_trips);
        let configuration = Configuration::new(Proposal {
            epoch: Epoch(newest.epoch().0 + 1),
            alpha: newest.alpha() as u32,
            system: goal.derive(&members, &lost, Some(newest.spec()), &round_trips).ok()?,
            members,
        })
        .expect("a derived system is safe for its members");
        if configuration.members() == newest.members() {
            return None;
        }
        self.goals.requests.push(GoalRequest {
            configuration: configuration.clone(),
            survive: goal.survive,
            purpose: CoveragePoint::MembersChangedUnderGoal,
        });
        Some(configuration)
    }

    /// Returns the round trips from `host`. They differ from node to node, so leaders disagree about distances.
    fn measure_round_trips(&self, host: NodeIndex) -> RoundTrips {
        let (members, delays) = (self.plan.configuration.members(), &self.plan.delays);
        let mut round_trips = RoundTrips::default();
        for (peer, member) in members.iter().enumerate().filter(|_| self.plan.tuning.measures) {
            let trip = delays[host.index()][peer] + delays[peer][host.index()];
            round_trips.record(&members[host.index()], member, trip.as_micros() as u64);
        }
        round_trips
    }

    /// G1: checks each configuration that has taken effect since the last call against the goal that it was made for.
    pub(super) fn check_goals(&mut self) -> CheckResult {
        let ledger = self.oracle.ledger();
        let newest = ledger.newest().epoch();
        if newest == self.goals.checked {
            return Ok(());
        }
        for installed in ledger.since(self.goals.checked) {
            for request in self
                .goals
                .requests
                .iter()
                .filter(|request| request.configuration == *installed)
            {
                self.tally.coverage.hit(request.purpose);
                self.oracle.filter(goals::on_installed(installed, request.survive))?;
            }
        }
        self.goals.checked = newest;
        self.goals
            .requests
            .retain(|request| request.configuration.epoch() > newest);
        Ok(())
    }
}

fn was_heard(status: &Status, node: NodeId, within: Duration) -> bool {
    let mut members = status.members.iter();
    members.any(|progress| progress.member.node == node && progress.heard < within)
}

/// A change of members that was in flight may leave members that cannot meet the goal. A failed proof is a bug.
fn check_refusal(error: &GoalError) -> CheckResult {
    ensure!(!matches!(error, GoalError::Unproven { .. }), Goal, "{error}");
    Ok(())
}

/// Only with a mutant: gives the lost nodes so little weight that any majority of the others is a quorum.
fn majority_of_the_living(change: &GoalChange) -> Configuration {
    let voters = change
        .configuration
        .members()
        .iter()
        .filter(|member| member.role.votes());
    let weight = |member: &Member| if change.lost.contains(&member.node) { 1 } else { 16 };
    let system = SystemSpec::Weighted {
        phase1: None,
        phase2: Count::Majority,
        of: voters
            .map(|member| (weight(member), Clause::Node(member.node)))
            .collect(),
    };
    let proposal = Proposal {
        system,
        ..change.configuration.proposal().clone()
    };
    Configuration::new(proposal).expect("weighted majorities intersect")
}
