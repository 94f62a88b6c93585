//! R21: how far a rejoin has come. It only grows, so nodes merge what they know in any order.

use std::collections::{BTreeMap, BTreeSet};

use quorum::NodeId;
use serde::{Deserialize, Serialize};

/// The changes of a recovery that are undone, and must not be undone again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejoinProgress {
    /// The progress of each log, by ID.
    pub logs: BTreeMap<u64, LogProgress>,
    /// The lost nodes that were removed from the cluster. New members may have their numbers.
    pub removed: BTreeSet<NodeId>,
    /// An epoch of `default` that has the restored roles. With an older one, a keyspace would take a returned node for
    /// one that an administrator has demoted.
    pub cluster_epoch: u64,
    /// Whether an administrator has decided to keep the present quorum systems. Their configurations cannot show that.
    #[serde(default)]
    pub keeps_systems: bool,
}

/// The progress in one log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogProgress {
    /// The nodes that have got their roles back.
    pub restored: BTreeSet<NodeId>,
    /// Whether nothing is left to undo.
    pub is_complete: bool,
}

impl RejoinProgress {
    /// Adds the progress of one log.
    pub fn add(&mut self, log: u64, progress: &LogProgress) {
        let known = self.logs.entry(log).or_default();
        known.restored.extend(&progress.restored);
        known.is_complete |= progress.is_complete;
    }

    /// Adds what another node knows about the same recovery.
    pub fn merge(&mut self, other: &RejoinProgress) {
        for (log, progress) in &other.logs {
            self.add(*log, progress);
        }
        self.removed.extend(&other.removed);
        self.cluster_epoch = self.cluster_epoch.max(other.cluster_epoch);
        self.keeps_systems |= other.keeps_systems;
    }

    pub(super) fn is_complete(&self, log: u64) -> bool {
        self.logs.get(&log).is_some_and(|log| log.is_complete)
    }

    pub(super) fn has_restored(&self, log: u64, node: NodeId) -> bool {
        self.logs.get(&log).is_some_and(|log| log.restored.contains(&node))
    }
}
