//! Describes the connections between nodes that fail, and tells nodes that are cut off from those that are down.

use std::collections::{BTreeMap, BTreeSet};

use control::verdict::Verdict;
use quorum::NodeId;
use status::{NodeStatus, put_repair_first};

use super::cluster_status::ClusterStatus;
use super::verdict::abbreviate;

/// Returns the statuses of the members that run.
fn running(live: &ClusterStatus) -> impl Iterator<Item = &NodeStatus> {
    let statuses = live.nodes.iter().map(|(_, status)| status);
    statuses.filter(|status| status.recovered && status.may_stop.is_none())
}

/// Returns the members that have responded to this command, whether or not their peers reach them.
pub(crate) fn running_nodes(live: &ClusterStatus) -> BTreeSet<NodeId> {
    running(live).map(|status| status.node).collect()
}

/// Corrects a node's verdict, which takes every peer that the node does not reach for down.
pub fn correct_verdict(live: &ClusterStatus, verdict: &mut Verdict) {
    let nodes = running_nodes(live);
    verdict.correct_causes(&nodes);
    let members = live.newest().members().iter();
    let cut_off = members.filter(|member| nodes.contains(&member.node) && verdict.down.contains(&member.name));
    let cut_off = Vec::from_iter(cut_off.map(|member| member.name.as_str()));
    if let Some(advice) = &mut verdict.recovery_advice {
        *advice = put_repair_first(advice, &verdict.down, &cut_off);
    }
}

/// Returns a sentence for each cause for which nodes cannot connect to members.
#[must_use]
pub fn describe_errors(live: &ClusterStatus) -> Vec<String> {
    let mut causes: BTreeMap<_, BTreeMap<_, BTreeSet<String>>> = BTreeMap::new();
    for status in running(live) {
        for member in &status.members {
            if let Some(error) = &member.connection_error {
                let targets = causes.entry((&error.message, error.remedy())).or_default();
                let target = (member.node, format!("{} at {}", member.name, error.address));
                targets.entry(target).or_default().insert(status.name.clone());
            }
        }
    }

    let sentences = causes.into_iter().map(|((message, remedy), targets)| {
        let mut by_callers: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for ((_, target), callers) in targets {
            by_callers.entry(Vec::from_iter(callers)).or_default().push(target);
        }
        let clauses = by_callers.iter();
        let clauses = clauses
            .map(|(callers, targets)| format!("{} cannot connect to {}", abbreviate(callers), targets.join(" or ")));
        let remedy = remedy.map(|remedy| format!(". {remedy}")).unwrap_or_default();
        format!("{}: {message}{remedy}", Vec::from_iter(clauses).join("; "))
    });
    sentences.collect()
}
