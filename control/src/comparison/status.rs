//! The result of the comparisons, and what it forbids a replica to do (C14).

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::{Comparator, RepairBlocker};
use crate::mutant::{ControlMutant, mutated};

/// How a replica's state relates to those of its peers.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// No peer is known to differ.
    #[default]
    Consistent,
    /// Some peers differ, and a majority agrees with this replica, or an administrator trusts it.
    Majority,
    /// Some peers differ, and it is not decided who is right.
    Disputed,
    /// A majority, or a replica that an administrator trusts, contradicts this replica.
    Outvoted,
    /// The replica has set its state aside, and has not caught up yet.
    Repairing,
}

impl Standing {
    /// C14: returns whether the replica must send no snapshot, and archive nothing.
    #[must_use]
    pub fn is_suspect(self) -> bool {
        self.is_quarantined() || (self == Standing::Disputed && !mutated(ControlMutant::DisputedStateCopied))
    }

    /// Returns whether the replica must also serve no clients or backups.
    #[must_use]
    pub fn is_quarantined(self) -> bool {
        matches!(self, Standing::Outvoted | Standing::Repairing)
    }
}

/// What a replica knows about the comparisons of its log. A slot or a time of 0 means "never".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComparisonStatus {
    /// How this replica's state relates to the others.
    pub standing: Standing,
    /// Whether the standing is disputed although a majority has another checksum. The replica then serves no clients.
    pub in_minority: bool,
    /// The peers whose states differ from this replica's.
    pub differing: Vec<NodeId>,
    /// Those of them against which an administrator has decided.
    pub overruled: Vec<NodeId>,
    /// The peers that are replacing a diverged state.
    pub repairing: Vec<NodeId>,
    /// Why this replica is not repaired although it is outvoted.
    pub blocker: Option<RepairBlocker>,
    /// The slot of the hash that some replica is computing.
    pub hashing_slot: Option<u64>,
    /// The slot of this replica's last hash.
    pub hashed_slot: u64,
    /// The peers that report the same hash for that slot.
    pub matching: Vec<NodeId>,
    /// The peers that report no hash for that slot.
    pub uncompared: Vec<NodeId>,
    /// The last slot at which all replicas had the same rows.
    pub agreed_slot: u64,
    /// When those rows were hashed.
    pub rows_agreed_unix_seconds: u64,
    /// When all replicas last had the same digest.
    pub digests_agreed_unix_seconds: u64,
    /// The slot of the last mismatch, even if it is repaired.
    pub mismatch_slot: u64,
    /// When this replica learned of that mismatch.
    pub mismatch_unix_seconds: u64,
    /// A backup of an earlier slot may come from a replica that had diverged.
    pub trusted_slot: u64,
}

impl Comparator {
    /// Returns how this replica's state relates to the others.
    #[must_use]
    pub fn standing(&self) -> Standing {
        let own = &self.record.state;
        if own.is_rejected() {
            Standing::Outvoted
        } else if self.record.repair_slot > 0 {
            Standing::Repairing
        } else if own.mismatches.is_empty() {
            Standing::Consistent
        } else if own
            .mismatches
            .values()
            .all(|mismatch| mismatch.is_decided || mismatch.is_trusted())
        {
            Standing::Majority
        } else {
            Standing::Disputed
        }
    }

    /// Returns the status.
    #[must_use]
    pub fn status(&self) -> ComparisonStatus {
        let record = &self.record;
        let rows = self.tally_rows();
        let select = |holds: &dyn Fn(&NodeId) -> bool| self.peers.iter().copied().filter(holds).collect();

        let overruled = record
            .state
            .mismatches
            .iter()
            .filter(|(_, mismatch)| mismatch.is_trusted());
        let standing = self.standing();
        ComparisonStatus {
            standing,
            in_minority: standing == Standing::Disputed
                && record.state.is_in_minority
                && !mutated(ControlMutant::MinorityServes),
            differing: record.state.mismatches.keys().copied().collect(),
            overruled: overruled.map(|(peer, _)| *peer).collect(),
            repairing: select(&|peer| {
                self.reports
                    .get(peer)
                    .is_some_and(|report| report.standing == Standing::Repairing)
            }),
            blocker: self.blocker,
            hashing_slot: self.running_hash(),
            hashed_slot: self.hashed_slot(),
            matching: select(&|peer| rows.as_ref().is_some_and(|rows| rows.matches(*peer))),
            uncompared: select(&|peer| rows.as_ref().is_none_or(|rows| !rows.peers.contains_key(peer))),
            agreed_slot: record.agreed_slot,
            rows_agreed_unix_seconds: record.agreed_at,
            digests_agreed_unix_seconds: self.digests_agreed_at,
            mismatch_slot: record.mismatch_slot,
            mismatch_unix_seconds: record.mismatch_at,
            trusted_slot: record.trusted_slot,
        }
    }
}
