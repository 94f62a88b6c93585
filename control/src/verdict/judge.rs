//! Derives the verdict from an observation.

use std::collections::{BTreeMap, BTreeSet};

use quorum::goal::Survive;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem, Voters};

use super::cause::{Causes, summary};
use super::tolerance::units;
use super::{
    AbsentMember, Compliance, FencedMember, KeyspaceVerdict, LeaderFault, LinkVerdict, LogObservation, Observation,
    Reason, ReplicaReport, Residency, State, Tolerance, ToleranceCache, Verdict,
};
use crate::abstention::Abstention;
use crate::full_disks::FullDisks;
use crate::leadership::MisplacedLeader;
use crate::links::{Capability, Reachability};
use crate::mutant::{ControlMutant, mutated};
use crate::recovery::lacks_replicas;
use crate::view::DEFAULT_KEYSPACE;

/// The cause of [`Reason::NoSpace`] if full disks have raised the alarm, and not the size of the store.
pub const DISKS_FULL: &str = "the disks are full";

/// The cause of [`Reason::NoQuorum`] if the disks of all members were replaced, so that only a restore helps.
pub const NO_REPLICA: &str = "no replica remains";

/// M7: judges every keyspace, and the cluster by the weakest of them.
#[must_use]
pub fn judge(observation: &Observation, cache: &mut ToleranceCache) -> Verdict {
    let logs = observation.logs.iter();
    let logs = logs.filter(|log| log.row.is_none() || !mutated(ControlMutant::VerdictDefaultOnly));
    let cluster = observation.locate_members();
    let judged = logs.map(|log| ObservedLog::new(observation, log, cache).judge(&cluster, cache));
    let (keyspaces, causes): (Vec<KeyspaceVerdict>, Vec<Causes>) = judged.unzip();

    // A keyspace that an administrator has closed is no outage, so it does not affect the cluster's state.
    let is_closed = |keyspace: &KeyspaceVerdict| {
        keyspace.name != DEFAULT_KEYSPACE && keyspace.reason.is_some_and(Reason::is_planned)
    };
    let states = keyspaces
        .iter()
        .filter(|keyspace| !is_closed(keyspace))
        .map(|keyspace| keyspace.state);
    let state = states.max().unwrap_or(State::Unknown);

    let mut count = 0;
    let mut all_causes = Causes::default();
    for (keyspace, causes) in keyspaces.iter().zip(&causes) {
        if keyspace.state == state {
            count += 1;
            all_causes.add(causes);
        }
    }

    let tolerance = Tolerance::least(keyspaces.iter().map(|keyspace| keyspace.tolerance));
    let is_down = |node| !observation.connected.contains(node) || observation.assumed_down.contains(node);
    let down = observation.members.iter().filter(|member| is_down(&member.node));
    let cause = all_causes.describe(&observation.members);
    let links = observation.failed_links.iter();
    Verdict {
        state,
        summary: summary(state, count, keyspaces.len(), &cause),
        tolerance,
        weakest: tolerance.map(|least| weakest(&keyspaces, least)).unwrap_or_default(),
        down: down.map(|member| member.name.clone()).collect(),
        failed_links: links
            .filter_map(|link| LinkVerdict::of(link, &observation.members))
            .collect(),
        zone_mismatches: observation.find_zone_mismatches(),
        expiring_certificates: observation.tls.find_expiring(&observation.members),
        fenced_data: FencedMember::list(&observation.fenced, &observation.members),
        recovery_advice: None,
        unusable_lists: observation.tls.find_unusable_lists(&observation.members),
        url_mismatches: observation.tls.find_url_mismatches(&observation.members),
        keyspaces,
    }
}

/// Returns the keyspaces that have the `least` tolerance for a kind of failure of which `default` tolerates more.
fn weakest(keyspaces: &[KeyspaceVerdict], least: Tolerance) -> Vec<String> {
    let has_least =
        |keyspace: &KeyspaceVerdict, domain| keyspace.tolerance.is_some_and(|own| own.of(domain) == least.of(domain));
    let weakest = keyspaces.iter().filter(|keyspace| {
        let mut domains = FailureDomain::ALL.into_iter();
        domains.any(|domain| has_least(keyspace, domain) && !has_least(&keyspaces[0], domain))
    });
    weakest.map(|keyspace| keyspace.name.clone()).collect()
}

/// One log of an observation.
struct ObservedLog<'a> {
    observation: &'a Observation,
    log: &'a LogObservation,
    /// The report, if its configurations are valid.
    report: Option<&'a ReplicaReport>,
    /// The reported configurations, or else the newest one in the catalogue.
    configurations: Vec<Configuration>,
    paths: Reachability,
}

impl<'a> ObservedLog<'a> {
    fn new(observation: &'a Observation, log: &'a LogObservation, cache: &mut ToleranceCache) -> ObservedLog<'a> {
        let proposals = log.report.iter().flat_map(|report| &report.configurations);
        let reported: Option<Vec<Configuration>> = proposals.map(|proposal| cache.validate(proposal)).collect();
        let reported = reported.filter(|configurations| !configurations.is_empty());
        let (report, configurations) = match reported {
            Some(configurations) => (log.report.as_ref(), configurations),
            None => (None, log.row.iter().filter_map(|row| row.newest()).collect()),
        };

        ObservedLog {
            observation,
            log,
            report,
            paths: Reachability::new(&observation.failed_links, &configurations),
            configurations,
        }
    }

    fn judge(&self, cluster: &[Member], cache: &mut ToleranceCache) -> (KeyspaceVerdict, Causes) {
        let row = self.log.row.as_ref();
        let voters = self.voters(|node, _| !self.can_use_reserve(node));
        let reason = self.find_reason();
        let causes = reason.map(|reason| self.causes(reason, &voters)).unwrap_or_default();

        // M7: the tolerance is a guarantee, so it counts only voters that both the replica and the observer reach.
        let confirmed = self.confirmed_voters();
        let mut tolerance = None;
        if reason.is_none_or(Reason::is_planned) {
            let tolerances = confirmed
                .iter()
                .map(|(known, voting)| cache.tolerance(known, voting, cluster));
            tolerance = Tolerance::least(tolerances)
                .map(|full| cache.limit_by_links(full, &self.paths, &confirmed, &self.lost(), cluster));
        }

        let mut voting = BTreeSet::new();
        if self.report.is_some() {
            for (known, indexes) in confirmed.iter() {
                voting.extend(indexes.iter().map(|index| known.members()[usize::from(index)].node));
            }
        }

        let can_elect = voters.has_quorum(Phase::One)
            && !self.is_separated(&voters)
            && voters
                .iter()
                .all(|(known, voting)| !voting.is_disjoint(known.leaders()));

        let residency = row.and_then(|row| Residency::of(row, cluster, &self.observation.fenced));
        let consistency = self.report.and_then(|report| report.consistency.as_ref());
        let verdict = KeyspaceVerdict {
            name: row.map_or(DEFAULT_KEYSPACE, |row| &row.name).to_owned(),
            state: reason.map_or(State::Working, Reason::state),
            reason,
            cause: reason.map(|_| causes.describe(cluster)),
            write_blocker: reason.and_then(|reason| self.write_blocker(reason)),
            absent: self.absent_members(),
            tolerance,
            consistency: consistency.cloned(),
            mismatch: consistency.and_then(|consistency| consistency.describe_mismatch(cluster)),
            can_elect: (self.report.is_some() || !can_elect).then_some(can_elect),
            misplaced_leader: self.find_misplaced_leader(&voting).filter(|_| reason.is_none()),
            voting,
            goal: match self.report.zip(self.configurations.last()) {
                Some((report, newest)) => report.survive.map(|survive| self.goal(survive, newest, cluster, cache)),
                None => Some(Compliance::Unknown),
            },
            placement: residency.as_ref().map(|residency| residency.is_met.into()),
            erased: residency.map(|residency| residency.erased),
            closed_on: self.list_closed_replicas(),
        };
        (verdict, causes)
    }

    /// Returns a better region for the leader. A goal derives its system for the home, so then only that counts.
    fn find_misplaced_leader(&self, voting: &BTreeSet<NodeId>) -> Option<MisplacedLeader> {
        let report = self.report?;
        let leader = report.leader.filter(|leader| self.is_connected(*leader))?;
        let available = voting - &self.observation.draining;
        let misplaced = MisplacedLeader::find(self.configurations.last()?, leader, &report.home, &available)?;
        (misplaced.is_home || report.survive.is_none()).then_some(misplaced)
    }

    /// Returns why the log is not known to accept writes.
    fn find_reason(&self) -> Option<Reason> {
        if let Some(reason) = self.reason(|node| self.can_use_reserve(node)) {
            Some(reason)
        } else if self.commits_on_reserve() {
            Some(Reason::NoSpace)
        } else if self.report.is_some_and(|report| report.is_sealed) {
            Some(Reason::Deleting)
        } else {
            self.find_rejection_of_clients()
        }
    }

    fn is_connected(&self, node: NodeId) -> bool {
        let connected = match self.report {
            Some(report) => &report.connected,
            None => &self.observation.connected,
        };
        connected.contains(&node) && !self.observation.assumed_down.contains(&node)
    }

    /// Returns the nodes that cannot be relied on to forward.
    fn lost(&self) -> BTreeSet<NodeId> {
        let nodes = self.observation.members.iter().map(|member| member.node);
        nodes.filter(|node| !self.is_connected(*node)).collect()
    }

    /// M7: returns whether failed links keep every possible leader from reaching the quorums that the voters have.
    fn is_separated(&self, voters: &Voters) -> bool {
        let capability = |paths: &Reachability| paths.capability(voters, &self.lost());
        !self.paths.is_complete() && capability(&self.paths) < capability(&Reachability::default())
    }

    /// Returns the node's entry in `default`.
    fn current(&self, node: NodeId) -> Option<&Member> {
        self.observation.members.iter().find(|member| member.node == node)
    }

    /// M7: returns whether the node's replica is on a disk that the cluster has replaced.
    fn has_lost_disk(&self, node: NodeId) -> bool {
        let member = self.configurations.iter().rev().find_map(|known| known.member(node));
        let disk = member.and_then(|member| self.log.row.as_ref()?.disk_of(member));
        let disks = disk.zip(self.current(node));
        disks.is_some_and(|(disk, current)| disk < current.incarnation) && !mutated(ControlMutant::VerdictOldDisks)
    }

    fn abstention(&self, node: NodeId) -> Option<Abstention> {
        let reported = match self.report {
            Some(report) => report.abstaining.get(&node).copied(),
            None => self.log.unserved.contains(&node).then_some(Abstention::Unserved),
        };
        if reported.is_none() && self.has_lost_disk(node) {
            return Some(Abstention::Replaced);
        }
        reported
    }

    fn can_use_reserve(&self, node: NodeId) -> bool {
        let is_full = self.abstention(node) == Some(Abstention::DiskFull) && !self.has_lost_disk(node);
        is_full && self.report.is_some_and(|report| report.usable_reserves.contains(&node))
    }

    /// M11: returns whether the log commits only with full members, so that it takes no writes that add data.
    fn commits_on_reserve(&self) -> bool {
        let Some(report) = self.report.filter(|report| !report.usable_reserves.is_empty()) else {
            return false;
        };

        let connected = || report.connected.iter().copied().filter(|node| self.is_connected(*node));
        let disks = FullDisks {
            configurations: self.configurations.clone(),
            leader: report.leader,
            voting: connected().filter(|node| self.abstention(*node).is_none()).collect(),
            full: connected().filter(|node| self.can_use_reserve(*node)).collect(),
        };

        // Failed links can also leave the leader with only full members.
        disks.commits_on_reserve() || self.reason(|_| false).is_some()
    }

    /// Returns the connected voters, without those whose abstention `excludes` them.
    fn voters(&self, excludes: impl Fn(NodeId, Abstention) -> bool) -> Voters {
        Voters::new(&self.configurations, |node| {
            self.is_connected(node) && !self.abstention(node).is_some_and(|reason| excludes(node, reason))
        })
    }

    /// Returns whether both the replica and the observer reach the node. Either may be the first to notice a failure. The
    /// observer need not be connected to a node that has left the cluster.
    fn is_up(&self, node: NodeId) -> bool {
        self.is_connected(node) && (self.observation.connected.contains(&node) || self.current(node).is_none())
    }

    fn confirmed_voters(&self) -> Voters {
        Voters::new(&self.configurations, |node| {
            self.is_up(node) && self.abstention(node).is_none()
        })
    }

    fn absent_members(&self) -> Vec<AbsentMember> {
        let members = self.configurations.iter().flat_map(Configuration::members);
        let members: BTreeMap<NodeId, &Member> = members.map(|member| (member.node, member)).collect();
        let absent = members
            .into_iter()
            .filter(|(node, _)| !self.is_up(*node) || self.abstention(*node).is_some());
        let absent = absent.map(|(node, member)| AbsentMember {
            node,
            name: self.current(node).unwrap_or(member).name.clone(),
            abstention: self.abstention(node).filter(|_| self.is_up(node)),
            can_use_reserve: self.is_up(node) && self.can_use_reserve(node),
        });
        absent.collect()
    }

    /// Returns why the log does not work, if the abstaining members for which `votes` holds do vote.
    fn reason(&self, votes: impl Fn(NodeId) -> bool) -> Option<Reason> {
        let voters = &self.voters(|node, _| !votes(node));
        let committers = self.voters(|node, reason| reason.blocks_commits() && !votes(node));
        let Some(report) = self.report else {
            // A leader may still be running, which needs no quorum of phase 1.
            let may_work = committers.has_quorum(Phase::Two);
            return Some(if may_work { Reason::NoReport } else { Reason::NoQuorum });
        };

        let assumed_down = &self.observation.assumed_down;
        let has_quorums = voters.missing_quorum().is_none() && !self.is_separated(voters);
        let commits = |leader| self.paths.capability_of(leader, &committers, &self.lost()) >= Capability::Commit;
        match report.leader {
            Some(leader) if assumed_down.contains(&leader) && has_quorums => report.rejects,
            Some(leader) if self.is_connected(leader) && commits(leader) => report.rejects,
            Some(leader) if self.is_connected(leader) && assumed_down.is_empty() => Some(Reason::Unconfirmed),
            // After the simulated failure of its forwarder, the leader gives way to a better connected node.
            Some(leader) if self.is_connected(leader) && has_quorums => report.rejects,
            _ if has_quorums => Some(Reason::NoLeader),
            _ => Some(Reason::NoQuorum),
        }
    }

    /// Returns the phrase for a stopped log. The phrases are values in JSON, so they must not change.
    fn write_blocker(&self, reason: Reason) -> Option<String> {
        let report = self.report?;
        if reason.state() != State::Stopped {
            return None;
        }

        let phrase = match reason {
            Reason::NoQuorum | Reason::NoLeader => self.describe_missing_votes(report.leader_fault),
            Reason::NoSpace if report.rejects.is_none() => DISKS_FULL,
            Reason::NoSpace if report.has_quota => {
                "alarm NOSPACE: a store has reached its size limit or storage.quota_bytes"
            }
            Reason::NoSpace => "alarm NOSPACE, raised by an operator",
            Reason::Corrupt => "alarm CORRUPT: members hold different data",
            Reason::RolledBack => "its clients are sent back to etcd",
            _ => return Some(reason.to_string()),
        };

        Some(phrase.to_owned())
    }

    fn describe_missing_votes(&self, fault: Option<LeaderFault>) -> &'static str {
        // Without a leader, phase 1 is needed too. An untrusted disk becomes trusted as soon as an election begins.
        let phases: &[Phase] = if fault.is_some() { &[Phase::Two] } else { &Phase::BOTH };
        let lasts =
            |reason: Abstention| reason.blocks_commits() && (fault.is_some() || reason != Abstention::Untrusted);
        let needs = |excludes: &dyn Fn(Abstention) -> bool| {
            let connected = self.voters(|_, _| false);
            let voting = self.voters(|_, reason| excludes(reason));
            phases
                .iter()
                .any(|phase| connected.has_quorum(*phase) && !voting.has_quorum(*phase))
        };

        match fault {
            _ if needs(&|reason| reason == Abstention::DiskFull) => DISKS_FULL,
            Some(LeaderFault::Isolated) if !needs(&|reason| lasts(reason) && reason != Abstention::Silent) => {
                "the leader reaches too few"
            }
            _ if needs(&lasts) => "too few nodes vote",
            Some(_) => "the leader waits for members that do not answer",
            None => "no leader",
        }
    }

    /// Returns the reason why no running replica accepts clients.
    fn find_rejection_of_clients(&self) -> Option<Reason> {
        let members = self.configurations.iter().flat_map(Configuration::members);
        let mut serving = Vec::from_iter(members.map(|member| member.node));
        serving.retain(|node| self.is_connected(*node) && !self.observation.draining.contains(node));
        if serving.is_empty() {
            return Some(Reason::Drained);
        }

        serving
            .iter()
            .all(|node| self.lacks_client_ca(*node))
            .then_some(Reason::ClientCaMissing)
    }

    fn lacks_client_ca(&self, node: NodeId) -> bool {
        let (row, report) = (self.log.row.as_ref(), self.observation.tls.reports.get(&node));
        row.zip(report)
            .is_some_and(|(row, report)| report.closed_logs.contains(&row.id))
    }

    fn list_closed_replicas(&self) -> Vec<String> {
        let replicas = self.configurations.iter().flat_map(Configuration::members);
        let closed = replicas.filter(|member| self.is_connected(member.node) && self.lacks_client_ca(member.node));
        let names = closed.map(|member| self.current(member.node).unwrap_or(member).name.clone());
        BTreeSet::from_iter(names).into_iter().collect()
    }

    fn causes(&self, reason: Reason, voters: &Voters) -> Causes {
        let mut causes = Causes::default();
        if reason != Reason::NoQuorum {
            let is_full = reason == Reason::NoSpace && self.report.is_some_and(|report| report.rejects.is_none());
            causes.others.insert(if is_full {
                DISKS_FULL.to_owned()
            } else {
                reason.to_string()
            });
            return causes;
        }

        let row = self.log.row.as_ref().filter(|_| self.report.is_none());
        if row.is_some_and(|row| lacks_replicas(row, &self.observation.members)) {
            causes.others.insert(NO_REPLICA.to_owned());
            return causes;
        }

        if self.is_separated(voters) {
            causes
                .others
                .insert("links between the remaining nodes are down".to_owned());
        }

        for member in voters.unavailable() {
            let name = &self.current(member.node).unwrap_or(member).name;
            if !self.is_connected(member.node) {
                causes.down.insert(member.node, name.clone());
                continue;
            }

            causes.others.insert(match self.abstention(member.node) {
                Some(abstention) if !self.has_lost_disk(member.node) => format!("{name} does not vote ({abstention})"),
                _ => format!("the disk of {name} was replaced"),
            });
        }
        causes
    }

    /// Returns whether the disks that the cluster still has survive the goal's failure, without losing a write.
    fn goal(
        &self,
        survive: Survive,
        newest: &Configuration,
        cluster: &[Member],
        cache: &mut ToleranceCache,
    ) -> Compliance {
        let domain = survive.domain();
        let has_disk = |index: &u8| {
            let node = newest.members()[usize::from(*index)].node;
            self.current(node).is_some() && !self.has_lost_disk(node)
        };
        let holders: NodeSet = newest.universe().iter().filter(has_disk).collect();

        // G1: a zone or region that holds a quorum of phase 2 can commit alone, so its loss can lose writes.
        let mut units = units(newest, domain, cluster).into_iter();
        if units.any(|unit| newest.is_quorum(Phase::Two, unit)) {
            return Compliance::Unmet;
        }

        let tolerance = cache.tolerance(newest, holders, cluster);
        tolerance.map_or(Compliance::Unknown, |tolerance| (tolerance.of(domain) > 0).into())
    }
}
