//! S10: tells a node with a full disk which of its keyspaces are purged.
//!
//! Such a node applies nothing in `default`, so its own catalogue misses the purge that would free its disk. A purge is
//! final, and keyspace numbers are never reused. So the catalogue of any one peer is proof, however outdated it is.

use std::collections::BTreeSet;

use paxos::ClusterId;
use serde::{Deserialize, Serialize};
use storage::machine::Keyspaces;

use crate::mutant::{ControlMutant, mutated};

/// Asks a peer which keyspaces are purged. It is exchanged between different builds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeQuery {
    /// The sender's cluster ID. A restored cluster may use the same certificates, but assigns its own numbers.
    pub cluster_id: u64,
    /// The numbers of the keyspaces.
    pub numbers: BTreeSet<u64>,
}

impl PurgeQuery {
    /// Returns the numbers that are purged according to `keyspaces`, the catalogue of the responder in `cluster`.
    #[must_use]
    pub fn answer(&self, cluster: ClusterId, keyspaces: &Keyspaces) -> BTreeSet<u64> {
        // S10: another cluster assigns the same numbers to other keyspaces.
        if cluster.0 != self.cluster_id && !mutated(ControlMutant::ForeignPurgeReported) {
            return BTreeSet::new();
        }

        // S10: a number beyond the last one issued is missing only because this catalogue is behind.
        let mut purged = self.numbers.clone();
        purged.retain(|number| *number <= keyspaces.issued || mutated(ControlMutant::UnknownKeyspacePurged));
        for row in keyspaces.catalogue.values() {
            purged.remove(&row.number);
        }
        purged
    }
}
