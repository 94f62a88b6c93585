//! The first line of `synod status`, with the title and level under which the console shows it.

use control::verdict::{Compliance, LinkVerdict, Reason, State, Verdict};

use super::{Finding, Level, Survey, Vantage};
use crate::survey::keyspaces::{GOAL_UNMET, KeyspaceHealth, KeyspaceSummary};
use crate::survey::verdict::abbreviate;

pub(super) fn of(survey: &Survey<'_>, findings: &[Finding]) -> Finding {
    if let Some(own) = survey.isolated_node() {
        let peers = own.members.iter().filter(|member| member.node != own.node);
        let peers = abbreviate(&Vec::from_iter(peers.map(|peer| peer.name.clone())));
        let text = format!("writes at this node do not work; UNKNOWN whether they work at {peers}");
        return Finding::new(Level::Bad, "This node is isolated.", text);
    }
    let worst = findings.iter().min_by_key(|finding| finding.level);
    let (level, title) = match (assess(survey), worst.filter(|worst| worst.level <= Level::Warn)) {
        ((Level::Good, _), Some(worst)) => (worst.level, worst.title),
        ((level, title), worst) => (worst.map_or(level, |worst| worst.level.min(level)), title),
    };
    Finding::new(level, title, describe(survey))
}

fn assess(survey: &Survey<'_>) -> (Level, &'static str) {
    match survey.verdict {
        Ok(verdict) if verdict.state == State::Working => assess_working(survey, verdict),
        Ok(verdict) if verdict.state == State::Stopped => (Level::Bad, title_of_stopped(verdict)),
        _ => (Level::Warn, "It is unknown whether writes work."),
    }
}

fn title_of_stopped(verdict: &Verdict) -> &'static str {
    let mut keyspaces = verdict.keyspaces.iter();
    if keyspaces.clone().any(|keyspace| keyspace.state != State::Stopped) {
        "Writes have stopped in some keyspaces."
    } else if keyspaces.all(|keyspace| keyspace.reason == Some(Reason::NoSpace)) {
        "Clients cannot add data."
    } else {
        "Writes have stopped."
    }
}

fn assess_working(survey: &Survey<'_>, verdict: &Verdict) -> (Level, &'static str) {
    let mut absent = verdict.keyspaces.iter().flat_map(|it| it.absent.iter());
    if verdict.keyspaces.iter().any(|it| it.can_elect == Some(false)) {
        return (Level::Bad, "Writes work, but a new leader could not be elected.");
    }
    if !survey.now.down.is_empty() {
        return (Level::Warn, "Writes work, but not every node is up.");
    }
    if !survey.now.unresponsive.is_empty() {
        return (Level::Warn, "A node does not respond, and may have just failed.");
    }
    if absent.next().is_some() {
        return (Level::Warn, "Writes work, but not every node votes.");
    }
    match verdict.tolerance {
        None => (Level::Warn, "Writes work, but the tolerated failures are unknown."),
        Some(tolerance) if tolerance.nodes == 0 => (Level::Warn, "Writes work, but one failure may stop them."),
        Some(_) => (Level::Good, "The cluster is healthy."),
    }
}

fn describe(survey: &Survey<'_>) -> String {
    let (line, rows) = (survey.now.summary(), survey.keyspaces);
    let degraded = count_worse(rows, KeyspaceHealth::Degraded, "NOT EVERY NODE VOTES");
    let verdict = match survey.verdict {
        Ok(verdict) => verdict,
        // The own status of a node without a verdict is outdated.
        Err(error) if survey.vantage == Vantage::Node => return format!("{error}: open the console of another node"),
        Err(_) if rows.is_empty() => return line,
        Err(error) => {
            let stopped = count_worse(rows, KeyspaceHealth::Unavailable, "WRITES DO NOT WORK");
            return format!("{line}{stopped}{degraded}; this tolerance is only that of default: {error}");
        }
    };
    let line = match survey.now.log().goal {
        Some(Compliance::Unmet) if rows.is_empty() => format!("{line}; the goal is {GOAL_UNMET}"),
        _ => line + &degraded,
    };
    line + &count_links(&verdict.failed_links)
}

fn count_links(links: &[LinkVerdict]) -> String {
    match links.len() {
        0 => String::new(),
        1 => "; 1 link is down".to_owned(),
        count => format!("; {count} links are down"),
    }
}

/// Counts the keyspaces with this health, if it is worse than that of `default`.
fn count_worse(rows: &[KeyspaceSummary], health: KeyspaceHealth, fault: &str) -> String {
    let worse = rows
        .iter()
        .filter(|row| row.health == health && health > rows[0].health);
    match worse.count() {
        0 => String::new(),
        count => format!("; {fault} in {count} of the keyspaces below"),
    }
}
