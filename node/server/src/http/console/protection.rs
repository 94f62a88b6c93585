//! What protects each keyspace against losses: its survival goal and its continuous backup.

use serde::Serialize;
use settings::keyspace::DEFAULT;
use status::{BackupStatus, GoalStatus};

use crate::http::AdminState;

/// The survival goal and the continuous backup of a keyspace.
#[derive(Serialize)]
pub(super) struct Protection {
    keyspace: String,
    /// The home region; empty if the keyspace has none.
    home: String,
    goal: Option<GoalStatus>,
    /// `None` if continuous backup is disabled on this node.
    backup: Option<BackupStatus>,
}

/// Returns the protection of all keyspaces that this node serves, `default` first.
pub(super) fn list(admin_state: &AdminState) -> Vec<Protection> {
    let others = admin_state
        .others
        .as_ref()
        .map(|others| others.list())
        .unwrap_or_default();
    let others = others
        .into_iter()
        .filter_map(|other| Some(Protection::of(&other.name, &other.entry.ok()?.admin_state)));
    std::iter::once(Protection::of(DEFAULT, admin_state))
        .chain(others)
        .collect()
}

impl Protection {
    fn of(keyspace: &str, admin_state: &AdminState) -> Protection {
        let status = admin_state.requests.status();
        Protection {
            keyspace: keyspace.to_owned(),
            home: status.home.clone(),
            goal: status.goal.clone(),
            backup: status.backup.clone(),
        }
    }
}
