//! The recent slow writes of a cluster, as `synod top` shows them.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use client::admin_http::{fetch, split_keyspace};
use client::findings::slow_writes::remedy;
use client::survey::cluster_status::Endpoints;
use control::write_path::{Cause, Explanation, Stage, StageKind, VoterPath};
use status::slow_writes::{CauseGroup, PATH, SlowWrite, SlowWritesReport};

use crate::prefix_table::format_table;

/// How long a node may wait for the reports of its peers.
const PROCESSING_TIME: Duration = Duration::from_secs(5);

/// A cell lists at most this many names.
const MAX_NAMES: usize = 3;

/// Shorter stages are not listed.
const MIN_STAGE_MICROS: u64 = 500;

/// Returns the report of the first endpoint that has one. It covers the whole cluster.
pub(crate) fn fetch_report(nodes: &Endpoints, keyspace: Option<&str>, max_age: Duration) -> Result<SlowWritesReport> {
    nodes.trust.install();
    let filter = keyspace.map(|name| format!("&keyspace={name}")).unwrap_or_default();
    let path = format!("{PATH}?max_age_seconds={}{filter}", max_age.as_secs());
    let mut failures = Vec::new();
    for endpoint in &nodes.endpoints {
        let (node, _) = split_keyspace(endpoint);
        match fetch(node, &path, nodes.timeout.saturating_add(PROCESSING_TIME)) {
            Ok((200, json)) => return serde_json::from_str(&json).with_context(|| format!("{node}: invalid response")),
            Ok((code, body)) => failures.push(format!("{node}: HTTP status {code}: {}", body.trim())),
            Err(error) => failures.push(error.to_string()),
        }
    }
    bail!("{}", failures.join("; "))
}

/// Formats the table of causes.
pub(crate) fn format_causes(report: &SlowWritesReport) -> String {
    let period = match report.max_age_seconds {
        seconds if seconds.is_multiple_of(60) => format!("{} min", seconds / 60),
        seconds => format!("{seconds} s"),
    };
    let mut text = if report.causes.is_empty() {
        format!("no slow writes in the last {period}\n")
    } else {
        format!("slow writes in the last {period}, by cause\n")
    };
    for node in &report.missing {
        text += &format!("WARNING: the slow writes at {node} are not included: it does not respond\n");
    }
    if !report.causes.is_empty() {
        let header = ["writes", "median ms", "expected ms", "last", "at", "keyspace", "cause"];
        text += &format_table(header, report.causes.iter().map(cells));
    }
    text
}

/// Formats the table of causes, and then the median write and the remedy of each.
pub(crate) fn format_details(report: &SlowWritesReport) -> String {
    let details = report.causes.iter().map(|group| {
        let (cause, write) = (&group.cause, format_write(&group.median));
        format!("\n{cause}. {}\n{write}", remedy(cause))
    });
    format_causes(report) + &details.collect::<String>()
}

fn cells(group: &CauseGroup) -> [String; 7] {
    let median = &group.median.explanation;
    [
        group.count.to_string(),
        millis(median.took_us).to_string(),
        millis(median.expected_us).to_string(),
        format!("{} s ago", group.last_age_ms / 1000),
        format_names(&group.origins),
        format_names(&group.keyspaces),
        group.cause.to_string(),
    ]
}

fn format_names(names: &BTreeSet<String>) -> String {
    let listed = Vec::from_iter(names.iter().take(MAX_NAMES).map(String::as_str)).join(",");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => listed,
        more => format!("{listed},+{more}"),
    }
}

/// Formats the stages of a write. Below the quorum are the voters that should have formed it, and the one that has.
fn format_write(write: &SlowWrite) -> String {
    let explanation = &write.explanation;
    let mut text = format!(
        "  {} at {}: {} ms, expected {}\n",
        write.method,
        explanation.origin,
        millis(explanation.took_us),
        millis(explanation.expected_us)
    );
    let voters = explanation.voters.iter();
    let voters = Vec::from_iter(voters.filter(|voter| voter.is_expected || voter.completed_quorum));
    let stages = Vec::from_iter(explanation.stages.iter().filter(|stage| is_listed(stage)));
    let width = stages.iter().map(|stage| stage_label(stage).chars().count()).max();
    let width = width.unwrap_or_default();
    for stage in stages {
        text += &format!("    {:width$} {:>5}", stage_label(stage), millis(stage.duration_us));
        if stage.kind != StageKind::Quorum {
            text += if is_caused_by(stage, explanation) {
                "   <- cause\n"
            } else {
                "\n"
            };
            continue;
        }
        if let Some(last) = voters.iter().find(|voter| voter.completed_quorum) {
            text += &format!("   completed by {}", last.node);
        }
        text += "\n";
        text.extend(voters.iter().map(|voter| format_voter(voter, explanation)));
    }
    text
}

fn format_voter(voter: &VoterPath, explanation: &Explanation) -> String {
    // The legs of a round trip are estimates, so only their sum is shown.
    let mut sums: Vec<(StageKind, u64)> = Vec::new();
    for stage in &voter.stages {
        match sums.iter_mut().find(|(kind, _)| *kind == stage.kind) {
            Some((_, sum)) => *sum += stage.duration_us,
            None => sums.push((stage.kind, stage.duration_us)),
        }
    }
    sums.retain(|(kind, sum)| *kind == StageKind::Fsync || *sum >= MIN_STAGE_MICROS);
    let parts = sums
        .iter()
        .map(|(kind, sum)| format!("{} {}", kind.name(), millis(*sum)));
    let times = match voter.duration_us {
        Some(_) => Vec::from_iter(parts).join(", "),
        None => "no vote".to_owned(),
    };

    let is_paused = matches!(&explanation.cause, Some(Cause::Paused { node }) if *node == voter.node);
    let is_cause = is_paused || voter.stages.iter().any(|stage| is_caused_by(stage, explanation));
    let expected = if voter.is_expected { " (expected)" } else { "" };
    let marker = if is_cause { "   <- cause" } else { "" };
    format!("      {}{expected}: {times}{marker}\n", voter.node)
}

fn is_listed(stage: &Stage) -> bool {
    stage.kind == StageKind::Quorum || stage.duration_us >= MIN_STAGE_MICROS
}

fn stage_label(stage: &Stage) -> String {
    match &stage.to {
        Some(to) => format!("{} -> {to} {}", stage.node, stage.kind.name()),
        None => format!("{} {}", stage.node, stage.kind.name()),
    }
}

/// Returns whether the stage takes place in the part of the cluster that the cause names, and is long enough
/// to matter.
fn is_caused_by(stage: &Stage, explanation: &Explanation) -> bool {
    let cause = explanation.cause.as_ref().unwrap_or(&Cause::Unknown);
    let is_named = |node: &String| cause.nodes().contains(node);
    let is_same_kind = match cause {
        Cause::Disk { .. } => stage.kind == StageKind::Fsync,
        Cause::LinkDelay { .. } | Cause::PacketLoss { .. } => stage.to.as_ref().is_some_and(is_named),
        Cause::Queueing { .. } => matches!(stage.kind, StageKind::Queue | StageKind::Batching),
        Cause::Apply { .. } => stage.kind == StageKind::Apply,
        Cause::Paused { .. } | Cause::DistantLeader { .. } | Cause::LargeValue | Cause::Unknown => false,
    };
    is_same_kind && is_named(&stage.node) && stage.duration_us >= explanation.cause_us / 4
}

fn millis(micros: u64) -> u64 {
    micros.saturating_add(500) / 1000
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use status::slow_writes::SlowWritesQuery;

    use super::*;

    fn stage(kind: &str, node: &str, to: Option<&str>, millis: u64) -> Value {
        json!({"kind": kind, "node": node, "to": to, "offset_us": 0, "duration_us": millis * 1000})
    }

    fn voter(node: &str, is_expected: bool, completed_quorum: bool, leg: u64, fsync: u64) -> Value {
        let stages = [
            stage("network", "n1", Some(node), leg),
            stage("fsync", node, None, fsync),
            stage("network", node, Some("n1"), leg),
        ];
        json!({"node": node, "is_expected": is_expected, "completed_quorum": completed_quorum, "offset_us": 0,
               "duration_us": 1, "stages": stages})
    }

    #[test]
    fn the_late_voter_is_marked_and_not_the_last() {
        let stages = [
            stage("queue", "n3", None, 0),
            stage("network", "n3", Some("n1"), 35),
            stage("quorum", "n1", None, 101),
            stage("network", "n1", Some("n3"), 35),
        ];
        let voters = [
            voter("n2", true, false, 1, 140),
            voter("n4", false, true, 50, 1),
            voter("n5", false, false, 90, 1),
        ];
        let write = json!({"age_ms": 3000, "keyspace": "orders", "method": "Put", "origin": "n3", "took_us": 171_000,
                           "expected_us": 72_000, "cause": {"kind": "disk", "node": "n2"}, "cause_us": 99_000,
                           "stages": stages, "voters": voters});
        let writes = vec![serde_json::from_value(write).expect("a slow write")];
        let text = format_details(&SlowWritesReport::new(&SlowWritesQuery::default(), writes, Vec::new()));
        let expected = [
            "  Put at n3: 171 ms, expected 72",
            "    n3 -> n1 network    35",
            "    n1 quorum          101   completed by n4",
            "      n2 (expected): network 2, fsync 140   <- cause",
            "      n4: network 100, fsync 1",
            "    n1 -> n3 network    35",
        ];
        assert!(text.ends_with(&(expected.join("\n") + "\n")), "{text}");
        assert!(text.starts_with("slow writes in the last 10 min, by cause\n"), "{text}");
    }
}
