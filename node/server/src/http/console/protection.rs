//! What protects each keyspace against losses: its survival goal, its placement and its continuous backup.

use client::findings::keyspaces::{goal_condition, placement_condition};
use client::findings::{Condition, Survey, backup};
use serde::Serialize;
use settings::keyspace::DEFAULT;
use status::{BackupStatus, GoalStatus, NodeStatus};

/// The protection of a keyspace. A state is `None` if the keyspace does not use the feature.
#[derive(Default, Serialize)]
pub(super) struct Protection {
    keyspace: String,
    /// The home region; empty if the keyspace has none.
    home: String,
    goal: Option<GoalStatus>,
    goal_state: Option<Condition>,
    backup: Option<BackupStatus>,
    backup_state: Option<Condition>,
    placement_state: Option<Condition>,
    /// The single failures with which its quorum system can lose acknowledged writes.
    pub(super) risks: Vec<String>,
}

/// Returns the protection of all keyspaces, `default` first.
pub(super) fn list(survey: &Survey<'_>) -> Vec<Protection> {
    let archived = backup::of_log(survey.live);
    let default = Protection {
        backup: archived.cloned(),
        backup_state: archived.map(|it| backup::with_followers(backup::condition(it), DEFAULT, survey)),
        ..Protection::of(survey, DEFAULT, Some(survey.live.most_current()))
    };
    let others = survey.keyspaces.iter().skip(1).map(|keyspace| Protection {
        home: keyspace.home.clone(),
        backup: keyspace.backup.clone(),
        backup_state: backup::condition_of(keyspace, survey.live)
            .map(|it| backup::with_followers(it, &keyspace.name, survey)),
        placement_state: placement_condition(&keyspace.listing),
        ..Protection::of(survey, &keyspace.name, keyspace.status.as_ref())
    });
    std::iter::once(default).chain(others).collect()
}

impl Protection {
    fn of(survey: &Survey<'_>, name: &str, status: Option<&NodeStatus>) -> Protection {
        let judged = survey.verdict.ok().and_then(|verdict| verdict.keyspace(name));
        let newest = status.and_then(|status| status.active_configurations().pop());
        let hazards = newest.map(|newest| newest.hazards_with_regions()).unwrap_or_default();
        Protection {
            keyspace: name.to_owned(),
            home: status.map(|status| status.home.clone()).unwrap_or_default(),
            goal: status.and_then(|status| status.goal.clone()),
            goal_state: status.and_then(|status| goal_condition(status, judged)),
            risks: hazards.iter().map(ToString::to_string).collect(),
            ..Protection::default()
        }
    }
}
