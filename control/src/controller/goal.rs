//! What a leader must do next for its log's survival goal. Nothing here depends on another log.
//!
//! [`GoalController`] derives the quorum system. This module feeds it, and maintains the report in the log, from which
//! every node and the next leader learn what this leader has found.

use std::time::Duration;

use paxos::RiskWaivers;
use quorum::NodeId;
use quorum::goal::{ChangeReason, GoalController, Presence, SurvivalGoal};
use storage::machine::{GoalRecord, GoalReport, SystemChange};

use super::{Blocker, ControllerTimings, LeaderView, Purpose, Reconfiguration};
use crate::system_chooser::ChooserGoal;

/// The next steps for the goal of a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct GoalPlan {
    /// The report, if the log has another one.
    pub(crate) report: Option<GoalReport>,
    /// The change that is due because nodes were lost or are back.
    pub(crate) adaptation: Option<Reconfiguration>,
    /// The change that is due because the goal, the home or the members have changed.
    pub(crate) change: Option<Reconfiguration>,
    pub(crate) blocker: Option<Blocker>,
}

#[derive(Clone, Debug)]
pub(crate) struct GoalPlanner {
    timings: ControllerTimings,
    controller: GoalController,
    /// The home region, and since when this leader has known it. `None` before the first plan of a term.
    home: Option<(String, Duration)>,
    /// The last change that this node has made.
    last_change: Option<SystemChange>,
}

impl GoalPlanner {
    pub(crate) fn new(timings: ControllerTimings) -> GoalPlanner {
        GoalPlanner {
            timings,
            controller: GoalController::new(timings.adapt),
            home: None,
            last_change: None,
        }
    }

    pub(crate) fn step_down(&mut self) {
        self.controller.step_down();
        self.home = None;
    }

    pub(crate) fn on_changed(&mut self, change: SystemChange) {
        self.last_change = Some(change);
    }

    pub(crate) fn plan(&mut self, now: Duration, view: &LeaderView) -> GoalPlan {
        let Some(record) = view.goal else {
            self.step_down();
            self.last_change = None;
            return GoalPlan::default();
        };

        // The offset lets `inherit_losses` look back, however early the first step is.
        let now = now + self.timings.adapt.lost_after;
        let goal = survival_goal(record, view);
        let known = &record.report;
        if self.home.is_none() && !known.lost.is_empty() {
            self.inherit_losses(now, &goal, view, &known.lost);
        }

        let awaits_transfer = self.awaits_transfer(now, &goal, view);
        let presence = |node| view.presence(node);
        let step = (self.controller).step(now, &goal, view.present, presence, &view.round_trips);
        let lost = self.controller.lost();

        let derived_for = Some((record.survive, view.home.to_owned()));
        let mut is_in_force = known.problem.is_none() && known.derived_for == derived_for;
        let problem = step.as_ref().err().map(ToString::to_string);
        let mut plan = GoalPlan::default();
        match step {
            Err(error) => {
                let survive = record.survive;
                let cause = error.to_string();
                plan.blocker = Some(Blocker::GoalUnmet { survive, cause });
            }
            Ok(_) if view.is_changing => {
                let epoch = view.present.epoch();
                plan.blocker = Some(Blocker::ChangeInProgress { epoch });
            }
            // The log gets the lost nodes before the change, because member changes and the next leader rely on them.
            Ok(Some(change)) if lost == known.lost => {
                let reason = change.reason;
                let lost = change.lost;
                let reconfiguration = Reconfiguration {
                    next: change.configuration,
                    waivers: RiskWaivers::NONE,
                    purpose: Purpose::Goal { reason, lost },
                };
                if reason != ChangeReason::Goal {
                    plan.adaptation = Some(reconfiguration);
                } else if !awaits_transfer {
                    plan.change = Some(reconfiguration);
                }
            }
            Ok(None) if !is_in_force => {
                // The controller also proposes nothing while the better system needs members that do not vote.
                let unavailable = unavailable_voters(view);
                is_in_force =
                    goal.is_met_by(view.present) && (unavailable.is_empty() || is_derived(&goal, view, &lost));
                if !is_in_force && !unavailable.is_empty() {
                    plan.blocker = Some(Blocker::NoQuorum { unavailable });
                }
            }
            Ok(_) => {}
        }

        let changes = self.last_change.iter().chain(&known.last_change);
        let report = GoalReport {
            derived_for: if is_in_force { derived_for } else { None },
            lost,
            problem,
            last_change: changes.max_by_key(|change| change.epoch).cloned(),
        };
        if report != *known {
            plan.report = Some(report);
        }
        plan
    }

    /// Returns whether this leader is outside a home region that is new to it, and so is about to be replaced.
    fn awaits_transfer(&mut self, now: Duration, goal: &SurvivalGoal, view: &LeaderView) -> bool {
        self.home.take_if(|(home, _)| home != view.home);
        let (_, since) = self.home.get_or_insert_with(|| (view.home.to_owned(), now));

        let leader = view.present.member(view.node);
        let is_outside = goal.home.is_some() && leader.is_some_and(|leader| leader.region != view.home);
        is_outside && now < *since + self.timings.transfer_wait
    }

    /// Tells a new leader's controller what its predecessor observed: that the `lost` nodes have been silent for long
    /// enough. It would otherwise guess them from the weights, which fails if this node measures other round trips.
    fn inherit_losses(&mut self, now: Duration, goal: &SurvivalGoal, view: &LeaderView, lost: &[NodeId]) {
        let presence = |node: NodeId| {
            if lost.contains(&node) {
                Presence::Silent
            } else {
                Presence::Voting
            }
        };

        for at in [now.saturating_sub(self.timings.adapt.lost_after), now] {
            // Only a step with the members' real presence may lead to a change.
            let _ = (self.controller).step(at, goal, view.present, presence, &view.round_trips);
        }
    }
}

fn survival_goal(record: &GoalRecord, view: &LeaderView) -> SurvivalGoal {
    let goal = ChooserGoal {
        survive: record.survive,
        adapt: record.adapt,
        lost: Vec::new(),
    };
    goal.with_home(view.home, view.present.members())
}

fn unavailable_voters(view: &LeaderView) -> Vec<NodeId> {
    let voters = view.present.members().iter().filter(|member| member.role.votes());
    let nodes = voters.map(|member| member.node);
    nodes.filter(|node| view.presence(*node) != Presence::Voting).collect()
}

/// Returns whether no quorum system serves the goal better than the present one.
fn is_derived(goal: &SurvivalGoal, view: &LeaderView, lost: &[NodeId]) -> bool {
    let present = view.present;
    let derived = goal.derive(present.members(), lost, Some(present.spec()), &view.round_trips);
    derived.is_ok_and(|system| system == *present.spec())
}
