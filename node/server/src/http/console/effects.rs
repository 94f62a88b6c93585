//! The sentences about the effect of simulated failures.

use std::collections::BTreeSet;

use client::findings::{Condition, Level, data_loss};
use client::survey::availability::describe_slack;
use client::survey::verdict::abbreviate;
use control::verdict::{KeyspaceVerdict, Observation, State, Verdict};
use quorum::{Configuration, Member, NodeId};

use super::prediction::OutageTimes;

/// A commit counts as slower if it takes this many times as long.
const NOTICEABLY_SLOWER: f64 = 1.1;

/// Describes the `verdict` on an `observation` in which nodes are assumed to be down.
pub(super) fn describe_keyspaces(observation: &Observation, verdict: &Verdict) -> Vec<Condition> {
    let all = verdict.keyspaces.len();
    let select = |matches: &dyn Fn(&KeyspaceVerdict) -> bool| {
        let selected = verdict.keyspaces.iter().filter(|keyspace| matches(keyspace));
        Vec::from_iter(selected.map(|keyspace| keyspace.name.clone()))
    };
    let mut lines = Vec::new();
    let mut add = |level, text: String| lines.push(Condition::new(level, text));

    let stopped = select(&|keyspace| keyspace.state == State::Stopped);
    match (verdict.state, all) {
        (State::Working, 1) => add(Level::Good, "Writes continue.".to_owned()),
        (State::Working, _) => add(Level::Good, format!("Writes continue in all {all} keyspaces.")),
        (State::Stopped, 1) => add(Level::Bad, "Writes stop.".to_owned()),
        (State::Stopped, _) => {
            let (count, names) = (stopped.len(), abbreviate(&stopped));
            add(
                Level::Bad,
                format!("Writes stop in {count} of {all} keyspaces: {names}."),
            );
        }
        (State::Unknown, _) => {}
    }
    let keyspaces = verdict
        .keyspaces
        .iter()
        .map(|it| (it, configurations(observation, &it.name)));
    for risk in data_loss::describe(keyspaces, &BTreeSet::new()) {
        add(Level::Bad, format!("{risk}."));
    }

    let unknown = select(&|keyspace| keyspace.state == State::Unknown);
    if !unknown.is_empty() {
        add(
            Level::Warn,
            format!("The effect on {} is unknown.", abbreviate(&unknown)),
        );
    }
    let stuck = select(&|keyspace| keyspace.state == State::Working && keyspace.can_elect == Some(false));
    if !stuck.is_empty() {
        add(
            Level::Bad,
            format!("No new leader could be elected in {}.", abbreviate(&stuck)),
        );
    }
    if verdict.tolerance.is_some() {
        add(
            Level::Note,
            format!("With these nodes down, {}.", describe_slack(verdict.tolerance)),
        );
    }
    lines
}

fn configurations(observation: &Observation, keyspace: &str) -> Vec<Configuration> {
    let mut logs = observation.logs.iter();
    let log = logs.find(|log| log.row.as_ref().map_or(settings::keyspace::DEFAULT, |row| &row.name) == keyspace);
    let proposals = log
        .iter()
        .flat_map(|log| &log.report)
        .flat_map(|report| &report.configurations);
    proposals
        .filter_map(|proposal| Configuration::new(proposal.clone()).ok())
        .collect()
}

/// Says who leads `default` after the failures, and how long a commit then takes. Before them, `leader` leads, and a
/// commit takes `commit` microseconds.
pub(super) fn describe_leader(
    after: &OutageTimes,
    leader: Option<NodeId>,
    commit: Option<u64>,
    members: &[Member],
) -> Option<Condition> {
    let name = |node| {
        members
            .iter()
            .find(|member| member.node == node)
            .map(|member| member.name.as_str())
    };
    let names = Vec::from_iter(after.candidates.iter().filter_map(|candidate| name(candidate.node)));
    let mut sentences = Vec::new();
    if after.candidates.first().is_some_and(|first| Some(first.node) != leader) {
        sentences.push(format!("After an election {} leads default.", names.join(" or ")));
    }

    let times: Option<BTreeSet<u64>> = after.candidates.iter().map(|candidate| candidate.commit).collect();
    if let Some((&least, &most)) = times.as_ref().and_then(|times| times.first().zip(times.last())) {
        let mut range = vec![millis(least), millis(most)];
        range.dedup();
        let before = commit.filter(|before| least as f64 > NOTICEABLY_SLOWER * *before as f64);
        let before = before
            .map(|before| format!(", not {} ms", millis(before)))
            .unwrap_or_default();
        sentences.push(format!("A commit takes {} ms{before}.", range.join(" to ")));
    }
    (!sentences.is_empty()).then(|| Condition::new(Level::Note, sentences.join(" ")))
}

fn millis(micros: u64) -> String {
    let millis = micros as f64 / 1000.0;
    format!("{millis:.*}", usize::from(millis < 10.0))
}
