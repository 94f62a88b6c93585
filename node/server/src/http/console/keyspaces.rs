//! The console's list of keyspaces, as this node sees them.

use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::verdict::describe_abstentions;
use control::verdict::Verdict;
use serde::Serialize;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;

use crate::http::AdminState;

/// One row of the list of keyspaces.
#[derive(Default, Serialize)]
pub(super) struct KeyspaceRow {
    name: String,
    /// The home region; empty if the keyspace has none.
    home: String,
    /// The leader's name.
    leader: Option<String>,
    led_from: Option<String>,
    system: String,
    /// The write rate of all clients.
    writes_per_second: f64,
    store_bytes: u64,
    /// The reason why clients cannot write, if any.
    no_writes: Option<String>,
    /// The progress of a migration from a live etcd.
    take_over: Option<String>,
    /// The members that do not vote, grouped by reason.
    abstentions: Vec<String>,
    /// The fault tolerance, in the same form as in the field `now` of `/v1/cluster`; null if it is unknown.
    may_still_be_lost: Value,
    /// The reason why this node does not serve the keyspace.
    unserved: Option<String>,
    /// Whether this node is a member of the keyspace but does not serve it.
    failed: bool,
}

/// Returns all keyspaces, `default` first, or nothing if `default` is the only one. This may be slow.
pub(super) fn list(admin_state: &AdminState, verdict: Option<&Verdict>) -> Vec<KeyspaceRow> {
    let others = admin_state
        .others
        .as_ref()
        .map(|others| others.list())
        .unwrap_or_default();
    if others.is_empty() {
        return Vec::new();
    }
    let others = others.into_iter().map(|other| match other.entry {
        Ok(open) => KeyspaceRow::of(&other.name, &open.admin_state, verdict),
        Err(reason) => KeyspaceRow::closed(other.name, reason.to_string(), other.is_member),
    });
    std::iter::once(KeyspaceRow::of(DEFAULT, admin_state, verdict))
        .chain(others)
        .collect()
}

impl KeyspaceRow {
    fn of(name: &str, admin_state: &AdminState, verdict: Option<&Verdict>) -> KeyspaceRow {
        let status = admin_state.requests.status();
        let leader = status.leader.and_then(|leader| status.member(leader));
        let live = ClusterStatus::from_statuses(vec![(name.to_owned(), (*status).clone())], Vec::new());
        let now = live
            .ok()
            .map(|live| Availability::new(&live, verdict.and_then(|verdict| verdict.only(name))));
        let outlook = admin_state.quorums.health(&status);
        KeyspaceRow {
            name: name.to_owned(),
            home: status.home.clone(),
            leader: leader.map(|leader| leader.name.clone()),
            led_from: leader.map(|leader| leader.region.clone()),
            system: status.quorum_system.clone(),
            writes_per_second: admin_state.recent.summary().writes_per_second,
            store_bytes: status.store_bytes,
            no_writes: now
                .as_ref()
                .map_or_else(|| Some("no leader".to_owned()), Availability::write_blocker),
            take_over: status.take_over.as_ref().map(ToString::to_string),
            abstentions: now.map(|now| describe_abstentions(now.log())).unwrap_or_default(),
            may_still_be_lost: outlook.map_or(
                Value::Null,
                |outlook| json!({ "phase1": outlook.phase1.slack, "phase2": outlook.phase2.slack }),
            ),
            unserved: None,
            failed: false,
        }
    }

    fn closed(name: String, reason: String, failed: bool) -> KeyspaceRow {
        KeyspaceRow {
            name,
            unserved: Some(reason),
            failed,
            ..KeyspaceRow::default()
        }
    }
}
