//! The table of nodes, which has a row for each given endpoint and for each member.

use client::admin_http::RequestError;
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use quorum::NodeId;
use serde::Serialize;
use status::{Abstention, MemoryStatus, NodeStatus, Role};
use tabled::Tabled;

use crate::node_names::{NodeNames, node_cell};

const OLD_DATA_DIRECTORY: &str = "does not vote: old data directory, from an earlier membership";
const UNREACHABLE: &str = "unreachable";
const NOT_SERVING: &str = "not serving: see below";
const NO_ENDPOINT: &str = "-";

#[derive(Tabled)]
#[tabled(rename_all = "lowercase")]
pub(super) struct NodeRow {
    /// The node, if it is known.
    #[tabled(skip)]
    id: Option<NodeId>,
    endpoint: String,
    node: String,
    region: String,
    role: String,
    leader: String,
    ballot: String,
    epoch: String,
    chosen: String,
    applied: String,
    lag: String,
    #[tabled(rename = "memory/budget")]
    memory: String,
    pub(super) health: String,
}

impl NodeRow {
    pub(super) fn new(endpoint: &str, response: &Result<String, RequestError>) -> NodeRow {
        match response.as_deref().map(serde_json::from_str::<NodeStatus>) {
            Ok(Ok(status)) => NodeRow::from_status(endpoint, &status),
            Ok(Err(_)) => NodeRow::without_status(endpoint, "not a synod node"),
            Err(error) if error.is_placed_elsewhere() => {
                NodeRow::without_status(endpoint, "outside the keyspace's regions")
            }
            Err(error) if error.unavailable_reason().is_some() => NodeRow::without_status(endpoint, NOT_SERVING),
            Err(_) => NodeRow::without_status(endpoint, UNREACHABLE),
        }
    }

    pub(super) fn from_status(endpoint: &str, status: &NodeStatus) -> NodeRow {
        let names = NodeNames::of(status);
        let leader = status
            .leader
            .map_or_else(|| "none".to_owned(), |leader| names.by_number(leader));
        let health = match status.errors().first() {
            Some(error) => error.trim_start_matches("etcdserver: ").to_owned(),
            None if !status.recovered => "starting".to_owned(),
            None if !status.alarms.is_empty() => format!("alarm {}", status.alarms.join(", ")),
            None if status.member(status.node).is_some_and(|member| member.slow) => {
                "slow: avoids leadership".to_owned()
            }
            None => "ok".to_owned(),
        };
        let health = match status.abstention(status.node) {
            Some(Abstention::DiskFull) if status.commits_only_deletions() => "its disk is full".to_owned(),
            // A disk becomes trusted as soon as there is a leader, so a missing leader is the more useful message.
            Some(reason) if reason != Abstention::Untrusted || status.leader.is_some() => format_abstention(reason),
            _ => health,
        };
        let health = match (status.may_stop, status.needed_by.as_deref()) {
            (Some(_), Some([])) => "removed: may be switched off".to_owned(),
            (Some(_), Some(keyspaces)) => format!("removed, but STILL NEEDED by {}", keyspaces.join(", ")),
            (Some(_), None) => "removed".to_owned(),
            (None, _) => health,
        };
        let health = if status.draining { "draining".to_owned() } else { health };
        let health = match (&status.snapshot_trouble, &status.catching_up) {
            (Some(problem), _) => format!("CANNOT CATCH UP: {problem}"),
            (None, Some(copy)) => format!("catching up: snapshot {} %", copy.percent),
            (None, None) => health,
        };
        NodeRow {
            id: Some(status.node),
            endpoint: endpoint.to_owned(),
            node: node_cell(&status.name, status.node),
            region: status.region.clone(),
            role: role(status).to_owned(),
            leader,
            ballot: status.ballot.clone(),
            epoch: epoch(status),
            chosen: status.chosen.to_string(),
            applied: status.applied.to_string(),
            lag: status.lag().to_string(),
            memory: status.memory.map_or_else(|| "-".to_owned(), format_memory),
            health,
        }
    }

    fn without_status(endpoint: &str, health: &str) -> NodeRow {
        let dash = || "-".to_owned();
        NodeRow {
            id: None,
            endpoint: endpoint.to_owned(),
            node: dash(),
            region: dash(),
            role: dash(),
            leader: dash(),
            ballot: dash(),
            epoch: dash(),
            chosen: dash(),
            applied: dash(),
            lag: dash(),
            memory: dash(),
            health: health.to_owned(),
        }
    }
}

/// A member in the JSON output.
#[derive(Serialize)]
pub(super) struct MemberSummary {
    node: NodeId,
    name: String,
    region: String,
    /// The admin address, if it is known.
    endpoint: Option<String>,
    /// Whether the member has given its status.
    responded: bool,
    health: String,
}

/// Adds what the other nodes know: why they reject a node, and a row for each member that has given no status.
pub(super) fn complete(rows: &mut Vec<NodeRow>, live: &ClusterStatus, now: &Availability) {
    for (endpoint, status) in &live.nodes {
        let row = rows.iter_mut().find(|row| row.endpoint == *endpoint);
        if let Some((row, reason)) = row.zip(rejection(live, now, status)) {
            reason.clone_into(&mut row.health);
        }
    }

    for member in live.missing_members() {
        let health = match now.abstention(member.node) {
            Some(Abstention::Replaced) => OLD_DATA_DIRECTORY.to_owned(),
            Some(reason) => format_abstention(reason),
            None if now.down.contains(&member.node) => now.rejection(member.node).unwrap_or("down").to_owned(),
            None => "no response; the other nodes do not report it down".to_owned(),
        };
        // A failed endpoint at the member's likely address shares its row. Any other one keeps a row of its own.
        let has_failed = |row: &NodeRow| row.id.is_none() && [UNREACHABLE, NOT_SERVING].contains(&row.health.as_str());
        let is_own = |row: &NodeRow| has_failed(row) && live.missing_member_at(&row.endpoint) == Some(member.node);
        let index = rows.iter().position(is_own).unwrap_or(rows.len());
        if index == rows.len() {
            rows.push(NodeRow::without_status(NO_ENDPOINT, UNREACHABLE));
        }

        let row = &mut rows[index];
        row.id = Some(member.node);
        row.node = node_cell(&member.name, member.node);
        row.region.clone_from(&member.region);
        if row.health == UNREACHABLE || now.rejection(member.node).is_some() {
            row.health = health;
        }
    }
}

/// Returns all members, from rows that are [`complete`].
pub(super) fn list_members(rows: &[NodeRow], live: &ClusterStatus) -> Vec<MemberSummary> {
    let missing = live.missing_members();
    let members = live.newest().members().iter().filter_map(|member| {
        let row = rows.iter().find(|row| row.id == Some(member.node))?;
        Some(MemberSummary {
            node: member.node,
            name: member.name.clone(),
            region: member.region.clone(),
            endpoint: (row.endpoint != NO_ENDPOINT).then(|| row.endpoint.clone()),
            responded: missing.iter().all(|other| other.node != member.node),
            health: row.health.clone(),
        })
    });
    members.collect()
}

/// Returns why the other members reject a node, which its own status does not show.
fn rejection<'a>(live: &ClusterStatus, now: &'a Availability, status: &NodeStatus) -> Option<&'a str> {
    let is_needed = status.needed_by.as_ref().is_some_and(|keyspaces| !keyspaces.is_empty());
    if live.is_earlier_incarnation(status) && !is_needed {
        return Some(OLD_DATA_DIRECTORY);
    }
    now.rejection(status.node)
}

/// Formats the used part of the memory budget, and the budget.
fn format_memory(memory: MemoryStatus) -> String {
    format!("{}/{} MiB", memory.used_bytes >> 20, memory.budget_bytes >> 20)
}

fn format_abstention(reason: Abstention) -> String {
    format!("does not vote: {reason}")
}

/// Returns the role to display. "not a member", "learner" and "acceptor" take precedence over the node's role in the
/// current ballot, such as follower.
fn role(status: &NodeStatus) -> &'static str {
    let newest = status.newest().map(|newest| &newest.configuration.members);
    let member = newest.map(|members| members.iter().find(|member| member.node == status.node));
    match (member, status.role) {
        (Some(None), _) => "not a member",
        (Some(Some(member)), _) if !member.role.votes() => "learner",
        (Some(Some(member)), Role::Follower) if !member.role.leads() => "acceptor",
        _ => status.role.name(),
    }
}

/// Formats the epoch in force or, during a reconfiguration, the old and the new epoch.
fn epoch(status: &NodeStatus) -> String {
    match status.configurations.as_slice() {
        [before, after] => format!("{} > {}", before.configuration.epoch, after.configuration.epoch),
        _ => status.epoch.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use status::ConfigurationStatus;

    use super::*;

    #[test]
    fn a_row_names_the_leader_and_each_fault() {
        let status = NodeStatus {
            node: NodeId(2),
            name: "b".to_owned(),
            leader: Some(NodeId(1)),
            healthy: false,
            chosen: 9,
            applied: 7,
            ..NodeStatus::default()
        };
        let row = NodeRow::new("e", &Ok(serde_json::to_string(&status).expect("valid JSON")));
        assert_eq!(
            (row.node.as_str(), row.leader.as_str(), row.lag.as_str()),
            ("b (2)", "- (1)", "2")
        );
        assert_eq!(row.health, "no quorum");
        let mut learner = status;
        let text = "[[member]]\nnode = 2\nname = \"b\"\nregion = \"r\"\naddress = \"h:1\"\nrole = \"learner\"\n";
        learner.configurations.push(ConfigurationStatus {
            from_slot: 1,
            configuration: toml::from_str(text).expect("a proposal"),
        });
        learner.role = Role::Follower;
        assert_eq!(NodeRow::from_status("e", &learner).role, "learner");
        learner.node = NodeId(3);
        assert_eq!(NodeRow::from_status("e", &learner).role, "not a member");
        let failure = RequestError::Unsupported {
            endpoint: "e".to_owned(),
        };
        assert_eq!(NodeRow::new("e", &Err(failure)).health, "unreachable");
        assert_eq!(NodeRow::new("e", &Ok("{}".to_owned())).health, "not a synod node");
    }
}
