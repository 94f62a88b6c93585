//! The comparison of a keyspace's replicas.

use serde::{Deserialize, Serialize};

/// In any keyspace, a `POST` here returns [`ComparisonStarted`], and a `GET` returns the
/// [`ComparisonStatus`](control::comparison::ComparisonStatus).
pub const PATH: &str = "/v1/comparison";

/// The replicas are hashing their rows.
#[derive(Debug, Serialize, Deserialize)]
pub struct ComparisonStarted {
    /// The comparison has ended when the status shows an agreement or a mismatch at this slot or a later one.
    pub slot: u64,
}

/// In any keyspace, a `POST` of a [`TrustRequest`] here returns the
/// [`ComparisonStatus`](control::comparison::ComparisonStatus).
pub const TRUST_PATH: &str = "/v1/comparison/trust";

/// Declares one replica right, and those that are known to differ from it wrong.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrustRequest {
    /// The node with that replica. Other nodes reject the request, so a load balancer cannot change its meaning.
    pub node: u64,
}
