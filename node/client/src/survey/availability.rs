//! Computes the availability of a cluster from the members that currently vote.

use std::collections::{BTreeMap, BTreeSet};

use control::verdict::{State, Verdict};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, Phase, Voters};
use serde_json::{Value, json};
use status::{Abstention, CORRUPT, MigrationStatus, NO_SPACE, NodeStatus, short_of_votes};

use super::cluster_status::ClusterStatus;
use super::verdict::{abbreviate, describe_failure};

/// The availability of a cluster, as seen by the leader or, without a leader, by the node that reaches the most
/// members.
#[derive(Clone)]
pub struct Availability {
    /// The configurations that are not retired. Losing a quorum in any of them stops the cluster.
    configurations: Vec<Configuration>,
    members: Vec<Member>,
    /// The members that the other nodes cannot reach, including learners.
    pub down: Vec<NodeId>,
    /// The members in `down` that run, each with the reason why connections to it are rejected.
    rejected: BTreeMap<NodeId, String>,
    /// The members that are reachable but do not vote.
    abstaining: BTreeMap<NodeId, Abstention>,
    /// The members that did not respond to this command but are connected to their peers. Either their admin ports are
    /// not at the guessed addresses, or the members have only just failed.
    unresponsive: Vec<NodeId>,
    /// The voters that are down and have not been started since they were replaced with a new incarnation.
    unstarted: Vec<NodeId>,
    /// The members that hold a maintenance permit. They may have stopped, or may stop at any moment.
    pub in_maintenance: Vec<NodeId>,
    /// The reason why the cluster cannot accept writes, if any. The console's JSON carries these strings as the values of
    /// `write_blocker`, so they must not change.
    pub write_blocker: Option<&'static str>,
    /// The state of the migration, while the keyspace follows an etcd cluster that still serves the clients.
    migration: Option<MigrationStatus>,
}

/// A removed node accepts no writes, and does not know whether the members do.
const ONLY_REMOVED_NODES: &str = "only removed nodes responded: ask a current member";

const CAN_ELECT: &str = "a new leader can be elected";
const CANNOT_ELECT: &str = "NO LEADER CAN BE ELECTED";

impl Availability {
    /// Evaluates the responses of the nodes.
    pub fn evaluate(live: &ClusterStatus) -> Availability {
        let statuses = || live.nodes.iter().map(|(_, status)| status);
        let reached = |status: &&NodeStatus| status.members.iter().filter(|member| member.connected).count();
        let view = live.leader().or_else(|| statuses().max_by_key(reached));
        let reaches = |node: NodeId| {
            let known = view.and_then(|view| view.member(node.0));
            match known {
                Some(known) => known.connected,
                // The member belongs to a configuration that is not in force yet, so it counts as up only if it has
                // responded itself.
                None => statuses().any(|status| status.node == node.0),
            }
        };
        let members = live.newest().members().to_vec();
        let down = members.iter().map(|member| member.node).filter(|node| !reaches(*node));
        let down: Vec<NodeId> = down.collect();
        let rejection = |node: &NodeId| Some((*node, view?.member(node.0)?.rejection.as_ref()?.summary()));
        let rejected = down.iter().filter_map(rejection).collect();
        let unresponsive = live.missing_members().into_iter().map(|member| member.node);
        let mut abstaining = abstaining(live);
        abstaining.retain(|node, _| !down.contains(node));
        let unresponsive = unresponsive.filter(|node| !down.contains(node) && !abstaining.contains_key(node));
        let unresponsive = unresponsive.collect();
        let in_maintenance = members.iter().map(|member| member.node);
        let in_maintenance = in_maintenance
            .filter(|node| view.is_some_and(|view| view.is_in_maintenance(node.0)))
            .collect();
        let is_unstarted = |node: &NodeId| {
            let mut reports = statuses().filter_map(|status| status.member(node.0));
            let is_replacement = live
                .newest()
                .member(*node)
                .is_some_and(|member| member.incarnation.0 > 1);
            is_replacement && reports.all(|report| report.voter && report.started == Some(false))
        };
        let unstarted = down.iter().copied().filter(is_unstarted).collect();
        let mut configurations = view.map(NodeStatus::active_configurations).unwrap_or_default();
        if configurations.is_empty() {
            configurations.push(live.newest().clone());
        }
        let mut now = Availability {
            configurations,
            members,
            down,
            rejected,
            abstaining,
            unresponsive,
            unstarted,
            in_maintenance,
            write_blocker: None,
            migration: live.nodes.iter().find_map(|(_, status)| status.take_over.clone()),
        };
        now.write_blocker = now.find_write_blocker(live);
        now
    }

    /// Returns the reason why the cluster cannot accept writes, if any.
    fn find_write_blocker(&self, live: &ClusterStatus) -> Option<&'static str> {
        // The status with the highest ballot is used, because other nodes may not know that ballot yet.
        let led = (live.nodes.iter().map(|(_, status)| status))
            .filter(|status| status.leader.is_some())
            .max_by_key(|status| (status.ballot_round, status.leader == Some(status.node)));
        // Without a leader, a phase-1 quorum is needed too. An untrusted disk becomes trusted again as soon as an
        // election begins.
        let phases: &[Phase] = if led.is_some() { &[Phase::Two] } else { &Phase::BOTH };
        let lasts = |reason: Abstention| reason.blocks_commits() && (led.is_some() || reason != Abstention::Untrusted);
        match led {
            _ if live.nodes.iter().all(|(_, status)| status.may_stop.is_some()) => Some(ONLY_REMOVED_NODES),
            _ if self.lacks_quorum(phases, |reason| reason == Abstention::DiskFull) => Some("the disks are full"),
            Some(status)
                if !status.healthy
                    && !self.lacks_quorum(phases, |reason| lasts(reason) && reason != Abstention::Silent) =>
            {
                Some("the leader reaches too few")
            }
            _ if self.lacks_quorum(phases, lasts) => Some("too few nodes vote"),
            None => Some("no leader"),
            Some(status) if status.stalled => Some("the leader waits for members that do not answer"),
            Some(status) if status.restoring && status.take_over.is_none() => Some("a backup is being restored"),
            Some(status) if status.handed_back => Some("its clients are sent back to etcd"),
            Some(status) => alarm(status),
        }
    }

    /// Returns whether one of `phases` lacks a quorum because some reachable members do not vote. Only members whose
    /// reason for not voting satisfies `such` are considered.
    fn lacks_quorum(&self, phases: &[Phase], such: impl Fn(Abstention) -> bool) -> bool {
        let answers = |member: &Member| !self.down.contains(&member.node);
        let abstains = |member: &Member| self.abstention(member.node).is_some_and(&such);
        let lacks_quorum =
            |configuration| (phases.iter()).any(|phase| short_of_votes(configuration, *phase, answers, abstains));
        self.configurations.iter().any(lacks_quorum)
    }

    /// Returns why a reachable member does not vote.
    pub fn abstention(&self, node: NodeId) -> Option<Abstention> {
        self.abstaining.get(&node).copied()
    }

    /// Returns why connections to a member that runs are rejected.
    pub fn rejection(&self, node: NodeId) -> Option<&str> {
        self.rejected.get(&node).map(String::as_str)
    }

    /// Returns the members that currently count in no quorum, because they are down or do not vote.
    pub fn unavailable(&self) -> Vec<NodeId> {
        self.down.iter().chain(self.abstaining.keys()).copied().collect()
    }

    /// Returns how many more nodes, zones or regions the phase can lose in the worst case. With `everybody`, all
    /// members are assumed to vote. The result is `None` if the phase has no quorum, and an error if the computation
    /// takes too long.
    fn slack(&self, phase: Phase, domain: FailureDomain, everybody: bool) -> Result<Option<u32>, ()> {
        let unavailable = self.unavailable();
        let voters = if everybody {
            Voters::all(&self.configurations)
        } else {
            Voters::new(&self.configurations, |node| !unavailable.contains(&node))
        };
        voters.slack(phase, domain).map_err(drop)
    }

    /// Returns a table row for each phase and failure domain: its label, the slack with all members up, and the current
    /// slack.
    pub fn rows(&self) -> Vec<[String; 3]> {
        let mut rows = Vec::new();
        for (phase, purpose) in [(Phase::One, "electing"), (Phase::Two, "committing")] {
            for domain in FailureDomain::ALL {
                let told = |everybody| match self.slack(phase, domain, everybody) {
                    Ok(Some(slack)) => slack.to_string(),
                    Ok(None) => "no quorum".to_owned(),
                    Err(()) => "too many to count".to_owned(),
                };
                rows.push([format!("{purpose}: {domain}s"), told(true), told(false)]);
            }
        }
        rows
    }

    /// Formats the names of the matching members after `heading`. Returns `None` if no member matches.
    fn list_members(&self, heading: &str, is_meant: impl Fn(NodeId) -> bool) -> Option<String> {
        let list_members = self.members.iter().filter(|member| is_meant(member.node));
        let names: Vec<&str> = list_members.map(|member| member.name.as_str()).collect();
        (!names.is_empty()).then(|| format!("{heading} {}", names.join(", ")))
    }

    /// Returns one line for each abstention reason, listing the affected members.
    pub fn abstentions(&self) -> Vec<String> {
        let reasons: BTreeSet<Abstention> = self.abstaining.values().copied().collect();
        let list_members =
            |reason: Abstention| self.list_members(reason.heading(), |node| self.abstention(node) == Some(reason));
        reasons.into_iter().filter_map(list_members).collect()
    }

    fn writes(&self) -> String {
        match self.write_blocker {
            None => (self.migration.as_ref()).map_or_else(|| "writes work".to_owned(), MigrationStatus::to_string),
            Some(ONLY_REMOVED_NODES) => format!("UNKNOWN whether writes work ({ONLY_REMOVED_NODES})"),
            Some(why) => format!("WRITES DO NOT WORK ({why})"),
        }
    }

    fn can_elect(&self) -> bool {
        !matches!(self.slack(Phase::One, FailureDomain::Node, false), Ok(None))
    }

    /// Returns a short summary: whether writes work, whether a new leader can be elected, and which reachable members
    /// do not vote.
    pub(crate) fn short_summary(&self) -> String {
        let mut parts = vec![self.writes()];
        parts.extend((!self.can_elect()).then(|| CANNOT_ELECT.to_owned()));
        parts.extend(self.abstentions());
        parts.join("; ")
    }

    /// Returns the summary line: whether writes and elections work, which failures the cluster can still survive, and
    /// which nodes are unavailable.
    pub fn summary(&self) -> String {
        let elections = if self.can_elect() { CAN_ELECT } else { CANNOT_ELECT };
        let slack = self.slack_condition() + &describe_slack(self.min_slack());
        format!("{}; {elections}; {slack}; {}", self.writes(), self.describe_nodes())
    }

    /// Returns the summary line for the keyspaces in `verdict`, of which this log is the first.
    pub fn summary_with(&self, verdict: &Verdict) -> String {
        let has_others = verdict.keyspaces.len() > 1;
        if self.write_blocker.is_some() {
            let has_stopped = has_others && verdict.state == State::Stopped;
            let others = has_stopped.then(|| format!("; {}", verdict.summary));
            // The tolerance of this log says nothing about the others.
            let own = if has_others && self.min_slack().is_some_and(|(nodes, _)| nodes > 0) {
                format!("{}; {}", self.writes(), self.describe_nodes())
            } else {
                self.summary()
            };
            return own + &others.unwrap_or_default();
        }
        if let Some(failure) = describe_failure(verdict) {
            return format!("{failure}; {}", self.describe_nodes());
        }
        let stuck = verdict.keyspaces.iter().filter(|it| it.can_elect == Some(false));
        let stuck: Vec<String> = stuck.map(|keyspace| keyspace.name.clone()).collect();
        let elections = match (self.can_elect(), stuck.is_empty()) {
            (true, true) => CAN_ELECT.to_owned(),
            (true, false) => format!("{CANNOT_ELECT} in {}", abbreviate(&stuck)),
            (false, _) => CANNOT_ELECT.to_owned(),
        };
        // The nodes' own statuses may show a failure that the verdict's node has not noticed yet.
        let least = verdict.tolerance.zip(self.min_slack());
        let least = least.map(|(all, (nodes, regions))| (all.nodes.min(nodes), all.regions.min(regions)));
        let mut slack = match least {
            Some((1.., _)) if has_others => self.unresponsive_condition(),
            Some((1.., _)) => self.slack_condition(),
            _ => String::new(),
        };
        slack += &describe_slack(least);
        if least != self.min_slack() && !verdict.weakest.is_empty() {
            slack += &format!(" (limited by {})", abbreviate(&verdict.weakest));
        }
        format!("{}; {elections}; {slack}; {}", self.writes(), self.describe_nodes())
    }

    /// Lists the nodes that are unavailable, by reason.
    fn describe_nodes(&self) -> String {
        let mut unavailable = Vec::from_iter(self.list_members("down:", |node| self.down.contains(&node)));
        for reason in BTreeSet::from_iter(self.rejected.values()) {
            unavailable
                .extend(self.list_members(&format!("{reason}:"), |node| self.rejected.get(&node) == Some(reason)));
        }
        if self.write_blocker.is_some() {
            let heading = "never started under a new identity (`synod member join` writes the join document):";
            unavailable.extend(self.list_members(heading, |node| self.unstarted.contains(&node)));
        }
        unavailable.extend(self.abstentions());
        let heading = if unavailable.is_empty() {
            "no node is known to be down, but there was no response from"
        } else {
            "no response from"
        };
        unavailable.extend(self.list_members(heading, |node| self.unresponsive.contains(&node)));
        if unavailable.is_empty() {
            unavailable.push("no node is down".to_owned());
        }
        unavailable.extend(self.list_members("in maintenance:", |node| self.in_maintenance.contains(&node)));
        unavailable.join("; ")
    }

    /// Returns how many nodes and how many regions can be lost with both phases keeping a quorum.
    fn min_slack(&self) -> Option<(u32, u32)> {
        let min_slack = |domain| {
            let [one, two] = Phase::BOTH.map(|phase| self.slack(phase, domain, false));
            Some(one.ok()?.unwrap_or(0).min(two.ok()?.unwrap_or(0)))
        };
        Some((min_slack(FailureDomain::Node)?, min_slack(FailureDomain::Region)?))
    }

    /// Returns the condition under which the slack holds, if it counts on members that did not respond. Such a member may
    /// have failed a moment ago, before its peers could notice.
    fn slack_condition(&self) -> String {
        let mut worst = self.clone();
        worst.down.extend(&self.unresponsive);
        if worst.min_slack() == self.min_slack() {
            return String::new();
        }
        self.unresponsive_condition()
    }

    fn unresponsive_condition(&self) -> String {
        match self.list_members("if", |node| self.unresponsive.contains(&node)) {
            None => String::new(),
            Some(name) if self.unresponsive.len() == 1 => format!("{name} is up, "),
            Some(_) => "if the nodes that did not respond are up, ".to_owned(),
        }
    }

    /// Describes the remaining fault tolerance for a table cell.
    pub fn survives(&self) -> String {
        describe_tolerance(self.min_slack())
    }

    /// Returns the availability as JSON. A slack is `null` if there are too many quorums to count, and -1 if there is
    /// no quorum.
    pub fn json(&self) -> Value {
        let slack = |phase| {
            let told = FailureDomain::ALL.map(|domain| {
                let slack = self.slack(phase, domain, false).ok();
                (
                    domain.to_string(),
                    json!(slack.map(|slack| slack.map_or(-1, i64::from))),
                )
            });
            Value::Object(told.into_iter().collect())
        };
        json!({
            "writes": self.write_blocker.is_none() && self.migration.is_none(),
            "elections": self.can_elect(),
            "may_still_be_lost": { "phase1": slack(Phase::One), "phase2": slack(Phase::Two) },
            "down": self.down,
            "unresponsive": self.unresponsive,
            "abstaining": BTreeMap::from_iter(self.abstaining.iter().map(|(node, reason)| (node.0, reason))),
        })
    }
}

/// Returns the members that any node reports as not voting, each with the reason. If a member has responded itself, its
/// own report about its disk and about serving the keyspace takes precedence, because that report is the most recent.
fn abstaining(live: &ClusterStatus) -> BTreeMap<NodeId, Abstention> {
    let statuses = || live.nodes.iter().map(|(_, status)| status);
    let current = || statuses().filter(|status| !live.is_earlier_incarnation(status));
    let has_answered = |node: u64| current().any(|status| status.node == node);
    let reported = current().flat_map(|status| &status.abstaining);
    let reported = reported
        .filter(|(node, reason)| !has_answered(**node) || matches!(reason, Abstention::Replaced | Abstention::Silent));
    let own = current().filter_map(|status| Some((status.node, status.abstention(status.node)?)));
    let mut abstaining = BTreeMap::new();
    for (node, reason) in reported.map(|(node, reason)| (*node, *reason)).chain(own) {
        // If a member has several reasons, the first in the enum's order is the most informative.
        let known = abstaining.entry(NodeId(node)).or_insert(reason);
        *known = reason.min(*known);
    }
    abstaining
}

/// Describes how many nodes and regions may fail, for the summary line.
fn describe_slack(slack: Option<(u32, u32)>) -> String {
    match slack {
        None => "too many quorums to compute the survivable losses".to_owned(),
        Some((0, _)) => "no further node may be lost".to_owned(),
        Some((nodes, 0)) => format!("any {} may still be lost, but no region", pluralize(nodes, "node")),
        Some((nodes, regions)) => format!(
            "any {} or any {} may still be lost",
            pluralize(nodes, "node"),
            pluralize(regions, "region")
        ),
    }
}

/// Describes how many nodes and regions may fail, for a table cell.
pub fn describe_tolerance(slack: Option<(u32, u32)>) -> String {
    match slack {
        None => "too many to count".to_owned(),
        Some((0, _)) => "nothing".to_owned(),
        Some((nodes, 0)) => format!("any {}", pluralize(nodes, "node")),
        Some((nodes, regions)) => format!("any {}, any {}", pluralize(nodes, "node"), pluralize(regions, "region")),
    }
}

fn pluralize(count: u32, what: &str) -> String {
    match count {
        1 => format!("1 {what}"),
        _ => format!("{count} {what}s"),
    }
}

/// Returns a description of the active alarm, if any. `CORRUPT` blocks all writes, and `NOSPACE` blocks writes that add
/// data.
fn alarm(status: &NodeStatus) -> Option<&'static str> {
    if status.has_alarm(CORRUPT) {
        return Some("alarm CORRUPT: members hold different data");
    }
    let is_bounded = status.store_quota_bytes > 0;
    status.has_alarm(NO_SPACE).then_some(if is_bounded {
        "alarm NOSPACE: a store has reached storage.quota_bytes"
    } else {
        "alarm NOSPACE, raised by an operator"
    })
}

#[cfg(test)]
mod tests {
    use status::{ConfigurationStatus, MemberStatus};

    use super::*;

    /// Builds a cluster led by node 1. The nodes in `down` are known to be down; those in `unheard` only fail to
    /// respond.
    fn live(system: &str, down: &[u64], unheard: &[u64]) -> ClusterStatus {
        let mut text = format!("system = \"{system}\"\n");
        for (node, region) in [(1, "us"), (2, "us"), (3, "eu"), (4, "eu"), (5, "ap")] {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
            );
        }
        let members = (1..=5).map(|node| MemberStatus {
            node,
            connected: !down.contains(&node),
            ..MemberStatus::default()
        });
        let status = |node| NodeStatus {
            node,
            leader: Some(1),
            healthy: down.len() < 3,
            members: members.clone().collect(),
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration: toml::from_str(&text).expect("a proposal"),
            }],
            ..NodeStatus::default()
        };
        let answers = (1..=5).filter(|node| !down.contains(node) && !unheard.contains(node));
        let answers = answers.map(|node| (format!("e{node}"), status(node)));
        ClusterStatus::from_statuses(answers.collect(), vec![]).expect("an answer")
    }

    fn now(system: &str, down: &[u64], unheard: &[u64]) -> Availability {
        Availability::evaluate(&live(system, down, unheard))
    }

    #[test]
    fn a_removed_node_does_not_report_an_outage() {
        let mut live = live("majority", &[], &[2, 3, 4, 5]);
        (live.nodes[0].1.leader, live.nodes[0].1.may_stop) = (None, Some(2));
        let summary = Availability::evaluate(&live).summary();
        assert!(summary.starts_with("UNKNOWN whether writes work"), "{summary}");
    }

    #[test]
    fn the_summary_shows_availability_and_slack() {
        for (system, down, unheard, expected) in [
            (
                "majority",
                &[][..],
                &[][..],
                "writes work; a new leader can be elected; any 2 nodes or any 1 region may still be lost; no node is down",
            ),
            (
                "majority",
                &[],
                &[2, 3],
                "writes work; a new leader can be elected; if the nodes that did not respond are up, any 2 nodes or any 1 \
                 region may still be lost; no node is known to be down, but there was no response from n2, n3",
            ),
            // The leader was just killed, and the others have not noticed yet.
            (
                "counts 4/2",
                &[],
                &[1],
                "writes work; a new leader can be elected; if n1 is up, any 1 node may still be lost, but no region; no node is \
                 known to be down, but there was no response from n1",
            ),
            (
                "weighted 4/4 of (1=2, 2=2, 3, 4, 5)",
                &[],
                &[5],
                "writes work; a new leader can be elected; any 1 node may still be lost, but no region; no node is known to be \
                 down, but there was no response from n5",
            ),
            (
                "majority",
                &[5],
                &[4],
                "writes work; a new leader can be elected; if n4 is up, any 1 node may still be lost, but no region; down: n5; no response from n4",
            ),
            (
                "majority",
                &[5],
                &[],
                "writes work; a new leader can be elected; any 1 node may still be lost, but no region; down: n5",
            ),
            (
                "counts 4/2",
                &[3, 4],
                &[],
                "writes work; NO LEADER CAN BE ELECTED; no further node may be lost; down: n3, n4",
            ),
            (
                "majority",
                &[2, 3, 4],
                &[],
                "WRITES DO NOT WORK (the leader reaches too few); NO LEADER CAN BE ELECTED; no further node may be lost; down: n2, \
                 n3, n4",
            ),
        ] {
            assert_eq!(now(system, down, unheard).summary(), expected);
        }
    }

    #[test]
    fn full_disks_stop_writes_only_without_a_quorum() {
        let full = |unheard: &[u64], leader: Option<u64>| {
            let mut live = live("majority", &[], unheard);
            for (_, status) in &mut live.nodes {
                status.disk.enough = false;
                status.leader = leader;
            }
            Availability::evaluate(&live).write_blocker
        };
        assert_eq!(full(&[], None), Some("the disks are full"));
        assert_eq!(full(&[2, 3, 4, 5], Some(1)), None, "the others may have room");
    }

    #[test]
    fn an_abstaining_member_counts_as_unavailable() {
        use Abstention::{CatchingUp, DiskFull, DiskHangs, NoState, Unserved};
        for (system, down, abstaining, expected) in [
            (
                "majority",
                &[][..],
                &[(2, DiskFull)][..],
                "writes work; a new leader can be elected; any 1 node may still be lost, but no region; DISK FULL on n2",
            ),
            (
                "majority",
                &[5],
                &[(2, DiskFull), (3, DiskFull)],
                "WRITES DO NOT WORK (the disks are full); NO LEADER CAN BE ELECTED; no further node may be lost; down: n5; DISK FULL on n2, n3",
            ),
            (
                "majority",
                &[],
                &[(2, Unserved), (3, DiskHangs), (4, Unserved)],
                "WRITES DO NOT WORK (too few nodes vote); NO LEADER CAN BE ELECTED; no further node may be lost; DISK HANGS on n3; NOT SERVED by \
                 n2, n4",
            ),
            (
                "majority",
                &[4, 5],
                &[(3, CatchingUp)],
                "WRITES DO NOT WORK (too few nodes vote); NO LEADER CAN BE ELECTED; no further node may be lost; down: n4, n5; catching up: n3",
            ),
            (
                "counts 2/4",
                &[5],
                &[(3, NoState)],
                "writes work; a new leader can be elected; no further node may be lost; down: n5; waiting for a snapshot: n3",
            ),
            (
                "counts 4/2",
                &[],
                &[(3, Unserved), (4, Unserved)],
                "writes work; NO LEADER CAN BE ELECTED; no further node may be lost; NOT SERVED by n3, n4",
            ),
        ] {
            // Only the leader reports the abstaining members.
            let unheard: Vec<u64> = abstaining.iter().map(|(node, _)| *node).collect();
            let mut live = live(system, down, &unheard);
            live.nodes[0].1.abstaining = abstaining.iter().copied().collect();
            assert_eq!(Availability::evaluate(&live).summary(), expected);
        }
    }

    #[test]
    fn rows_show_full_and_current_slack() {
        let now = now("counts 4/2", &[5], &[]);
        assert_eq!(now.rows()[0], ["electing: nodes", "1", "0"]);
        assert_eq!(now.rows()[3], ["committing: nodes", "3", "2"]);
        assert_eq!(now.json()["may_still_be_lost"]["phase1"]["node"], 0);
        assert_eq!(now.json()["down"], json!([5]));
    }
}
