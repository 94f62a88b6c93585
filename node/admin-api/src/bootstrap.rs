//! The creation of a cluster.

use serde::{Deserialize, Serialize};

/// The path of this route. Its `POST` has no body.
pub const PATH: &str = "/v1/bootstrap";

/// The response to a request that has succeeded.
#[derive(Debug, Serialize, Deserialize)]
pub struct BootstrapResponse {
    /// Whether the initial members now create the cluster. Otherwise the node has data, and nothing has changed.
    pub created: bool,
}
