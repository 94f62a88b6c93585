//! What tells a cluster from all others, including those with the same name and certificates.

use serde::{Deserialize, Serialize};

/// What the initial members have agreed on before any of them served (A16). A cluster from release 0.8.0 or earlier has
/// none, and its ID follows from its name.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterIdentity {
    /// The cluster ID.
    pub id: u64,
    /// Set if the cluster was created to replace a lost one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<ClusterRestore>,
}

/// The backup for which a cluster was created. `default` rejects clients until it is restored (B15).
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterRestore {
    /// A fingerprint of the backup of `default`.
    pub source: u32,
    /// If the lost cluster had the same name, the Unix time of the restore. Its certificates may still be valid (B16).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_at: Option<i64>,
}

impl ClusterIdentity {
    /// Makes an identity from 64 random bits. The ID is never 0, and fits into the signed integers of TOML.
    #[must_use]
    pub fn new(random: u64, restore: Option<ClusterRestore>) -> ClusterIdentity {
        let id = (random >> 1).max(1);
        ClusterIdentity { id, restore }
    }
}
