//! A log's survival goal, as its nodes report it.

use std::fmt;

use control::system_chooser::ChooserGoal;
use quorum::NodeId;
use quorum::goal::{SurvivalGoal, Survive};
use quorum::latency::RoundTrips;
use serde::{Deserialize, Serialize};

use super::NodeStatus;

/// The survival goal of a log, and what its leader has done for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoalStatus {
    /// The kind of failure domain whose loss the log must survive.
    pub survive: Survive,
    /// Whether the leader adapts the weights to the nodes that are lost.
    pub adapt: bool,
    /// Whether the quorum system in force was derived for this goal and the current home region.
    #[serde(default)]
    pub in_force: bool,
    /// The numbers of the nodes that count as lost. Always empty without `adapt`.
    #[serde(default)]
    pub lost: Vec<NodeId>,
    /// The reason why the leader cannot derive a quorum system, if it cannot.
    #[serde(default)]
    pub problem: Option<String>,
    /// The last change of the quorum system that a leader made for the goal.
    #[serde(default)]
    pub last_change: Option<GoalChangeStatus>,
}

/// A change of the quorum system that a leader made for the goal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoalChangeStatus {
    /// The epoch of the new configuration.
    pub epoch: u64,
    /// `goal`, `nodes_lost` or `nodes_back`.
    pub reason: String,
    /// The quorum system before the change.
    pub from: String,
    /// The quorum system after the change.
    pub to: String,
    /// The Unix time of the change, in seconds.
    pub unix_seconds: u64,
}

impl GoalStatus {
    /// Returns the status of a goal for which the leader has done nothing yet.
    #[must_use]
    pub fn new(survive: Survive, adapt: bool) -> GoalStatus {
        GoalStatus {
            survive,
            adapt,
            in_force: false,
            lost: Vec::new(),
            problem: None,
            last_change: None,
        }
    }

    /// Returns the goal for a log with this home region and these members. A home region in which no member may lead
    /// is ignored, because the keyspace is about to get another one.
    #[must_use]
    pub fn with_home(&self, home: &str, members: &[quorum::Member]) -> SurvivalGoal {
        ChooserGoal::from(self).with_home(home, members)
    }
}

impl fmt::Display for GoalStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let adapting = if self.adapt { ", adapting" } else { "" };
        write!(f, "survive a {}{adapting}", self.survive)
    }
}

impl NodeStatus {
    /// Returns whether the log's goal permits a region to commit alone. The administrator has accepted that risk when
    /// setting the goal.
    #[must_use]
    pub fn accepts_region_risk(&self) -> bool {
        self.goal.as_ref().is_some_and(|goal| goal.survive == Survive::Zone)
    }

    /// Describes the goal and the nodes that count as lost, if the log has a goal.
    #[must_use]
    pub fn describe_goal(&self) -> Option<String> {
        let goal = self.goal.as_ref()?;
        let mut text = goal.to_string();
        match &goal.problem {
            Some(problem) => text += &format!("; CANNOT BE MET: {problem}"),
            None if goal.in_force => {}
            None => text += "; not in force yet",
        }
        if !goal.lost.is_empty() {
            text += &format!("; LOST: {}", self.names_of(&goal.lost));
        }
        if let Some(change) = goal.last_change.as_ref().filter(|change| change.epoch == self.epoch) {
            let cause = match change.reason.as_str() {
                "nodes_lost" => "nodes were lost",
                "nodes_back" => "nodes are back",
                _ => return Some(text),
            };
            let GoalChangeStatus { epoch, from, to, .. } = change;
            text += &format!("; epoch {epoch} changed {from} to {to}, because {cause}");
        }
        Some(text)
    }

    /// Returns the names of these members, separated by commas.
    #[must_use]
    pub fn names_of(&self, nodes: &[NodeId]) -> String {
        let name = |node: &NodeId| {
            self.member(*node)
                .map_or_else(|| node.to_string(), |it| it.name.clone())
        };
        nodes.iter().map(name).collect::<Vec<_>>().join(", ")
    }

    /// Adds the round trips that this node has measured.
    pub fn record_round_trips(&self, round_trips: &mut RoundTrips) {
        let proposals = self.configurations.iter().map(|known| &known.configuration);
        let known: Vec<_> = proposals.flat_map(|proposal| &proposal.members).collect();
        let find = |node| known.iter().rev().find(|member| member.node == node);
        let Some(from) = find(self.node) else { return };
        for measured in &self.members {
            if let (Some(to), Some(millis)) = (find(measured.node), measured.round_trip_ms) {
                round_trips.record(from, to, (millis * 1000.0) as u64);
            }
        }
    }

    /// Returns the round trips that this node has measured.
    #[must_use]
    pub fn round_trips(&self) -> RoundTrips {
        let mut round_trips = RoundTrips::default();
        self.record_round_trips(&mut round_trips);
        round_trips
    }
}
