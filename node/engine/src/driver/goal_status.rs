//! Converts a log's stored survival goal into its status.

use status::{GoalChangeStatus, GoalStatus};
use storage::machine::GoalRecord;

/// Returns the status of the goal of a log whose home region is `home`.
pub(super) fn goal_status(record: &GoalRecord, home: &str) -> GoalStatus {
    let report = &record.report;
    let derived_for = report.derived_for.as_ref();
    GoalStatus {
        survive: record.survive,
        adapt: record.adapt,
        in_force: report.problem.is_none()
            && derived_for.is_some_and(|(survive, region)| *survive == record.survive && region == home),
        lost: report.lost.clone(),
        problem: report.problem.clone(),
        last_change: report.last_change.clone().map(|change| GoalChangeStatus {
            epoch: change.epoch.0,
            reason: change.reason,
            from: change.from,
            to: change.to,
            unix_seconds: change.unix_seconds,
        }),
    }
}
