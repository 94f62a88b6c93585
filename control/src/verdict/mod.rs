//! M7: whether every keyspace works, and which further failures all of them survive.
//!
//! `synod status`, the console, the metrics and the operator all show this one [`Verdict`]. It uses the labels and disks
//! that the nodes have in `default` now, because a keyspace's own configuration may be unable to follow them. A zone
//! that a node advertises counts even if it is not recorded. The field names are those of `GET /v1/verdict`.

mod absence;
mod cause;
mod consistency;
mod expiry;
mod fenced;
mod judge;
mod links;
mod observation;
mod residency;
#[cfg(test)]
mod tests;
mod tls;
mod tolerance;
mod zones;

use std::collections::BTreeSet;

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use crate::leadership::MisplacedLeader;

pub use absence::AbsentMember;
pub use consistency::Consistency;
pub use expiry::{CertificateInfo, CertificateKind, ExpiryLevel};
pub use fenced::{FencedData, FencedMember, FencedReport, FencedReports};
pub use judge::{DISKS_FULL, NO_REPLICA, judge};
pub use links::LinkVerdict;
pub use observation::{LeaderFault, LogObservation, Observation, ReplicaReport};
pub use residency::Residency;
pub use tls::{ExpiringCertificate, TlsObservation, TlsReport, UnusableList, UrlMismatch};
pub use tolerance::{Tolerance, ToleranceCache};
pub use zones::{ZoneMismatch, ZoneReport};

/// The state of the whole cluster, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The worst state of any keyspace.
    pub state: State,
    /// One sentence with the number of keyspaces in that state, and the cause.
    pub summary: String,
    /// The failures that every keyspace survives; `None` unless all work, and their tolerances are known.
    pub tolerance: Option<Tolerance>,
    /// The keyspaces that make `tolerance` lower than that of `default`.
    pub weakest: Vec<String>,
    /// The names of the cluster's members that the node does not reach.
    pub down: Vec<String>,
    /// The links that are down although both of their nodes run.
    #[serde(default)]
    pub failed_links: Vec<LinkVerdict>,
    /// The members that run in another zone than the recorded one.
    #[serde(default)]
    pub zone_mismatches: Vec<ZoneMismatch>,
    /// The certificates whose renewal is due, the most urgent first.
    #[serde(default)]
    pub expiring_certificates: Vec<ExpiringCertificate>,
    /// The members that advertise `http://` for a port that requires TLS.
    #[serde(default)]
    pub url_mismatches: Vec<UrlMismatch>,
    /// The revocation lists that members cannot use.
    #[serde(default)]
    pub unusable_lists: Vec<UnusableList>,
    /// The members that keep data from before a recovery.
    #[serde(default)]
    pub fenced_data: Vec<FencedMember>,
    /// The next command during a recovery from a lost quorum, or an outage that may need one. The node adds it.
    pub recovery_advice: Option<String>,
    /// All keyspaces that are not deleted, starting with `default`.
    pub keyspaces: Vec<KeyspaceVerdict>,
}

/// The state of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceVerdict {
    /// The keyspace's name.
    pub name: String,
    /// Whether it accepts writes.
    pub state: State,
    /// Why it is not known to work.
    pub reason: Option<Reason>,
    /// The reason as text, with the nodes or regions that it lacks.
    pub cause: Option<String>,
    /// What has stopped it, as a fixed phrase without names; `None` unless a replica reports that it has stopped.
    pub write_blocker: Option<String>,
    /// The members that are down or do not vote.
    #[serde(default)]
    pub absent: Vec<AbsentMember>,
    /// The failures that it survives; `None` if it does not work, or has too many quorums to count.
    pub tolerance: Option<Tolerance>,
    /// Whether it could elect a new leader, if that is known.
    pub can_elect: Option<bool>,
    /// The voters that are known to vote now.
    pub voting: BTreeSet<NodeId>,
    /// Whether it would meet its survival goal with all nodes running; `None` if it is known to have no goal.
    pub goal: Option<Compliance>,
    /// Whether all its members are in its regions; `None` without a placement.
    pub placement: Option<Compliance>,
    /// Whether all other copies are erased; `None` without a placement.
    pub erased: Option<Compliance>,
    /// The result of comparing its replicas; `None` if none has reported one.
    pub consistency: Option<Consistency>,
    /// Which replicas differ, as text; `None` if none are known to.
    pub mismatch: Option<String>,
    /// The names of the running replicas that reject all its clients, because its CA or revocation list is unusable.
    #[serde(default)]
    pub closed_on: Vec<String>,
    /// A region that the quorum system favours, if the leader is outside it.
    #[serde(default)]
    pub misplaced_leader: Option<MisplacedLeader>,
}

/// Whether writes work, ordered from best to worst.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// A leader commits.
    Working,
    /// The node cannot tell.
    Unknown,
    /// Writes fail at the nodes that this node reaches.
    Stopped,
}

/// Whether a requirement holds.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Compliance {
    /// It holds.
    Met,
    /// It does not hold.
    Unmet,
    /// The node cannot tell.
    Unknown,
}

/// Why a keyspace is not known to work.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// Too few members vote to commit, or to elect the leader that it lacks.
    #[error("too few nodes vote")]
    NoQuorum,
    /// Enough members vote, as during an election.
    #[error("no leader has a quorum")]
    NoLeader,
    /// The alarm `NOSPACE` blocks writes that add data: it is raised for the log, or by full nodes that commits need.
    #[error("the alarm NOSPACE is raised")]
    NoSpace,
    /// The alarm `CORRUPT` blocks all writes.
    #[error("the alarm CORRUPT is raised")]
    Corrupt,
    /// The log commits, but no replica accepts clients.
    #[error("all running replicas are drained")]
    Drained,
    /// The log commits, but no replica that is not drained has loaded the CA that its clients need.
    #[error("no replica has loaded the keyspace's client CA")]
    ClientCaMissing,
    /// A restore has not finished.
    #[error("a backup is being restored")]
    Restoring,
    /// A migration was rolled back.
    #[error("clients are sent back to etcd")]
    RolledBack,
    /// M13: a deletion has sealed the log, and neither it nor an undelete has finished.
    #[error("a deletion has not finished")]
    Deleting,
    /// The replicas are starting, or have not responded in time.
    #[error("no replica has reported its state")]
    NoReport,
    /// The leader's last heartbeat contradicts the connections of the reporting replica.
    #[error("the leader's quorum is not confirmed")]
    Unconfirmed,
    /// A reason that only a newer release knows.
    #[serde(other)]
    #[error("this release does not know the reason")]
    Other,
}

impl Verdict {
    /// Returns the verdict for the keyspace with this name.
    #[must_use]
    pub fn keyspace(&self, name: &str) -> Option<&KeyspaceVerdict> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == name)
    }

    /// Corrects the causes that name one of the `running` nodes as down. A node cannot tell a peer that is cut off from
    /// one that has failed, but a command that reaches both admin ports can.
    pub fn correct_causes(&mut self, running: &BTreeSet<NodeId>) {
        const CUT_OFF: &str = "too few nodes reach each other";
        let mut is_corrected = false;
        for keyspace in &mut self.keyspaces {
            let mut down = keyspace.absent.iter().filter(|it| it.abstention.is_none());
            if keyspace.reason == Some(Reason::NoQuorum) && down.any(|member| running.contains(&member.node)) {
                keyspace.cause = Some(CUT_OFF.to_owned());
                is_corrected = true;
            }
        }

        if is_corrected {
            let count = self.keyspaces.iter().filter(|it| it.state == self.state).count();
            self.summary = cause::summary(self.state, count, self.keyspaces.len(), CUT_OFF);
        }
    }

    /// Returns the verdict as if the cluster had only the keyspace with this name.
    #[must_use]
    pub fn only(&self, name: &str) -> Option<Verdict> {
        let keyspace = self.keyspace(name)?;
        Some(Verdict {
            state: keyspace.state,
            summary: cause::summary(keyspace.state, 1, 1, keyspace.cause.as_deref().unwrap_or_default()),
            tolerance: keyspace.tolerance,
            weakest: Vec::new(),
            down: self.down.clone(),
            failed_links: self.failed_links.clone(),
            zone_mismatches: self.zone_mismatches.clone(),
            expiring_certificates: self.expiring_certificates.clone(),
            url_mismatches: self.url_mismatches.clone(),
            unusable_lists: self.unusable_lists.clone(),
            fenced_data: self.fenced_data.clone(),
            recovery_advice: self.recovery_advice.clone(),
            keyspaces: vec![keyspace.clone()],
        })
    }
}

impl State {
    /// Returns the name in JSON and in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            State::Working => "working",
            State::Unknown => "unknown",
            State::Stopped => "stopped",
        }
    }
}

impl Reason {
    /// Returns the name in JSON and in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Reason::NoQuorum => "no_quorum",
            Reason::NoLeader => "no_leader",
            Reason::NoSpace => "no_space",
            Reason::Corrupt => "corrupt",
            Reason::Drained => "drained",
            Reason::ClientCaMissing => "client_ca_missing",
            Reason::Restoring => "restoring",
            Reason::RolledBack => "rolled_back",
            Reason::Deleting => "deleting",
            Reason::NoReport => "no_report",
            Reason::Unconfirmed => "unconfirmed",
            Reason::Other => "other",
        }
    }

    /// Returns whether an administrator has closed the keyspace, which then has its leader and quorums.
    fn is_planned(self) -> bool {
        matches!(self, Reason::Restoring | Reason::RolledBack | Reason::Deleting)
    }

    fn state(self) -> State {
        match self {
            Reason::NoReport | Reason::Unconfirmed => State::Unknown,
            _ => State::Stopped,
        }
    }
}

impl From<bool> for Compliance {
    fn from(holds: bool) -> Compliance {
        if holds { Compliance::Met } else { Compliance::Unmet }
    }
}
