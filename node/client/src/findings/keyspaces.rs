//! The findings about the placements, survival goals, pending changes and read modes of keyspaces.

use control::verdict::{Compliance, KeyspaceVerdict};
use status::{KeyspaceStatus, NodeStatus};

use super::{Condition, Finding, Level, Survey};
use crate::survey::keyspaces::{GOAL_UNMET, KeyspaceSummary};

pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let live = survey.live;
    if survey.keyspaces.is_empty() {
        let status = live.most_current();
        let condition = goal_condition(status, Some(survey.now.log()));
        let goal = status
            .describe_goal()
            .map(|text| goal(condition, format!("goal: {text}")));
        let mode = live.leader().unwrap_or(&live.nodes[0].1).reads_everywhere();
        return goal
            .into_iter()
            .chain(mode.map(|text| reads(format!("reads: {text}"))))
            .collect();
    }

    let all = || survey.keyspaces.iter();
    let goals = all().filter_map(|it| {
        let text = format!("goal of {}: {}", it.name, it.goal.as_ref()?);
        let judged = survey.verdict.ok().and_then(|verdict| verdict.keyspace(&it.name));
        Some(match &it.status {
            Some(status) => goal(goal_condition(status, judged), text),
            None => goal(Some(Condition::new(Level::Bad, GOAL_UNMET)), text),
        })
    });
    let blockers = all().filter_map(|it| {
        let text = format!("pending in {}: {}", it.name, it.blocker.as_ref()?);
        Some(Finding::warning("A change cannot finish.", text))
    });
    let modes = all().filter_map(|it| Some(reads(format!("reads of {}: {}", it.name, it.reads.as_ref()?))));
    all()
        .filter_map(placement)
        .chain(goals)
        .chain(blockers)
        .chain(modes)
        .collect()
}

fn placement(keyspace: &KeyspaceSummary) -> Option<Finding> {
    let text = format!("{}: {}", keyspace.name, keyspace.placement.as_ref()?);
    let listing = &keyspace.listing;
    let placement = listing.placement.as_ref()?;
    Some(if !placement.met && listing.blocked {
        Finding::warning("A move is blocked.", text)
    } else if !placement.unerased.is_empty() {
        Finding::warning("Data remains outside its regions.", text)
    } else {
        Finding::note("Placement.", text)
    })
}

fn goal(condition: Option<Condition>, text: String) -> Finding {
    match condition {
        Some(condition) if condition.level <= Level::Warn => Finding::warning("A survival goal needs attention.", text),
        _ => Finding::note("Survival goals.", text),
    }
}

fn reads(text: String) -> Finding {
    Finding::note("Local reads.", text)
}

/// Returns the state of a log's survival goal, if it has one.
#[must_use]
pub fn goal_condition(status: &NodeStatus, verdict: Option<&KeyspaceVerdict>) -> Option<Condition> {
    let goal = status.goal.as_ref()?;
    let lost = match goal.lost.len() {
        0 => None,
        1 => Some(format!("{} counts as lost", status.names_of(&goal.lost))),
        _ => Some(format!("{} count as lost", status.names_of(&goal.lost))),
    };
    let is_unmet = verdict.is_some_and(|verdict| verdict.goal == Some(Compliance::Unmet));
    let (level, text) = match (&goal.problem, &lost) {
        (Some(problem), _) => (Level::Bad, format!("cannot be met: {problem}")),
        _ if !goal.in_force => (Level::Warn, "not in force yet".to_owned()),
        _ if is_unmet => (Level::Bad, GOAL_UNMET.to_lowercase()),
        (None, Some(lost)) => return Some(Condition::new(Level::Warn, lost)),
        (None, None) => (Level::Good, "in force".to_owned()),
    };
    Some(Condition::new(
        level,
        lost.iter().fold(text, |text, lost| format!("{text}; {lost}")),
    ))
}

/// Returns the state of a keyspace's placement, if it has one.
#[must_use]
pub fn placement_condition(keyspace: &KeyspaceStatus) -> Option<Condition> {
    let placement = keyspace.placement.as_ref()?;
    let remaining = keyspace
        .following
        .as_ref()
        .map_or(String::new(), |changes| format!(": {changes}"));
    let is_blocked = !placement.met && keyspace.blocked;
    let mut parts = Vec::new();
    if !placement.met {
        let state = if is_blocked { "the move is blocked" } else { "moving" };
        parts.push(format!("{state}{remaining}"));
    }
    if !placement.unerased.is_empty() {
        parts.push(format!("not erased yet on {}", placement.unerased.join(", ")));
    }
    if parts.is_empty() {
        return Some(Condition::new(Level::Good, "met"));
    }
    let level = if is_blocked { Level::Bad } else { Level::Warn };
    Some(Condition::new(level, parts.join("; ")))
}
