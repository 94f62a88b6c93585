//! The keyspaces as the node sees them that was asked.

use client::survey::live::Live;
use client::survey::now::Now;
use serde::Serialize;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;

use crate::http::Pages;

/// A keyspace.
#[derive(Default, Serialize)]
pub(super) struct Keyspace {
    name: String,
    /// The region where it is at home; empty if it is led from anywhere.
    home: String,
    /// The leader's name.
    leader: Option<String>,
    led_from: Option<String>,
    system: String,
    /// Of all clients.
    writes_per_second: f64,
    store_bytes: u64,
    /// What keeps clients from writing.
    no_writes: Option<&'static str>,
    /// How far it is, while it follows a live etcd.
    take_over: Option<String>,
    /// For each reason not to vote, the members that have it.
    abstentions: Vec<String>,
    /// As in the page's `now`; null if it is not known.
    may_still_be_lost: Value,
    /// Why this node does not serve it.
    unserved: Option<String>,
    /// Whether this node is a member, and does not serve it.
    failed: bool,
}

/// All of them, `default` first; none if it is the only one. May take a while.
pub(super) fn list(pages: &Pages) -> Vec<Keyspace> {
    let others = pages.others.as_ref().map(|others| others.list()).unwrap_or_default();
    if others.is_empty() {
        return Vec::new();
    }
    let others = others.into_iter().map(|other| match other.entry {
        Ok(open) => Keyspace::of(&other.name, &open.shown),
        Err(reason) => Keyspace::closed(other.name, reason.to_string(), other.is_member),
    });
    std::iter::once(Keyspace::of(DEFAULT, pages)).chain(others).collect()
}

impl Keyspace {
    fn of(name: &str, pages: &Pages) -> Keyspace {
        let status = pages.requests.status();
        let leader = status.leader.and_then(|leader| status.member(leader));
        let live = Live::of(vec![(name.to_owned(), (*status).clone())], Vec::new());
        let now = live.ok().map(|live| Now::of(&live));
        let outlook = pages.quorums.outlook(&status);
        Keyspace {
            name: name.to_owned(),
            home: status.home.clone(),
            leader: leader.map(|leader| leader.name.clone()),
            led_from: leader.map(|leader| leader.region.clone()),
            system: status.quorum_system.clone(),
            writes_per_second: pages.recent.summary().writes_per_second,
            store_bytes: status.store_bytes,
            no_writes: now.as_ref().map_or(Some("no leader"), |now| now.no_writes),
            take_over: status.take_over.as_ref().map(ToString::to_string),
            abstentions: now.map(|now| now.abstentions()).unwrap_or_default(),
            may_still_be_lost: outlook.map_or(
                Value::Null,
                |outlook| json!({ "phase1": outlook.phase1.slack, "phase2": outlook.phase2.slack }),
            ),
            unserved: None,
            failed: false,
        }
    }

    fn closed(name: String, reason: String, failed: bool) -> Keyspace {
        Keyspace {
            name,
            unserved: Some(reason),
            failed,
            ..Keyspace::default()
        }
    }
}
