//! Whether the replicas of a keyspace are equal. A mismatch stops no writes, so it does not affect the keyspace's state.

use std::collections::BTreeSet;

use quorum::{Member, NodeId};
use serde::{Deserialize, Serialize};

use crate::comparison::{ComparisonStatus, Standing};

/// The result of comparing a keyspace's replicas, as one of them knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Consistency {
    /// The replicas that a majority contradicts, until they are repaired.
    pub diverged: BTreeSet<NodeId>,
    /// The replicas that differ while no majority decides.
    pub disputed: BTreeSet<NodeId>,
    /// The last slot at which all replicas had the same rows, or 0.
    pub agreed_slot: u64,
    /// When those rows were hashed, or 0.
    pub agreed_unix_seconds: u64,
}

impl Consistency {
    /// Summarizes the status of the replica on `node`.
    #[must_use]
    pub fn of(node: NodeId, status: &ComparisonStatus) -> Consistency {
        let mut consistency = Consistency {
            diverged: status.repairing.iter().copied().collect(),
            disputed: BTreeSet::new(),
            agreed_slot: status.agreed_slot,
            agreed_unix_seconds: status.rows_agreed_unix_seconds,
        };

        match status.standing {
            Standing::Consistent | Standing::Majority => consistency.diverged.extend(&status.differing),
            Standing::Disputed => consistency.disputed.extend(status.differing.iter().chain([&node])),
            Standing::Outvoted | Standing::Repairing => consistency.diverged.extend([node]),
        }
        consistency
    }

    /// Describes the mismatch, if there is one.
    pub(super) fn describe_mismatch(&self, members: &[Member]) -> Option<String> {
        let name = |node: &NodeId| {
            let member = members.iter().find(|member| member.node == *node);
            member.map_or_else(|| format!("node {node}"), |member| member.name.clone())
        };
        let list = |nodes: &BTreeSet<NodeId>| Vec::from_iter(nodes.iter().map(name)).join(", ");

        if !self.disputed.is_empty() {
            let disputed = list(&self.disputed);
            Some(format!("{disputed} have different data, and no majority decides"))
        } else if !self.diverged.is_empty() {
            let diverged = list(&self.diverged);
            Some(format!("the data of {diverged} has diverged from the majority's"))
        } else {
            None
        }
    }
}
