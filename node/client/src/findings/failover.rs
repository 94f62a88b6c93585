//! The finding that says how the loss of the leader's machine would be detected.

use std::collections::BTreeMap;

use quorum::{Member, NodeId};
use status::{HostProbeState, NodeStatus, Role};

use super::{Finding, Survey};
use crate::survey::cluster_status::ClusterStatus;

/// What the command knows about the host probes of a possible successor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Probes {
    Armed,
    /// They would not start an election. The text is the reason, which the names of the nodes complete.
    Ineffective(&'static str),
    Unknown,
}

impl Probes {
    fn of(follower: &NodeStatus) -> Probes {
        Probes::Ineffective(match follower.host_probe {
            Some(HostProbeState::Armed) => return Probes::Armed,
            Some(HostProbeState::Pending | HostProbeState::Other) | None => return Probes::Unknown,
            Some(HostProbeState::Blocked) => "TCP to its peer port is blocked from",
            Some(HostProbeState::Intercepted) => "a gateway or proxy answers the host probes of",
            Some(HostProbeState::Suspended) => "after a short outage, host probes are suspended on",
            Some(HostProbeState::NoDirectPath) => "there is no direct path to it from",
            Some(HostProbeState::Off) => "host probes are off on",
        })
    }
}

/// Finds nothing if there is no working leader, or nothing is known about a possible successor.
pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let keyspace = survey
        .selected()
        .or((!survey.keyspaces.is_empty()).then_some("default"));
    let scope = keyspace.map_or(String::new(), |name| format!(" of {name}"));
    Vec::from_iter(describe(survey.live).map(|text| Finding::note("Failover.", format!("failover{scope}: {text}"))))
}

fn describe(live: &ClusterStatus) -> Option<String> {
    let current = live.most_current();
    let leader = current.leader.filter(|_| current.healthy)?;
    let mut successors: BTreeMap<Probes, Vec<&str>> = BTreeMap::new();
    for member in live.newest().members() {
        if let Some(probes) = successor_probes(live, leader, member) {
            successors.entry(probes).or_default().push(&member.name);
        }
    }

    // One armed successor is enough, because the others grant its pre-vote once they have missed a heartbeat.
    if let Some(armed) = successors.get(&Probes::Armed) {
        let sources = match successors.len() {
            1 => String::new(),
            _ => format!(" from {}", armed.join(", ")),
        };
        let wait = if current.reads.leases {
            "; the election waits for reads.lease to expire"
        } else {
            ""
        };
        return Some(format!(
            "host probes{sources} would detect the loss of the leader's machine{wait}"
        ));
    }

    let reasons = Vec::from_iter(successors.iter().filter_map(|(probes, names)| match probes {
        Probes::Ineffective(reason) => Some(format!("{reason} {}", names.join(", "))),
        Probes::Armed | Probes::Unknown => None,
    }));
    if reasons.is_empty() {
        return None;
    }
    let exception = successors.get(&Probes::Unknown).map_or(String::new(), |names| {
        format!(", unless host probes work on {}", names.join(", "))
    });
    Some(format!(
        "the election timeout would detect the loss of the leader's machine ({}){exception}",
        reasons.join("; ")
    ))
}

/// Returns the probes of `member`, or `None` if it could not succeed `leader` now.
fn successor_probes(live: &ClusterStatus, leader: NodeId, member: &Member) -> Option<Probes> {
    let (current, node) = (live.most_current(), member.node);
    if node == leader || !member.role.leads() || current.abstaining.contains_key(&node) {
        return None;
    }
    let mut statuses = live.nodes.iter().map(|(_, status)| status);
    match statuses.find(|status| status.node == node && !live.is_earlier_incarnation(status)) {
        Some(status) if status.abstaining.contains_key(&node) => None,
        Some(status) if status.role == Role::Follower && status.leader == Some(leader) => Some(Probes::of(status)),
        // Only the leader knows that a member which the command cannot reach does not follow it.
        None if current.node == leader && !current.connected_nodes().contains(&node) => None,
        _ => Some(Probes::Unknown),
    }
}

#[cfg(test)]
mod tests {
    use HostProbeState::{Armed, Blocked, Intercepted, NoDirectPath, Off, Pending, Suspended};
    use quorum::Proposal;
    use serde_json::json;
    use status::{Abstention, ConfigurationStatus, MemberStatus};

    use super::*;

    const LOSS: &str = "would detect the loss of the leader's machine";

    /// Returns the statuses of the leader n1, and of one follower for each state.
    fn cluster(states: &[Option<HostProbeState>]) -> Vec<NodeStatus> {
        let nodes = 1..=states.len() + 1;
        let members = Vec::from_iter(nodes.map(|node| {
            let name = format!("n{node}");
            json!({"node": node, "name": name, "region": "eu", "address": format!("{name}:7400")})
        }));
        let configuration: Proposal = serde_json::from_value(json!({"member": members})).unwrap();
        let members = &configuration.members;
        let connected = |member: &Member| MemberStatus {
            node: member.node,
            connected: true,
            ..MemberStatus::default()
        };
        let status = |(member, state): (&Member, &Option<HostProbeState>)| NodeStatus {
            node: member.node,
            role: if member.node == NodeId(1) {
                Role::Leader
            } else {
                Role::Follower
            },
            leader: Some(NodeId(1)),
            healthy: true,
            host_probe: *state,
            members: members.iter().map(connected).collect(),
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration: configuration.clone(),
            }],
            ..NodeStatus::default()
        };
        members
            .iter()
            .zip([&None].into_iter().chain(states))
            .map(status)
            .collect()
    }

    fn live(endpoint: &str, statuses: &[NodeStatus]) -> ClusterStatus {
        let nodes = statuses.iter().map(|status| (endpoint.to_owned(), status.clone()));
        ClusterStatus::from_statuses(nodes.collect(), Vec::new()).unwrap()
    }

    fn line(statuses: &[NodeStatus]) -> Option<String> {
        describe(&live("n1:7480", statuses))
    }

    fn by_timeout(details: &str) -> Option<String> {
        Some(format!("the election timeout {LOSS} {details}"))
    }

    #[test]
    fn one_armed_successor_is_enough() {
        assert_eq!(line(&cluster(&[Some(Armed); 2])), Some(format!("host probes {LOSS}")));
        for other in [Some(Blocked), Some(Intercepted), Some(Pending), None] {
            let expected = format!("host probes from n3 {LOSS}");
            assert_eq!(line(&cluster(&[other, Some(Armed)])), Some(expected));
        }
    }

    #[test]
    fn each_reason_names_its_nodes() {
        for (state, reason) in [
            (Some(Blocked), "TCP to its peer port is blocked from"),
            (Some(Intercepted), "a gateway or proxy answers the host probes of"),
            (Some(Suspended), "after a short outage, host probes are suspended on"),
            (Some(NoDirectPath), "there is no direct path to it from"),
            (Some(Off), "host probes are off on"),
        ] {
            assert_eq!(line(&cluster(&[state; 2])), by_timeout(&format!("({reason} n2, n3)")));
        }
        assert_eq!(
            line(&cluster(&[Some(Off), Some(Blocked)])),
            by_timeout("(TCP to its peer port is blocked from n3; host probes are off on n2)")
        );
    }

    #[test]
    fn an_armed_node_that_cannot_lead_does_not_count() {
        let expected = by_timeout("(host probes are off on n2)");
        for reporter in [0, 2] {
            let mut statuses = cluster(&[Some(Off), Some(Armed)]);
            statuses[reporter].abstaining.insert(NodeId(3), Abstention::DiskFull);
            assert_eq!(line(&statuses), expected);
        }
        let mut statuses = cluster(&[Some(Off), Some(Armed)]);
        for status in &mut statuses {
            status.configurations[0].configuration.members[2].role = quorum::Role::Learner;
        }
        assert_eq!(line(&statuses), expected);
    }

    #[test]
    fn a_successor_in_an_unknown_state_may_be_armed() {
        let expected = by_timeout("(host probes are off on n2), unless host probes work on n3");
        assert_eq!(line(&cluster(&[Some(Off), Some(Pending)])), expected);

        let mut statuses = cluster(&[Some(Off), Some(Armed)]);
        statuses[2].leader = Some(NodeId(2));
        assert_eq!(line(&statuses), expected);
        assert_eq!(line(&statuses[..2]), expected);

        statuses[1].members[2].connected = false;
        assert_eq!(line(&statuses[1..2]), expected);
        statuses[0].members[2].connected = false;
        assert_eq!(line(&statuses[..2]), by_timeout("(host probes are off on n2)"));
    }

    #[test]
    fn there_is_no_line_without_a_working_leader_or_a_known_successor() {
        assert_eq!(line(&cluster(&[])), None);
        assert_eq!(line(&cluster(&[Some(Pending); 2])), None);
        let mut statuses = cluster(&[Some(Armed); 2]);
        assert_eq!(line(&statuses[..1]), None);
        statuses[0].healthy = false;
        assert_eq!(line(&statuses), None);
        statuses.iter_mut().for_each(|status| status.leader = None);
        assert_eq!(line(&statuses), None);
    }

    #[test]
    fn the_line_mentions_the_wait_for_a_lease() {
        let mut statuses = cluster(&[Some(Armed); 2]);
        statuses[0].reads.leases = true;
        let expected = format!("host probes {LOSS}; the election waits for reads.lease to expire");
        assert_eq!(line(&statuses), Some(expected));
    }

    #[test]
    fn a_state_of_a_newer_version_counts_as_unknown() {
        let mut statuses = cluster(&[Some(Off), Some(Armed)]);
        let mut newer = json!(statuses[2]);
        newer["host_probe"] = json!("a_future_state");
        statuses[2] = serde_json::from_value(newer).unwrap();
        assert_eq!(
            line(&statuses),
            by_timeout("(host probes are off on n2), unless host probes work on n3")
        );
    }
}
