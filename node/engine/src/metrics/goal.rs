//! The metrics of a log's survival goal.

use prometheus::{IntCounterVec, IntGaugeVec, Registry};
use quorum::goal::ChangeReason;
use status::GoalStatus;

use super::{counters, gauges};

/// Counts the changes of the quorum system that this node has made for the goal.
#[derive(Clone)]
pub struct GoalMetrics {
    changes: IntCounterVec,
}

impl GoalMetrics {
    /// Registers the counter.
    #[must_use]
    pub fn new(registry: &Registry) -> GoalMetrics {
        let changes = counters(
            registry,
            "synod_goal_changes_total",
            "Changes of the quorum system that this node made as leader for the survival goal, by reason.",
            &["reason"],
        );
        // The series start at 0, so that `increase` sees the first change.
        for reason in [ChangeReason::Goal, ChangeReason::NodesLost, ChangeReason::NodesBack] {
            changes.with_label_values(&[reason.to_string()]).inc_by(0);
        }
        GoalMetrics { changes }
    }

    /// Counts a change.
    pub fn count_change(&self, reason: ChangeReason) {
        self.changes.with_label_values(&[reason.to_string()]).inc();
    }
}

/// The gauges of a log that has a goal. Other logs have no such series.
pub(super) struct GoalGauges {
    in_force: IntGaugeVec,
    lost: IntGaugeVec,
}

impl GoalGauges {
    pub(super) fn new(registry: &Registry) -> GoalGauges {
        GoalGauges {
            in_force: gauges(
                registry,
                "synod_goal_in_force",
                "Whether the quorum system in force was derived from the survival goal, which the labels state.",
                &["survive", "adapt"],
            ),
            lost: gauges(
                registry,
                "synod_goal_lost_nodes",
                "Voters that the leader counts as lost when it adapts the weights; 0 if the goal does not adapt.",
                &["survive"],
            ),
        }
    }

    pub(super) fn update(&self, goal: Option<&GoalStatus>) {
        self.in_force.reset();
        self.lost.reset();
        let Some(goal) = goal else { return };
        let labels = [goal.survive.to_string(), goal.adapt.to_string()];
        self.in_force.with_label_values(&labels).set(goal.in_force.into());
        let lost = i64::try_from(goal.lost.len()).unwrap_or(i64::MAX);
        self.lost.with_label_values(&labels[..1]).set(lost);
    }
}
