//! Decides whether a node may stop while some member runs a version without maintenance permits, or while requests for a
//! permit fail.
//!
//! In both cases, no permit can be recorded in the log, so the command applies the rules for permits (V2, V3)
//! itself. It considers a member available if the member is ready and the keyspace's leader is in contact with it. If a
//! leader's status is unavailable, the draining node's own connections are used instead.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use client::survey::admin::{fetch, get};
use client::survey::cluster_status::ClusterStatus;
use quorum::NodeId;
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, NodeStatus};
use storage::machine::{LogAvailability, MaintenancePermits, PermitKind};

use super::permit::{DrainingNode, PermitDecision};

/// Timeout for requests to other nodes.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// Decides whether the node may stop now. `own` is its status in the keyspace `default`.
pub(super) fn decide(departure: &DrainingNode<'_>, own: NodeStatus, kind: PermitKind) -> Result<PermitDecision> {
    let me = own.node;
    let mut live = ClusterStatus::from_statuses(vec![(departure.endpoint.to_owned(), own)], Vec::new())?;
    live.discover_members(PEER_TIMEOUT);
    let is_away = |(endpoint, other): &&(String, NodeStatus)| {
        // If several nodes start draining at the same time, the one with the lowest number goes first.
        let yields = kind == PermitKind::Taken && other.draining && other.node > me;
        !yields && !matches!(fetch(endpoint, "/readyz", PEER_TIMEOUT), Ok((200, _)))
    };
    let away: BTreeSet<u64> = live.nodes[1..]
        .iter()
        .filter(is_away)
        .map(|(_, other)| other.node)
        .collect();

    let listed = departure.fetch("/v1/keyspaces")?;
    let listed: Vec<KeyspaceStatus> = listed
        .and_then(|page| serde_json::from_str(&page).ok())
        .unwrap_or_default();
    let served = listed
        .iter()
        .filter(|row| row.name != DEFAULT && row.deleted.is_none() && row.unserved.is_none() && !row.remote);
    let mut availabilities = Vec::new();
    for log in [DEFAULT].into_iter().chain(served.map(|row| row.name.as_str())) {
        let pages = if log == DEFAULT {
            String::new()
        } else {
            format!("/keyspaces/{log}")
        };
        let own = departure.status(&pages)?;
        let view = leader_status(&live, &own, &pages).unwrap_or(own);
        let members = view.members.iter().map(|member| member.node);
        let heard = members.filter(|node| view.votes(*node) && !away.contains(node));
        availabilities.push(LogAvailability {
            log: log.to_owned(),
            configurations: view.active_configurations(),
            heard: view.can_commit().then(|| heard.map(NodeId).collect()),
        });
    }
    Ok(match MaintenancePermits::default().check(NodeId(me), &availabilities) {
        Ok(()) => PermitDecision::Granted,
        Err(reason) => PermitDecision::Wait(reason.to_string()),
    })
}

/// Returns the status of the draining node's leader in one keyspace. `pages` is the URL prefix of that keyspace.
fn leader_status(live: &ClusterStatus, own: &NodeStatus, pages: &str) -> Option<NodeStatus> {
    let mut others = live.nodes[1..].iter();
    let (endpoint, _) = others.find(|(_, other)| Some(other.node) == own.leader)?;
    serde_json::from_str(&get(endpoint, &format!("{pages}/v1/status"), PEER_TIMEOUT).ok()?).ok()
}
