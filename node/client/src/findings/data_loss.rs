//! Whether the nodes that are down may have the only copies of acknowledged writes.

use std::collections::{BTreeMap, BTreeSet};

use control::verdict::{KeyspaceVerdict, Reason};
use quorum::{Configuration, NodeId, Phase, Voters};
use status::{Abstention, NodeStatus};

use super::{Finding, Level, Survey};
use crate::survey::connections::running_nodes;
use crate::survey::verdict::{abbreviate, absent};

pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    // A node that has responded has its disk, and a recovery has already reported what it loses.
    let running = running_nodes(survey.live);
    let Some(verdict) = survey
        .verdict
        .ok()
        .filter(|_| survey.live.most_current().recovery.is_none())
    else {
        return Vec::new();
    };
    let logs = BTreeMap::from_iter(survey.logs());
    let keyspaces = verdict.keyspaces.iter();
    let keyspaces = keyspaces.filter(|it| survey.selected().is_none_or(|name| name == it.name));
    // A new cluster whose nodes are still starting has no writes.
    let keyspaces = keyspaces.filter(|_| survey.live.chosen() > 0).map(|keyspace| {
        let status = logs.get(keyspace.name.as_str()).copied();
        (
            keyspace,
            status.map(NodeStatus::active_configurations).unwrap_or_default(),
        )
    });
    let lines = describe(keyspaces, &running).into_iter();
    Vec::from_iter(lines.map(|text| match survey.isolated_node() {
        Some(_) => Finding::warning("If the other nodes have failed.", text),
        None => Finding::new(Level::Bad, "Acknowledged writes are at risk.", text),
    }))
}

/// Returns a line for each set of missing nodes that contains a phase 2 quorum of keyspaces that have stopped. Each
/// keyspace comes with its configurations, if they are known. The nodes in `running` do not count as missing.
pub fn describe<'v>(
    keyspaces: impl Iterator<Item = (&'v KeyspaceVerdict, Vec<Configuration>)>,
    running: &BTreeSet<NodeId>,
) -> Vec<String> {
    let mut affected: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (keyspace, configurations) in keyspaces {
        if let Some(holders) = sole_holders(keyspace, &configurations, running) {
            affected.entry(holders).or_default().push(keyspace.name.clone());
        }
    }
    Vec::from_iter(affected.into_iter().map(|((names, hazard), keyspaces)| {
        let accepted = hazard.map(|hazard| format!(". The quorum system has this risk: {hazard}"));
        format!(
            "DATA AT RISK: the newest acknowledged writes of {} may exist only on {}, which can commit without the \
             others. They are lost if those disks do not return{}",
            abbreviate(&keyspaces),
            names.join(", "),
            accepted.unwrap_or_default()
        )
    }))
}

/// Returns the names of the missing nodes if they contain a phase 2 quorum, and the hazard that they cover, if any.
fn sole_holders(
    keyspace: &KeyspaceVerdict,
    configurations: &[Configuration],
    running: &BTreeSet<NodeId>,
) -> Option<(Vec<String>, Option<String>)> {
    // A leader has every acknowledged write, and so does any phase 1 quorum.
    if keyspace.reason != Some(Reason::NoQuorum) || keyspace.can_elect == Some(true) {
        return None;
    }
    let missing = Vec::from_iter(absent(keyspace).filter(|member| match member.abstention {
        None => !running.contains(&member.node),
        Some(reason) => matches!(reason, Abstention::NoState | Abstention::Replaced),
    }));
    let is_missing = |node: NodeId| missing.iter().any(|member| member.node == node);
    let commits = |configuration: &&Configuration| {
        Voters::new(std::slice::from_ref(*configuration), is_missing).has_quorum(Phase::Two)
    };
    let committing = configurations.iter().find(commits);
    let has_no_replica = configurations.is_empty() && keyspace.voting.is_empty() && !missing.is_empty();
    if committing.is_none() && !has_no_replica {
        return None;
    }

    let hazard = committing.and_then(|configuration| {
        let node = |index: u8| configuration.members()[usize::from(index)].node;
        let mut hazards = configuration.hazards_with_regions().into_iter();
        hazards.find(|hazard| hazard.unit.members.iter().map(node).all(is_missing))
    });
    let names = missing.iter().map(|member| member.name.clone());
    Some((names.collect(), hazard.map(|hazard| hazard.to_string())))
}
