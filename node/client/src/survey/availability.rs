//! Formats the verdict on one log, and on the cluster. All judgements come from [`control::verdict`].

use std::collections::{BTreeMap, BTreeSet};

use base::format::pluralize;
use control::verdict::{
    AbsentMember, KeyspaceVerdict, Observation, Reason, State, Tolerance, ToleranceCache, Verdict, judge,
};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, Phase, Voters};
use serde_json::{Value, json};
use status::{Abstention, MigrationStatus};

use super::cluster_status::ClusterStatus;
use super::connections::running_nodes;
use super::report;
use super::verdict::{CANNOT_ELECT, abbreviate, absent, describe_abstentions, describe_failure, describe_writes};

/// A verdict, with the notes on its members that only their statuses have.
#[derive(Clone)]
pub struct Availability {
    /// The verdict, whose first keyspace is the log that the statuses belong to.
    verdict: Verdict,
    /// The configurations that are not retired. Losing a quorum in any of them stops the cluster.
    configurations: Vec<Configuration>,
    members: Vec<Member>,
    /// The members that the other nodes cannot reach, including learners.
    pub down: Vec<NodeId>,
    /// The members that have responded to this command.
    running: BTreeSet<NodeId>,
    /// The members in `down` that run, each with the reason why connections to it are rejected.
    rejected: BTreeMap<NodeId, String>,
    /// The members that did not respond to this command but are connected to their peers. Either their admin ports are
    /// not at the guessed addresses, or the members have only just failed.
    pub unresponsive: Vec<NodeId>,
    /// The voters that are down and have not been started since they were replaced with a new incarnation.
    unstarted: Vec<NodeId>,
    /// The members that hold a maintenance permit. They may have stopped, or may stop at any moment.
    pub in_maintenance: Vec<NodeId>,
    /// The state of the migration, while the keyspace follows an etcd cluster that still serves the clients.
    migration: Option<MigrationStatus>,
    /// Whether all statuses are from nodes that were removed.
    only_removed_nodes: bool,
}

/// A removed node accepts no writes, and does not know whether the members do.
const ONLY_REMOVED_NODES: &str = "only removed nodes responded: ask a current member";

impl Availability {
    /// Has a log judged by the statuses of its nodes.
    pub fn evaluate(live: &ClusterStatus) -> Availability {
        Availability::new(live, None)
    }

    /// Describes a node's verdict, whose first keyspace must be the log of `live`. Without one, the statuses are judged.
    pub fn new(live: &ClusterStatus, verdict: Option<Verdict>) -> Availability {
        let (view, report) = (report::best_view(live), report::merge(live));
        let proposals = report.configurations.iter().cloned();
        let configurations = proposals
            .filter_map(|proposal| Configuration::new(proposal).ok())
            .collect();
        let members = live.newest().members().to_vec();
        let select = |holds: &dyn Fn(&Member) -> bool| -> Vec<NodeId> {
            members
                .iter()
                .filter(|member| holds(member))
                .map(|member| member.node)
                .collect()
        };
        let verdict = verdict.filter(|verdict| !verdict.keyspaces.is_empty());
        let verdict = verdict.unwrap_or_else(|| judge(&Observation::of_log(report), &mut ToleranceCache::default()));
        let absence = |member: &Member| absent(&verdict.keyspaces[0]).find(|absent| absent.node == member.node);
        let down = select(&|member| absence(member).is_some_and(|absent| absent.abstention.is_none()));
        let rejection = |node: &NodeId| Some((*node, view.member(*node)?.rejection.as_ref()?.summary()));
        let statuses = || live.nodes.iter().map(|(_, status)| status);
        let is_unstarted = |member: &Member| {
            let mut reports = statuses().filter_map(|status| status.member(member.node));
            member.incarnation.0 > 1 && reports.all(|report| report.voter && report.started == Some(false))
        };
        let missing = live.missing_members();
        Availability {
            running: running_nodes(live),
            rejected: down.iter().filter_map(rejection).collect(),
            unresponsive: select(&|member| missing.contains(&member) && absence(member).is_none()),
            unstarted: select(&|member| down.contains(&member.node) && is_unstarted(member)),
            in_maintenance: select(&|member| view.is_in_maintenance(member.node)),
            migration: statuses().find_map(|status| status.take_over.clone()),
            only_removed_nodes: statuses().all(|status| status.may_stop.is_some()),
            verdict,
            configurations,
            members,
            down,
        }
    }

    /// Returns the verdict, whose first keyspace is the log.
    pub fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// Returns the verdict on the log.
    pub fn log(&self) -> &KeyspaceVerdict {
        &self.verdict.keyspaces[0]
    }

    /// Returns the reason why the log accepts no writes, if any.
    pub fn write_blocker(&self) -> Option<String> {
        let removed = self.only_removed_nodes.then(|| ONLY_REMOVED_NODES.to_owned());
        removed.or_else(|| self.log().write_blocker.clone())
    }

    /// Returns why a reachable member does not vote.
    pub fn abstention(&self, node: NodeId) -> Option<Abstention> {
        absent(self.log()).find(|member| member.node == node)?.abstention
    }

    /// Returns why connections to a member that runs are rejected.
    pub fn rejection(&self, node: NodeId) -> Option<&str> {
        self.rejected.get(&node).map(String::as_str)
    }

    /// Returns the members that currently count in no quorum, because they are down or do not vote.
    pub fn unavailable(&self) -> Vec<NodeId> {
        absent(self.log()).map(|member| member.node).collect()
    }

    fn voters_without(&self, nodes: &[NodeId]) -> Voters {
        Voters::new(&self.configurations, |node| !nodes.contains(&node))
    }

    /// Returns how many more nodes, zones or regions the phase can lose in the worst case. With `everybody`, all
    /// members are assumed to vote. The result is `None` if the phase has no quorum, and an error if the computation
    /// takes too long.
    fn slack(&self, phase: Phase, domain: FailureDomain, everybody: bool) -> Result<Option<u32>, ()> {
        if everybody {
            return Voters::all(&self.configurations).slack(phase, domain).map_err(drop);
        }
        let slack = self
            .voters_without(&self.unavailable())
            .slack(phase, domain)
            .map_err(drop)?;
        // Disk reserves can complete a quorum, but add no tolerance.
        let lost = absent(self.log()).filter(|member| !member.can_use_reserve);
        let lost: Vec<NodeId> = lost.map(|member| member.node).collect();
        Ok(slack.or_else(|| self.voters_without(&lost).has_quorum(phase).then_some(0)))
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

    /// Returns the summary line: whether writes and elections work, which failures all keyspaces of the verdict can still
    /// survive, and which nodes are unavailable.
    pub fn summary(&self) -> String {
        let (verdict, nodes) = (&self.verdict, self.describe_nodes());
        if self.only_removed_nodes {
            return format!("UNKNOWN whether writes work ({ONLY_REMOVED_NODES}); {nodes}");
        }
        let has_stopped = self.log().state == State::Stopped;
        if let Some(failure) = describe_failure(verdict).filter(|_| !has_stopped) {
            return format!("{failure}; {nodes}");
        }
        let mut parts = vec![describe_writes(self.log(), self.migration.as_ref())];
        parts.extend(self.describe_elections());
        if !has_stopped {
            parts.push(self.describe_tolerance());
        } else if self.log().reason == Some(Reason::NoQuorum) {
            parts.push(describe_slack(Some(Tolerance::default())));
        }
        parts.push(nodes);
        parts.extend((has_stopped && verdict.keyspaces.len() > 1).then(|| verdict.summary.clone()));
        parts.join("; ")
    }

    /// Returns the voters as if those that did not respond were down too.
    fn responsive_voters(&self) -> Voters {
        self.voters_without(&[self.unavailable(), self.unresponsive.clone()].concat())
    }

    fn describe_elections(&self) -> Option<String> {
        let stuck = self.verdict.keyspaces.iter().filter(|it| it.can_elect == Some(false));
        let stuck: Vec<String> = stuck.map(|keyspace| keyspace.name.clone()).collect();
        // Members that have just failed may be the reason why writes have stopped.
        let responsive = self.responsive_voters();
        let is_uncertain =
            self.log().state == State::Stopped && !self.unresponsive.is_empty() && !responsive.has_quorum(Phase::One);
        Some(match (self.log().can_elect?, stuck.is_empty()) {
            (true, true) if is_uncertain => "an election needs nodes that did not respond".to_owned(),
            (true, true) => "a new leader can be elected".to_owned(),
            (true, false) => format!("{CANNOT_ELECT} in {}", abbreviate(&stuck)),
            (false, _) => CANNOT_ELECT.to_owned(),
        })
    }

    fn describe_tolerance(&self) -> String {
        let slack = describe_slack(self.verdict.tolerance);
        let condition = self.tolerance_condition().unwrap_or_default();
        if slack == describe_slack(self.log().tolerance) || self.verdict.weakest.is_empty() {
            return condition + &slack;
        }
        format!("{condition}{slack} (limited by {})", abbreviate(&self.verdict.weakest))
    }

    /// Returns the condition under which the tolerance holds, if it counts on members that did not respond. Such a member
    /// may have failed a moment ago, before its peers could notice.
    fn tolerance_condition(&self) -> Option<String> {
        let tolerance = self.verdict.tolerance.filter(|tolerance| tolerance.nodes > 0)?;
        let names = self.list_members("if", |node| self.unresponsive.contains(&node))?;
        let responsive = self.responsive_voters();
        let holds = |domain| {
            let slack = |phase| responsive.slack(phase, domain).ok().flatten();
            slack(Phase::One).min(slack(Phase::Two)) >= Some(tolerance.of(domain))
        };
        match self.unresponsive.len() {
            _ if self.verdict.keyspaces.len() == 1 && holds(FailureDomain::Node) && holds(FailureDomain::Region) => {
                None
            }
            1 => Some(format!("{names} is up, ")),
            _ => Some("if the nodes that did not respond are up, ".to_owned()),
        }
    }

    /// Lists the nodes that are unavailable, by reason. A node that is down for a stopped keyspace is listed even if this
    /// log reaches it, or does not have it.
    fn describe_nodes(&self) -> String {
        let stopped = self.verdict.keyspaces.iter().filter(|it| it.state == State::Stopped);
        let down = stopped
            .chain([self.log()])
            .flat_map(absent)
            .filter(|member| member.abstention.is_none());
        let down: BTreeMap<NodeId, &str> = down.map(|member| (member.node, member.name.as_str())).collect();
        let mut unavailable = Vec::new();
        for (heading, is_running) in [("down", false), ("running, but cut off", true)] {
            let selected = down
                .iter()
                .filter(|(node, _)| self.running.contains(node) == is_running);
            let names = Vec::from_iter(selected.map(|(_, name)| *name));
            unavailable.extend((!names.is_empty()).then(|| format!("{heading}: {}", names.join(", "))));
        }
        for reason in BTreeSet::from_iter(self.rejected.values()) {
            unavailable
                .extend(self.list_members(&format!("{reason}:"), |node| self.rejected.get(&node) == Some(reason)));
        }
        if self.log().state == State::Stopped {
            let heading = "never started under a new identity (`synod member join` writes the join document):";
            unavailable.extend(self.list_members(heading, |node| self.unstarted.contains(&node)));
        }
        unavailable.extend(describe_abstentions(self.log()));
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
        let abstention = |member: &AbsentMember| Some((member.node.0, member.abstention?));
        json!({
            "writes": self.log().state == State::Working && !self.only_removed_nodes && self.migration.is_none(),
            "elections": self.log().can_elect == Some(true),
            "may_still_be_lost": { "phase1": slack(Phase::One), "phase2": slack(Phase::Two) },
            "down": self.down,
            "unresponsive": self.unresponsive,
            "abstaining": BTreeMap::from_iter(absent(self.log()).filter_map(abstention)),
        })
    }
}

/// Describes how many nodes and regions may fail, for the summary line.
#[must_use]
pub fn describe_slack(tolerance: Option<Tolerance>) -> String {
    match tolerance.map(|it| (it.nodes, it.regions)) {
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
pub(super) fn describe_tolerance(tolerance: Option<Tolerance>) -> String {
    match tolerance.map(|it| (it.nodes, it.regions)) {
        None => "too many to count".to_owned(),
        Some((0, _)) => "nothing".to_owned(),
        Some((nodes, 0)) => format!("any {}", pluralize(nodes, "node")),
        Some((nodes, regions)) => format!("any {}, any {}", pluralize(nodes, "node"), pluralize(regions, "region")),
    }
}

#[cfg(test)]
mod tests {
    use status::{ConfigurationStatus, MemberStatus, NodeStatus};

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
            node: NodeId(node),
            connected: !down.contains(&node),
            ..MemberStatus::default()
        });
        let status = |node| NodeStatus {
            node: NodeId(node),
            leader: Some(NodeId(1)),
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
    fn nodes_that_respond_are_not_called_down_and_get_no_recovery() {
        let mut live = live("majority", &[3, 4, 5], &[]);
        let mut third = live.nodes[1].1.clone();
        (third.node, third.leader, third.recovered) = (NodeId(3), None, true);
        let mut verdict = Availability::evaluate(&live).verdict;
        live.nodes[0].1.chosen = 1;
        verdict.recovery_advice = live.nodes[0].1.recovery_advice(&verdict);
        assert!(
            verdict
                .recovery_advice
                .as_deref()
                .is_some_and(status::suggests_recovery)
        );

        live.nodes.push(("e3".to_owned(), third));
        let summary = Availability::evaluate(&live).summary();
        assert!(
            summary.ends_with("; down: n4, n5; running, but cut off: n3"),
            "{summary}"
        );
        super::super::connections::correct_verdict(&live, &mut verdict);
        assert_eq!(verdict.summary, "writes have stopped: too few nodes reach each other");
        let advice = verdict.recovery_advice.expect("there is an outage");
        assert!(
            advice.starts_with("First repair the connections to n3. If the nodes"),
            "{advice}"
        );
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
                status.leader = leader.map(NodeId);
            }
            Availability::evaluate(&live).write_blocker()
        };
        assert_eq!(full(&[], None).as_deref(), Some("the disks are full"));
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
            live.nodes[0].1.abstaining = abstaining
                .iter()
                .map(|(node, reason)| (NodeId(*node), *reason))
                .collect();
            assert_eq!(Availability::evaluate(&live).summary(), expected);
        }
    }

    #[test]
    fn the_line_follows_the_verdict_if_the_statuses_are_older() {
        let expected = now("majority", &[2, 3, 4], &[]);
        let (live, mut verdict) = (live("majority", &[], &[]), expected.verdict.clone());
        assert_eq!(
            Availability::new(&live, Some(verdict.clone())).summary(),
            expected.summary()
        );

        verdict.keyspaces.insert(0, Availability::evaluate(&live).log().clone());
        let line = Availability::new(&live, Some(verdict)).summary();
        assert!(
            line.starts_with("WRITES DO NOT WORK") && line.ends_with("; down: n2, n3, n4"),
            "{line}"
        );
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
