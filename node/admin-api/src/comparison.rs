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
