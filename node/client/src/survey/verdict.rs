//! Fetches the verdict over all keyspaces, and describes it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use control::verdict::{AbsentMember, KeyspaceVerdict, State, Verdict};
use settings::keyspace::DEFAULT;
use status::MigrationStatus;

use super::cluster_status::ClusterStatus;
use super::connections::correct_verdict;
use crate::admin_http::{RequestError, get, split_keyspace};

/// The summary line names at most this many keyspaces.
const MAX_NAMES: usize = 3;

pub(super) const CANNOT_ELECT: &str = "NO LEADER CAN BE ELECTED";

/// The reason why there is no verdict.
#[derive(Debug, thiserror::Error)]
pub enum VerdictError {
    /// No node was available to ask.
    #[error("no member of a cluster responds")]
    NoMember,
    /// The node that serves the console has no verdict.
    #[error("this node is starting, catching up or removed")]
    NotCurrent,
    /// The request has failed.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The response is not a verdict.
    #[error("invalid verdict: {0}")]
    Invalid(#[from] serde_json::Error),
}

/// Returns the verdict of the node at `endpoint`.
pub fn fetch_from(endpoint: &str, timeout: Duration) -> Result<Verdict, VerdictError> {
    let text = get(split_keyspace(endpoint).0, "/v1/verdict", timeout)?;
    Ok(serde_json::from_str(&text)?)
}

/// Returns the verdict of the best informed node that gives one. That node has a leader, and reaches the most members.
/// Without any leader, a node with an unfinished recovery comes first, because the others may not know of it.
pub fn fetch(live: &ClusterStatus, timeout: Duration) -> Result<Verdict, VerdictError> {
    let (mut nodes, has_leader) = (Vec::from_iter(&live.nodes), live.leader().is_some());
    nodes.sort_by_key(|(_, status)| {
        let is_leader = status.leader == Some(status.node);
        let is_recovering = status.recovery.as_ref().is_some_and(|recovery| !recovery.finished);
        let connected = status.connected_nodes().len();
        Reverse((is_recovering && !has_leader, status.can_commit(), connected, is_leader))
    });
    let mut last_error = VerdictError::NoMember;
    for (endpoint, _) in nodes {
        match fetch_from(endpoint, timeout) {
            Ok(mut verdict) => {
                correct_verdict(live, &mut verdict);
                return Ok(verdict);
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Describes the keyspaces that are not known to work, if there are any.
pub(super) fn describe_failure(verdict: &Verdict) -> Option<String> {
    let default_works = verdict.keyspace(DEFAULT).is_some_and(|it| it.state == State::Working);
    match verdict.state {
        State::Working => None,
        // Scripts wait for the first two words, also while the replicas of a keyspace send no reports.
        State::Unknown if default_works => Some(format!("writes work in default, but {}", verdict.summary)),
        State::Unknown => Some(format!("UNKNOWN whether writes work ({})", verdict.summary)),
        State::Stopped => Some(format!("WRITES DO NOT WORK ({})", verdict.summary)),
    }
}

/// Says whether writes work in a keyspace, or how far its migration is.
pub fn describe_writes(keyspace: &KeyspaceVerdict, migration: Option<&MigrationStatus>) -> String {
    let cause = keyspace
        .write_blocker
        .as_deref()
        .or(keyspace.cause.as_deref())
        .unwrap_or_default();
    match keyspace.state {
        State::Working => migration.map_or_else(|| "writes work".to_owned(), MigrationStatus::to_string),
        State::Unknown => format!("UNKNOWN ({cause})"),
        State::Stopped => format!("WRITES DO NOT WORK ({cause})"),
    }
}

pub(crate) fn absent(keyspace: &KeyspaceVerdict) -> impl Iterator<Item = &AbsentMember> {
    keyspace.absent.iter()
}

/// Returns one line for each reason not to vote, with the affected members.
pub fn describe_abstentions(keyspace: &KeyspaceVerdict) -> Vec<String> {
    let mut names: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for member in absent(keyspace) {
        names.entry(member.abstention).or_default().push(&member.name);
    }
    let lines = names
        .iter()
        .filter_map(|(reason, names)| Some(format!("{} {}", (*reason)?.heading(), names.join(", "))));
    lines.collect()
}

/// Lists the first few names, and counts the others.
#[must_use]
pub fn abbreviate(names: &[String]) -> String {
    match names.split_at_checked(MAX_NAMES) {
        Some((first, others)) if !others.is_empty() => format!("{} and {} more", first.join(", "), others.len()),
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_line_starts_with_writes_work_only_if_default_works_and_nothing_has_stopped() {
        for (default, state, expected) in [
            ("working", "unknown", "writes work in default, but SUMMARY"),
            ("unknown", "unknown", "UNKNOWN whether writes work (SUMMARY)"),
            ("working", "stopped", "WRITES DO NOT WORK (SUMMARY)"),
        ] {
            let keyspaces = [json!({ "name": "default", "state": default, "voting": [] })];
            let verdict =
                json!({ "state": state, "summary": "SUMMARY", "weakest": [], "down": [], "keyspaces": keyspaces });
            let verdict: Verdict = serde_json::from_value(verdict).expect("a verdict");
            assert_eq!(describe_failure(&verdict).as_deref(), Some(expected));
        }
    }
}
