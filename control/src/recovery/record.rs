//! The durable record of a recovery. Nodes store and exchange it as JSON, so its fields must stay compatible.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use paxos::{DiskWatermark, MemberId};
use quorum::{Incarnation, Member, NodeId, Role};
use serde::{Deserialize, Serialize};

use super::changes::LogChanges;
use super::confirmation::Confirmations;
use super::encoded;
use super::progress::RejoinProgress;

/// The last recovery that a node knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRecord {
    /// The ID of the cluster, which is that of the log of `default`.
    pub cluster_id: u64,
    /// R14: the IDs of all recoveries of the cluster, ending with this one.
    pub generation: Vec<u64>,
    /// H15: those of them that may have lost writes. Each begins a new history in the archive.
    pub lossy: Vec<u64>,
    /// How far it has come.
    pub phase: RecoveryPhase,
    /// The nodes that take part.
    pub survivors: BTreeSet<NodeId>,
    /// R14: the survivors of the earlier recoveries, by ID. Release 0.5 does not keep them.
    #[serde(default)]
    pub earlier_survivors: BTreeMap<u64, BTreeSet<NodeId>>,
    /// The nodes that the earlier recoveries have lost, with their keyspaces. Release 0.5 does not keep them.
    #[serde(default)]
    pub earlier_fenced: BTreeMap<NodeId, BTreeSet<String>>,
    /// R14: the disks that have sealed `default`, by the ID of each recovery that has sealed it. Release 0.6 does not
    /// keep this field.
    #[serde(default, with = "encoded", skip_serializing_if = "BTreeMap::is_empty")]
    pub sealed_watermarks: BTreeMap<u64, Vec<(MemberId, DiskWatermark)>>,
    /// R23: where the survivors of this recovery and of earlier ones have responded. Release 0.8 does not keep this.
    #[serde(default, skip_serializing_if = "Confirmations::is_empty")]
    pub confirmations: Confirmations,
    /// The members that do not take part.
    pub lost: Vec<LostNode>,
    /// The logs, by ID.
    pub logs: BTreeMap<u64, LogRecord>,
    /// R21: what the rejoin has undone, as far as this node knows.
    #[serde(default)]
    pub progress: RejoinProgress,
}

/// How far a recovery has come.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryPhase {
    /// The sealed logs must not run, because a survivor may still lack their new entries.
    Installing,
    /// All logs run.
    Finished,
    /// The lost nodes are back and the quorum systems restored, or those nodes are removed.
    Rejoined,
}

/// A member of `default` whose disk the recovery has excluded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostNode {
    /// Its number.
    pub node: NodeId,
    /// The incarnation of the excluded disk.
    pub incarnation: Incarnation,
    /// Its name.
    pub name: String,
}

/// Identifies a keyspace for administrators and in the catalogue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceLabel {
    /// Its name.
    pub name: String,
    /// Its number, which is 0 for `default`.
    pub number: u64,
}

/// What the recoveries since the last rejoin have found in one log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRecord {
    /// The keyspace.
    pub keyspace: KeyspaceLabel,
    /// The worst of their verdicts.
    pub verdict: KeyspaceVerdict,
    /// Whether the last one appends entries to the log.
    pub is_sealed: bool,
    /// The quorum system before the first one, as text.
    pub system: String,
    /// The roles before the first one.
    pub roles: Vec<(NodeId, Role)>,
    /// R19: the survivors whose replicas were no evidence for the last one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub defective: BTreeSet<NodeId>,
    /// R21: what they have changed. Release 0.5 omits this field.
    pub changes: Option<LogChanges>,
    /// S8: the epoch of the last configuration that any recovery has appended to the log, or 0.
    #[serde(default)]
    pub epoch: u64,
}

/// What the loss of nodes means for a keyspace.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum KeyspaceVerdict {
    /// It commits without the lost nodes.
    Unaffected,
    /// It has lost a quorum, but no acknowledged write.
    NoLoss,
    /// Acknowledged writes after this revision may be lost.
    PossibleLoss {
        /// The last revision that certainly survives.
        after_revision: i64,
    },
    /// No survivor has a complete copy.
    NoReplica,
}

/// A consequence of a recovery that the administrator must accept by name.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RecoveryRisk {
    /// Acknowledged writes may be lost.
    LostWrites,
    /// A keyspace without a surviving replica must be restored, even if its nodes return.
    NoQuorum,
}

impl RecoveryRisk {
    /// Returns the name that is used on the command line and in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            RecoveryRisk::LostWrites => "lost-writes",
            RecoveryRisk::NoQuorum => "no-quorum",
        }
    }
}

impl KeyspaceVerdict {
    /// Returns the risk that a recovery with this verdict takes.
    #[must_use]
    pub fn risk(self) -> Option<RecoveryRisk> {
        match self {
            KeyspaceVerdict::Unaffected | KeyspaceVerdict::NoLoss => None,
            KeyspaceVerdict::PossibleLoss { .. } => Some(RecoveryRisk::LostWrites),
            KeyspaceVerdict::NoReplica => Some(RecoveryRisk::NoQuorum),
        }
    }

    /// Returns the revision after which acknowledged writes may be lost.
    #[must_use]
    pub fn possible_loss_after(self) -> Option<i64> {
        match self {
            KeyspaceVerdict::PossibleLoss { after_revision } => Some(after_revision),
            _ => None,
        }
    }

    /// Returns the verdict that promises less. A keyspace that has gained a replica does not inherit the lack of one.
    pub(super) fn with_earlier(self, earlier: Option<&LogRecord>) -> KeyspaceVerdict {
        let strength = |verdict: &KeyspaceVerdict| match verdict {
            KeyspaceVerdict::NoReplica => (0, 0),
            KeyspaceVerdict::PossibleLoss { after_revision } => (1, *after_revision),
            KeyspaceVerdict::NoLoss => (2, 0),
            KeyspaceVerdict::Unaffected => (3, 0),
        };

        match earlier.map(|earlier| earlier.verdict) {
            None | Some(KeyspaceVerdict::NoReplica) => self,
            Some(earlier) => std::cmp::min_by_key(self, earlier, strength),
        }
    }
}

impl fmt::Display for KeyspaceVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyspaceVerdict::Unaffected => f.write_str("unaffected"),
            KeyspaceVerdict::NoLoss => f.write_str("no acknowledged write is lost"),
            KeyspaceVerdict::PossibleLoss { after_revision } => {
                write!(f, "writes after revision {after_revision} may be lost")
            }
            KeyspaceVerdict::NoReplica => f.write_str("no replica survives"),
        }
    }
}

impl RecoveryRecord {
    /// The name of the record's file in a data directory.
    pub const FILE_NAME: &str = "recovery.json";

    /// In a fenced directory, that file has the fencing recovery, and this one the disk's own record, if it had one.
    pub const OWN_FILE_NAME: &str = "own-recovery.json";

    /// The field that marks the first of these files in a fenced directory. Release 0.5 does not write it.
    pub const FENCED_FIELD: &str = "is_fenced";

    /// Returns the ID of this recovery, which connections and calls carry (R14).
    #[must_use]
    pub fn id(&self) -> u64 {
        self.generation.last().copied().unwrap_or_default()
    }

    /// Returns the ID as administrators see it.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{:016x}", self.id())
    }

    /// Returns whether this recovery is `other`, or has come after it.
    #[must_use]
    pub fn descends_from(&self, other: Option<&RecoveryRecord>) -> bool {
        other.is_none_or(|other| self.generation.starts_with(&other.generation))
    }

    /// Returns whether neither recovery has come after the other.
    #[must_use]
    pub fn is_rival_of(&self, other: &RecoveryRecord) -> bool {
        !self.descends_from(Some(other)) && !other.descends_from(Some(self))
    }

    /// Returns those of the cluster's `members` that were lost, until their rejoin is complete.
    #[must_use]
    pub fn awaited<'m>(&self, members: &'m [Member]) -> Vec<&'m Member> {
        if self.phase == RecoveryPhase::Rejoined {
            return Vec::new();
        }
        members.iter().filter(|member| self.has_lost(member.node)).collect()
    }

    /// Returns whether the recovery has excluded a disk of this node, which has been a member ever since.
    #[must_use]
    pub fn has_lost(&self, node: NodeId) -> bool {
        self.lost.iter().any(|lost| lost.node == node) && !self.progress.removed.contains(&node)
    }

    /// Returns the last excluded incarnation of each lost node, until the rejoin is complete.
    #[must_use]
    pub fn excluded_disks(&self) -> BTreeMap<NodeId, Incarnation> {
        if self.phase != RecoveryPhase::Finished {
            return BTreeMap::new();
        }
        self.lost.iter().map(|lost| (lost.node, lost.incarnation)).collect()
    }

    /// Returns the survivors of this recovery or of an earlier one, if the record has them.
    pub(super) fn survivors_of(&self, recovery: u64) -> Option<&BTreeSet<NodeId>> {
        if recovery == self.id() {
            return Some(&self.survivors);
        }
        self.earlier_survivors.get(&recovery)
    }

    /// R14: returns whether a survivor of `rival` has taken part in this history since the two have forked.
    pub(super) fn shares_survivor_with(&self, rival: &RecoveryRecord) -> bool {
        let forked = self
            .earlier_survivors
            .iter()
            .filter(|(id, _)| !rival.generation.contains(id));
        let mut survivors = forked.map(|(_, survivors)| survivors).chain([&self.survivors]);
        survivors.any(|survivors| !survivors.is_disjoint(&rival.survivors))
    }

    /// Returns whether the recovery has excluded this disk.
    #[must_use]
    pub fn excludes(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.lost
            .iter()
            .any(|lost| lost.node == node && lost.incarnation >= incarnation)
    }

    /// Returns the nodes that any recovery may have fenced, each with the keyspaces that it then had.
    #[must_use]
    pub fn list_fenced_keyspaces(&self) -> BTreeMap<NodeId, BTreeSet<String>> {
        // In a history that release 0.5 has recorded, any survivor may have been lost before.
        let earlier = self.generation.split_last().map_or(&[][..], |(_, earlier)| earlier);
        let has_survived = |node, id| self.earlier_survivors.get(id).is_some_and(|nodes| nodes.contains(node));
        let survivors = self.survivors.iter();
        let rejoined = survivors.filter(|node| !earlier.iter().all(|id| has_survived(*node, id)));

        let mut fenced = self.earlier_fenced.clone();
        for &node in self.lost.iter().map(|lost| &lost.node).chain(rejoined) {
            let logs = self.logs.values();
            let logs = logs.filter(|log| log.roles.is_empty() || log.role(node).is_some());
            let names = logs.map(|log| log.keyspace.name.clone());
            fenced.entry(node).or_default().extend(names);
        }
        fenced
    }

    /// Returns the record for a node whose certificate is revoked: enough to fence itself and to export its writes.
    #[must_use]
    pub fn redacted(&self) -> RecoveryRecord {
        let mut record = self.clone();
        for lost in &mut record.lost {
            lost.name.clear();
        }
        record.earlier_fenced.clear();
        for log in record.logs.values_mut() {
            log.keyspace = KeyspaceLabel::default();
            log.system.clear();
            log.roles.clear();
            log.changes = None;
        }
        record
    }

    /// R15: returns what was found in this log, which every later recovery reports too until the rejoin is complete.
    #[must_use]
    pub fn open_findings(&self, log: u64) -> Option<&LogRecord> {
        if self.phase == RecoveryPhase::Rejoined {
            return None;
        }
        self.logs.get(&log)
    }

    /// Returns the entry of this log while the record keeps the log from running.
    #[must_use]
    pub fn unfinished(&self, log: u64) -> Option<&LogRecord> {
        if self.phase != RecoveryPhase::Installing {
            return None;
        }
        self.logs.get(&log).filter(|log| log.is_sealed)
    }
}
