//! Decides whether the operator sets a keyspace's survival goal.
//!
//! Under a goal, the keyspace's leader changes the quorum system at any time. So the operator compares goals and never
//! systems, and it never ends a goal. It sets a resource's goal once, and records that. If the keyspace has another goal
//! later, an administrator has changed it, perhaps during an incident, and the operator only reports the difference.

use std::fmt;

use quorum::goal::{GoalError, SurvivalGoal, Survive};
use quorum::{Configuration, Member, NodeId};
use serde::Deserialize;

use crate::{KeyspaceState, Reason, StatusNote};

/// A keyspace's survival goal, as its nodes report it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct GoalState {
    /// The failure to survive.
    pub survive: Survive,
    /// Whether the leader adapts the weights to lost nodes.
    pub adapt: bool,
    /// Whether the quorum system was derived for this goal.
    pub in_force: bool,
    /// The nodes that count as lost.
    pub lost: Vec<NodeId>,
    /// The reason why the goal cannot be met, if any.
    pub problem: Option<String>,
}

impl fmt::Display for GoalState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let adapting = if self.adapt { ", adapting" } else { "" };
        write!(f, "survive a {}{adapting}", self.survive)
    }
}

/// Returns the arguments of `synod keyspace goal NAME` that set this goal.
#[must_use]
pub fn goal_options(goal: &SurvivalGoal) -> Vec<String> {
    let home = goal.home.iter().map(|home| format!("--home={home}"));
    let adapt = goal.adapt.then(|| "--adapt".to_owned());
    let survive = [format!("--survive={}", goal.survive)];
    survive.into_iter().chain(home).chain(adapt).collect()
}

impl GoalState {
    /// Describes the goal and the members that count as lost, for the resource's status.
    pub(crate) fn describe(&self, configuration: &Configuration) -> String {
        let lost = self.lost.iter().filter_map(|node| configuration.member(*node));
        let lost: Vec<&str> = lost.map(|member| member.name.as_str()).collect();
        if lost.is_empty() {
            self.to_string()
        } else {
            format!("{self}; lost: {}", lost.join(", "))
        }
    }
}

impl KeyspaceState {
    /// Describes the goal and the nodes that count as lost, for the resource's status.
    #[must_use]
    pub fn describe_goal(&self) -> Option<String> {
        self.goal.as_ref().map(|goal| goal.describe(&self.newest))
    }

    pub(crate) fn current_goal(&self) -> CurrentGoal<'_> {
        CurrentGoal {
            name: &self.name,
            home: &self.home,
            state: self.goal.as_ref(),
        }
    }
}

/// The survival goal that a keyspace has now, if any.
#[derive(Copy, Clone)]
pub(crate) struct CurrentGoal<'a> {
    /// The keyspace's name.
    pub(crate) name: &'a str,
    /// The keyspace's home region; empty if it has none.
    pub(crate) home: &'a str,
    pub(crate) state: Option<&'a GoalState>,
}

impl CurrentGoal<'_> {
    /// Returns the goal, without a home region.
    pub(crate) fn goal(&self) -> Option<SurvivalGoal> {
        self.state.map(|state| SurvivalGoal {
            survive: state.survive,
            home: None,
            adapt: state.adapt,
        })
    }

    /// Returns whether the keyspace has this goal. A goal without a home region matches any home.
    pub(crate) fn is(&self, wanted: &SurvivalGoal) -> bool {
        let is_same = |goal: &GoalState| (goal.survive, goal.adapt) == (wanted.survive, wanted.adapt);
        self.state.is_some_and(is_same) && wanted.home.as_ref().is_none_or(|home| home == self.home)
    }

    /// Returns the goal to record as applied: `wanted`, if the keyspace has it now or has had it.
    pub(crate) fn applied(&self, wanted: Option<SurvivalGoal>, was_applied: bool) -> Option<SurvivalGoal> {
        wanted.filter(|wanted| was_applied || self.is(wanted))
    }

    /// Checks that the quorum system in the resource's `field` would not end a goal.
    pub(crate) fn check_none(&self, field: &str) -> Result<(), StatusNote> {
        let (Some(goal), name) = (self.state, self.name) else {
            return Ok(());
        };
        Err(StatusNote::needs_decision(format!(
            "{name} has a survival goal ({goal}), which {field} would end. Remove {field}, or run: synod keyspace goal {name} --none"
        )))
    }

    /// Returns the note for a keyspace whose goal an administrator has changed from `wanted`.
    pub(crate) fn overridden(&self, wanted: &SurvivalGoal) -> StatusNote {
        let (name, options) = (self.name, goal_options(wanted).join(" "));
        let change = match self.state {
            Some(goal) if self.home.is_empty() => format!("changed manually ({goal})"),
            Some(goal) => format!("changed manually ({goal}, home {})", self.home),
            None => "ended manually".to_owned(),
        };
        StatusNote::needs_decision(format!(
            "the survival goal of {name} was {change}. Change the resource to match, or run: synod keyspace goal {name} {options}"
        ))
    }

    /// Checks that the leader has put the keyspace's goal in force, if it has one.
    pub(crate) fn check_in_force(&self) -> Result<(), StatusNote> {
        let Some(goal) = self.state else { return Ok(()) };
        match &goal.problem {
            Some(problem) => Err(StatusNote::needs_decision(format!(
                "the survival goal cannot be met: {problem}"
            ))),
            None if goal.in_force => Ok(()),
            None => Err(StatusNote::new(
                Reason::Reconfiguring,
                "waiting for the leader to derive the quorum system from the survival goal",
            )),
        }
    }
}

/// Checks that these members can meet a goal.
pub(crate) fn check_members(goal: &SurvivalGoal, members: &[Member]) -> Result<(), StatusNote> {
    goal.check(members).map_err(|error| cannot_be_met(&error))
}

pub(crate) fn cannot_be_met(error: &GoalError) -> StatusNote {
    let remedy = match error {
        GoalError::MissingZones { .. } => {
            ". Upgrade the nodes' chart with --set zones=node, or run: synod member update NAME --zone ZONE"
        }
        _ => "",
    };
    StatusNote::needs_decision(format!("the survival goal cannot be met: {error}{remedy}"))
}
