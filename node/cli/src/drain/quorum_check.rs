//! Decides whether a node may stop while its requests for a permit fail, for example because the token is wrong.
//!
//! No permit can be recorded in the log then, so the command applies the rules for permits (V2, V3) itself. It
//! considers a member available if the member is ready, and both the keyspace's leader and the draining node are in
//! contact with it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use client::admin_http::{fetch, get};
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
    let away: BTreeSet<NodeId> = live.nodes[1..]
        .iter()
        .filter(is_away)
        .map(|(_, other)| other.node)
        .collect();

    let listed: Vec<KeyspaceStatus> = serde_json::from_str(&departure.fetch("/v1/keyspaces")?).unwrap_or_default();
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
        let leader = leader_status(&live, &own, &pages);
        let view = leader.as_ref().unwrap_or(&own);
        let heard = voting_members(&own, view).filter(|node| !away.contains(node));
        availabilities.push(LogAvailability {
            log: log.to_owned(),
            configurations: view.active_configurations(),
            heard: view.can_commit().then(|| heard.collect()),
        });
    }
    Ok(match MaintenancePermits::default().check(me, &availabilities) {
        Ok(()) => PermitDecision::Granted,
        Err(reason) => PermitDecision::Wait(reason.to_string()),
    })
}

/// Returns the members that vote. Either status may be outdated, so the one that makes the draining node more necessary
/// counts: a node that does not vote may always stop (V2).
fn voting_members(own: &NodeStatus, leader: &NodeStatus) -> impl Iterator<Item = NodeId> {
    let members = leader.members.iter().map(|member| member.node);
    members.filter(|node| {
        if *node == own.node {
            own.votes(*node) || leader.votes(*node)
        } else {
            leader.votes(*node) && (own.votes(*node) || own.member(*node).is_none())
        }
    })
}

/// Returns the status of the draining node's leader in one keyspace. `pages` is the URL prefix of that keyspace.
fn leader_status(live: &ClusterStatus, own: &NodeStatus, pages: &str) -> Option<NodeStatus> {
    let mut others = live.nodes[1..].iter();
    let (endpoint, _) = others.find(|(_, other)| Some(other.node) == own.leader)?;
    serde_json::from_str(&get(endpoint, &format!("{pages}/v1/status"), PEER_TIMEOUT).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use status::MemberStatus;

    use super::*;

    fn status(node: u64, disconnected: u64) -> NodeStatus {
        let member = |node| MemberStatus {
            node: NodeId(node),
            connected: node != disconnected,
            ..MemberStatus::default()
        };
        let mut status = NodeStatus {
            node: NodeId(node),
            members: (1..=3).map(member).collect(),
            ..NodeStatus::default()
        };
        status.disk.enough = true;
        status
    }

    #[test]
    fn an_outdated_status_does_not_let_a_needed_node_stop() {
        for (own, leader) in [(3, 0), (0, 3), (3, 2)] {
            assert_eq!(
                Vec::from_iter(voting_members(&status(2, own), &status(1, leader))),
                [NodeId(1), NodeId(2)]
            );
        }
    }
}
