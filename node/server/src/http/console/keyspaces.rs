//! The console's list of keyspaces, including those of which this node has no replica.

use client::survey::keyspaces::KeyspaceSummary;
use client::survey::verdict::describe_abstentions;
use control::verdict::Verdict;
use serde::Serialize;
use status::KeyspaceStatus;

/// One row of the list of keyspaces.
#[derive(Serialize)]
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
    /// The progress of a migration from a live etcd.
    take_over: Option<String>,
    /// The members that do not vote, grouped by reason.
    abstentions: Vec<String>,
    /// The reason why this node does not serve the keyspace.
    unserved: Option<String>,
    /// Whether this node is a member of the keyspace but does not serve it.
    failed: bool,
}

impl KeyspaceRow {
    /// `local` is the keyspace's entry on the responding node, whose name is `node`.
    pub(super) fn new(
        summary: &KeyspaceSummary,
        local: Option<&KeyspaceStatus>,
        node: &str,
        verdict: Option<&Verdict>,
    ) -> KeyspaceRow {
        let (status, judged) = (
            summary.status.as_ref(),
            verdict.and_then(|it| it.keyspace(&summary.name)),
        );
        let (leader, led_from) = summary.leader.clone().unzip();
        let unserved = local.filter(|local| local.unserved.is_some());
        KeyspaceRow {
            name: summary.name.clone(),
            home: summary.home.clone(),
            leader,
            led_from,
            system: status
                .map_or(&summary.listing.quorum_system, |status| &status.quorum_system)
                .clone(),
            writes_per_second: summary.writes_per_second.unwrap_or_default(),
            store_bytes: status.map_or(0, |status| status.store_bytes),
            take_over: status
                .and_then(|status| status.take_over.as_ref())
                .map(ToString::to_string),
            abstentions: judged.map(describe_abstentions).unwrap_or_default(),
            unserved: unserved.and_then(|local| {
                // The entry of a remote keyspace assumes that no replica has responded.
                let elsewhere = local
                    .remote
                    .then(|| format!("it is placed on {}", local.members.join(", ")));
                elsewhere.or_else(|| local.unserved.clone())
            }),
            failed: unserved.is_some_and(|local| local.members.iter().any(|member| member == node)),
        }
    }
}
