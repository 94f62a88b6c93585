//! Restore drills.

use serde::{Deserialize, Serialize};

/// A `GET` returns the `archive::StateHash` of a state that has every acknowledged write.
pub const HASH_PATH: &str = "/v1/hash";

/// A `POST` of a [`DrillSuccess`] records it on this node.
pub const PATH: &str = "/v1/drill";

/// The report that a keyspace was rebuilt from its archive, and had the live hash.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrillSuccess {
    /// The archive, as in the keyspace's status.
    pub url: String,
}
