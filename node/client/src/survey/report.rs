//! Converts the statuses of a log's nodes into the input of the verdict.

use std::collections::BTreeMap;

use control::verdict::ReplicaReport;
use quorum::{Configuration, Member, NodeId, Phase};
use status::{Abstention, NodeStatus, short_of_votes};

use super::cluster_status::ClusterStatus;

/// Returns the status of the leader, or else of the node that reaches the most members.
pub(super) fn best_view(live: &ClusterStatus) -> &NodeStatus {
    let statuses = live.nodes.iter().map(|(_, status)| status);
    let best_connected = || statuses.max_by_key(|status| status.connected_nodes().len());
    live.leader().or_else(best_connected).unwrap_or(&live.nodes[0].1)
}

/// Merges the statuses into the report that one replica with all their knowledge would give.
pub(super) fn merge(live: &ClusterStatus) -> ReplicaReport {
    let (view, missing) = (best_view(live), live.missing_members());
    let mut configurations = view.active_configurations();
    if configurations
        .last()
        .is_none_or(|known| known.epoch() < live.newest().epoch())
    {
        configurations.push(live.newest().clone());
    }
    // A status has the connections only to the members of its newest configuration.
    let is_up = |member: &Member| {
        view.member(member.node)
            .map_or(!missing.contains(&member), |known| known.connected)
    };
    // Other nodes may not know the highest ballot yet.
    let led = live
        .nodes
        .iter()
        .map(|(_, status)| status)
        .filter(|status| status.leader.is_some());
    let led = led.max_by_key(|status| (status.ballot_round, status.leader == Some(status.node)));
    let mut merged = led.unwrap_or(view).clone();
    merged.abstaining = abstaining(live);
    let abstains = |member: &Member| merged.abstention(member.node).is_some_and(Abstention::blocks_commits);
    merged.short_of_votes |= configurations
        .iter()
        .any(|known| short_of_votes(known, Phase::Two, is_up, abstains));
    let members = configurations.iter().flat_map(Configuration::members);
    let connected = members.filter(|member| is_up(member)).map(|member| member.node);
    ReplicaReport {
        configurations: configurations.iter().map(|known| known.proposal().clone()).collect(),
        ..merged.report_with(connected.collect())
    }
}

/// Returns the members that any node reports as not voting, each with the reason. If a member has responded itself, its
/// own report about its disk and about serving the keyspace takes precedence, because that report is the most recent.
fn abstaining(live: &ClusterStatus) -> BTreeMap<NodeId, Abstention> {
    let statuses = || live.nodes.iter().map(|(_, status)| status);
    let current = || statuses().filter(|status| !live.is_earlier_incarnation(status));
    let has_answered = |node| current().any(|status| status.node == node);
    let reported = current().flat_map(|status| &status.abstaining);
    let reported = reported
        .filter(|(node, reason)| !has_answered(**node) || matches!(reason, Abstention::Replaced | Abstention::Silent));
    let own = current().filter_map(|status| Some((status.node, status.abstention(status.node)?)));
    let mut abstaining = BTreeMap::new();
    for (node, reason) in reported.map(|(node, reason)| (*node, *reason)).chain(own) {
        // If a member has several reasons, the first in the enum's order is the most informative.
        let known = abstaining.entry(node).or_insert(reason);
        *known = reason.min(*known);
    }
    abstaining
}
