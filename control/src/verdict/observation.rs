//! The input of a verdict. Collecting it needs no quorum, and sends no message in any log.

use std::collections::{BTreeMap, BTreeSet};

use quorum::goal::Survive;
use quorum::{Member, NodeId, Proposal};
use serde::{Deserialize, Serialize};
use storage::machine::Keyspace;

use super::{Consistency, FencedReports, Reason, TlsObservation, ZoneMismatch, ZoneReport};
use crate::abstention::Abstention;
use crate::links::FailedLink;
use crate::mutant::{ControlMutant, mutated};

/// What one node knows about the health of all logs.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The members of `default`, with their current labels and disks.
    pub members: Vec<Member>,
    /// The nodes that the observer reaches, including itself.
    pub connected: BTreeSet<NodeId>,
    /// The nodes that accept no clients any more.
    pub draining: BTreeSet<NodeId>,
    /// The nodes whose failure is simulated.
    pub assumed_down: BTreeSet<NodeId>,
    /// The links that are down although both of their nodes run.
    pub failed_links: Vec<FailedLink>,
    /// The zones that nodes advertise but have not recorded.
    pub zone_reports: BTreeMap<NodeId, ZoneReport>,
    /// What the nodes report about their certificates.
    pub tls: TlsObservation,
    /// What the nodes report about their fenced data.
    pub fenced: FencedReports,
    /// All logs that are not deleted, starting with `default`.
    pub logs: Vec<LogObservation>,
}

impl Observation {
    /// Returns the observation of a single log, which takes the place of `default`.
    #[must_use]
    pub fn of_log(report: ReplicaReport) -> Observation {
        let newest = report.configurations.last();
        Observation {
            members: newest.map(|newest| newest.members.clone()).unwrap_or_default(),
            connected: report.connected.clone(),
            logs: vec![LogObservation {
                report: Some(report),
                ..LogObservation::default()
            }],
            ..Observation::default()
        }
    }

    /// Counts `nodes` as down in all logs, although their connections have not timed out yet.
    pub fn disconnect(&mut self, nodes: &BTreeSet<NodeId>) {
        self.connected = &self.connected - nodes;
        for report in self.logs.iter_mut().filter_map(|log| log.report.as_mut()) {
            report.connected = &report.connected - nodes;
        }
    }

    /// M7: returns the members of `default`, each with the zone in which it runs.
    pub(super) fn locate_members(&self) -> Vec<Member> {
        let mut members = self.members.clone();
        for member in &mut members {
            if let Some(report) = self.zone_reports.get(&member.node)
                && !mutated(ControlMutant::AdvertisedZoneIgnored)
            {
                member.zone.clone_from(&report.zone);
            }
        }
        members
    }

    pub(super) fn find_zone_mismatches(&self) -> Vec<ZoneMismatch> {
        let mismatch = |member: &Member| ZoneMismatch::of(member, self.zone_reports.get(&member.node)?);
        self.members.iter().filter_map(mismatch).collect()
    }
}

/// What one node knows about the health of a log.
#[derive(Clone, Debug, Default)]
pub struct LogObservation {
    /// The entry in the catalogue; `None` for `default`.
    pub row: Option<Keyspace>,
    /// The report of the observer's replica, or else of another one.
    pub report: Option<ReplicaReport>,
    /// The nodes that were asked for a report, and have no current replica.
    pub unserved: BTreeSet<NodeId>,
}

/// A replica's view of its log. Nodes of different releases exchange it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// The configurations that are not retired, oldest first.
    pub configurations: Vec<Proposal>,
    /// The nodes that the replica reaches, including its own.
    pub connected: BTreeSet<NodeId>,
    /// The connected members that do not vote.
    pub abstaining: BTreeMap<NodeId, Abstention>,
    /// The members with a full disk that vote on their reserve if a quorum needs them.
    #[serde(default)]
    pub usable_reserves: BTreeSet<NodeId>,
    /// The leader, if there is one that can commit, even if only deletions.
    pub leader: Option<NodeId>,
    /// The home region, or an empty string.
    #[serde(default)]
    pub home: String,
    /// Why the leader cannot commit, if there is one.
    pub leader_fault: Option<LeaderFault>,
    /// Whether the store has a quota.
    #[serde(default)]
    pub has_quota: bool,
    /// The reason why the log rejects writes even if it can commit.
    pub rejects: Option<Reason>,
    /// M13: whether a deletion has sealed the log. Unlike the reasons in `rejects`, that is no outage.
    #[serde(default)]
    pub is_sealed: bool,
    /// The survival goal.
    pub survive: Option<Survive>,
    /// The result of comparing the replicas.
    pub consistency: Option<Consistency>,
}

/// Why a leader cannot commit.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaderFault {
    /// No quorum of phase 2 answers its heartbeats.
    Isolated,
    /// Members that answer do not vote. A fault that only a newer release knows counts as this one.
    #[serde(other)]
    ShortOfVotes,
}

/// M7: returns the entry with the member's current labels. A node that has left the cluster keeps its last ones.
pub(super) fn relabeled<'a>(member: &'a Member, cluster: &'a [Member]) -> &'a Member {
    match cluster.iter().find(|current| current.node == member.node) {
        Some(current) if !mutated(ControlMutant::VerdictOldLabels) => current,
        _ => member,
    }
}
