//! The followers that could not take over a continuous backup.

use std::collections::BTreeSet;

use settings::keyspace::DEFAULT;
use status::Role;

use super::{Finding, Survey};

/// The number of keyspaces that a finding names.
const MAX_NAMES: usize = 3;

/// Finds one problem for each follower and bucket. The comparison of the settings has those of all keyspaces, also from
/// nodes whose admin ports cannot be reached. The status of a node that it lacks covers the selected keyspace.
pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let (mut findings, mut named) = (Vec::new(), BTreeSet::new());
    let selected = survey.selected().unwrap_or(DEFAULT);
    for failure in survey.settings.iter().flat_map(|settings| &settings.bucket_errors) {
        if failure.keyspaces.contains(selected) {
            named.insert(failure.node.as_str());
        }
        findings.push(finding(&failure.node, &list(&failure.keyspaces), &failure.error));
    }

    // A follower repeats its leader's error, so an error is its own only if the leader has none.
    let leader = survey.live.leader().and_then(|leader| leader.backup.as_ref());
    let leader_archives = leader.is_some_and(|backup| backup.error.is_none());
    for (_, status) in survey.live.nodes.iter().filter(|(_, it)| it.role != Role::Leader) {
        let Some(backup) = &status.backup else {
            continue;
        };
        let own_error = backup.error.as_ref().filter(|_| leader_archives);
        if let Some(error) = backup.access_error.as_ref().or(own_error)
            && named.insert(&status.name)
        {
            findings.push(finding(&status.name, selected, error));
        }
    }
    findings
}

fn finding(node: &str, keyspaces: &str, error: &str) -> Finding {
    let text = format!("backup of {keyspaces} WOULD FAIL IF {node} LED: {error}");
    Finding::warning("A failover could stop the backup.", text)
}

fn list(keyspaces: &BTreeSet<String>) -> String {
    let names = Vec::from_iter(keyspaces.iter().take(MAX_NAMES).map(String::as_str)).join(", ");
    match keyspaces.len().saturating_sub(MAX_NAMES) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}
