//! Decides when a leader changes the quorum system to follow a goal.

use super::tracker::FailureTracker;
use super::{AdaptTimings, GoalError, Presence, SurvivalGoal};
use crate::latency::RoundTrips;
use crate::{Configuration, Member, NodeId, NodeSet, Proposal};
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

/// Why a leader changes the quorum system.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum ChangeReason {
    /// The goal or the members have changed.
    Goal,
    /// Nodes were lost.
    NodesLost,
    /// Lost nodes are back.
    NodesBack,
}

impl fmt::Display for ChangeReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ChangeReason::Goal => "goal",
            ChangeReason::NodesLost => "nodes_lost",
            ChangeReason::NodesBack => "nodes_back",
        })
    }
}

/// A change of the quorum system that the leader should propose.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct GoalChange {
    /// The next configuration, which has the same members.
    pub configuration: Configuration,
    /// Why it is better than the present one.
    pub reason: ChangeReason,
    /// The nodes that it treats as lost.
    pub lost: Vec<NodeId>,
}

/// The result of a derivation, with its inputs. Round trips are not among them, so they never start a change.
#[derive(Clone, Debug)]
struct Decision {
    goal: SurvivalGoal,
    present: Configuration,
    lost: Vec<NodeId>,
    change: Result<Option<GoalChange>, GoalError>,
}

/// Keeps a log's quorum system in line with its goal. Each node has one for each log, and uses it while it leads.
#[derive(Clone, Debug)]
pub struct GoalController {
    tracker: FailureTracker,
    is_tracking: bool,
    decision: Option<Decision>,
    /// Since when a change has been due.
    due_since: Option<Duration>,
}

impl GoalController {
    /// Creates a controller that has observed nothing.
    #[must_use]
    pub fn new(timings: AdaptTimings) -> GoalController {
        GoalController {
            tracker: FailureTracker::new(timings),
            is_tracking: false,
            decision: None,
            due_since: None,
        }
    }

    /// Observes the voters, and returns the change that is due. The leader calls this about twice a second with its
    /// newest configuration and a monotonic time. The same change is returned until the configuration changes.
    ///
    /// A change is returned only if the nodes that vote now have both quorums of the present and the next system (G2).
    ///
    /// # Errors
    /// [`GoalError`] if the members cannot meet the goal.
    pub fn step(
        &mut self,
        now: Duration,
        goal: &SurvivalGoal,
        configuration: &Configuration,
        presence: impl Fn(NodeId) -> Presence,
        round_trips: &RoundTrips,
    ) -> Result<Option<GoalChange>, GoalError> {
        let members = configuration.members();
        let observe = |member: &Member| (member.node, presence(member.node));
        let voters: Vec<_> = members
            .iter()
            .filter(|member| member.role.votes())
            .map(observe)
            .collect();
        if goal.adapt {
            if !self.is_tracking {
                self.tracker.resume(now, &goal.adapted_for(configuration, round_trips));
            }
            self.tracker.observe(now, &voters);
        }
        self.is_tracking = goal.adapt;
        let mut change = self.decide(goal, configuration, round_trips)?;
        let planned = change.as_ref().map_or(configuration, |change| &change.configuration);
        if goal.adapt && self.count_returning_nodes(now, planned) {
            change = self.decide(goal, configuration, round_trips)?;
        }
        let Some(change) = change else {
            self.due_since = None;
            return Ok(None);
        };
        // The nodes of a zone or region fail and return at about the same time, which should cause one change.
        let waited = now.saturating_sub(*self.due_since.get_or_insert(now));
        if goal.adapt && self.tracker.expects_change(now) && waited < self.tracker.lost_after() {
            return Ok(None);
        }
        let votes = |(_, member): &(u8, &Member)| voters.contains(&(member.node, Presence::Voting));
        let voting: NodeSet = (0..).zip(members).filter(votes).map(|(index, _)| index).collect();
        let has_quorums = |configuration: &Configuration| configuration.missing_quorum(voting).is_none();
        Ok((has_quorums(configuration) && has_quorums(&change.configuration)).then_some(change))
    }

    /// Ends the observation, because this node does not lead. The next [`step`](Self::step) takes the lost nodes from
    /// the configuration, and each of them must then vote for its full delay to be back.
    pub fn step_down(&mut self) {
        self.is_tracking = false;
        self.decision = None;
        self.due_since = None;
    }

    /// Returns the nodes that count as lost, in ascending order, including those whose loss needed no change. The
    /// result is empty unless this node leads and adapts.
    #[must_use]
    pub fn lost(&self) -> Vec<NodeId> {
        if self.is_tracking {
            self.tracker.lost()
        } else {
            Vec::new()
        }
    }

    /// G3: ends the delay of the lost nodes that vote again, if `planned` would not survive the loss of one more node.
    /// The delay only avoids needless changes, and must not cost availability. Returns whether any node is back.
    fn count_returning_nodes(&mut self, now: Duration, planned: &Configuration) -> bool {
        let (lost, returning) = (self.tracker.lost(), self.tracker.returning(now));
        let is_up = |(_, member): &(u8, &Member)| !lost.contains(&member.node) || returning.contains(&member.node);
        let up: NodeSet = (0..)
            .zip(planned.members())
            .filter(is_up)
            .map(|(index, _)| index)
            .collect();
        let is_needed = |index: u8| planned.missing_quorum(up.minus(NodeSet::single(index))).is_some();
        let are_back = !returning.is_empty() && up.iter().any(is_needed);
        if are_back {
            self.tracker.mark_back(now, &returning);
        }
        are_back
    }

    fn decide(
        &mut self,
        goal: &SurvivalGoal,
        present: &Configuration,
        round_trips: &RoundTrips,
    ) -> Result<Option<GoalChange>, GoalError> {
        let lost = self.lost();
        match &self.decision {
            Some(known) if (&known.goal, &known.present, &known.lost) == (goal, present, &lost) => known.change.clone(),
            _ => {
                let change = derive_change(goal, present, &lost, round_trips);
                self.decision = Some(Decision {
                    goal: goal.clone(),
                    present: present.clone(),
                    lost,
                    change: change.clone(),
                });
                change
            }
        }
    }
}

fn derive_change(
    goal: &SurvivalGoal,
    present: &Configuration,
    lost: &[NodeId],
    round_trips: &RoundTrips,
) -> Result<Option<GoalChange>, GoalError> {
    let system = match goal.derive(present.members(), lost, Some(present.spec()), round_trips) {
        Ok(system) if system == *present.spec() => return Ok(None),
        Err(GoalError::TooManyLost { .. }) => return Ok(None),
        derived => derived?,
    };
    let lost_before = goal.adapted_for(present, round_trips);
    let reason = if lost.iter().any(|node| !lost_before.contains(node)) {
        ChangeReason::NodesLost
    } else if lost.len() < lost_before.len() {
        ChangeReason::NodesBack
    } else {
        ChangeReason::Goal
    };
    let next = present.followed_by(Proposal {
        system,
        ..present.proposal().clone()
    });
    Ok(Some(GoalChange {
        configuration: next.map_err(GoalError::InvalidMembers)?,
        reason,
        lost: lost.to_vec(),
    }))
}
