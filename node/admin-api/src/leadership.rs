//! Leadership transfers.

use serde::{Deserialize, Serialize};

/// A `POST` of a [`MoveLeaderRequest`] returns [`LeaderMoved`].
pub const PATH: &str = "/v1/move-leader";

/// A request to transfer leadership.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveLeaderRequest {
    /// The keyspace; `None` for `default`.
    #[serde(default)]
    pub keyspace: Option<String>,
    /// The name or number of the new leader; `None` lets the leader choose.
    #[serde(default)]
    pub to: Option<String>,
}

/// A completed transfer.
#[derive(Debug, Serialize, Deserialize)]
pub struct LeaderMoved {
    /// The number of the old leader.
    pub from: u64,
    /// The number of the new leader.
    pub to: u64,
}
