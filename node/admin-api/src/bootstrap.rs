//! The creation of a cluster.

use serde::{Deserialize, Serialize};

/// The path of this route. The body of its `POST` is a [`BootstrapRequest`], or empty.
pub const PATH: &str = "/v1/bootstrap";

/// The options of a request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BootstrapRequest {
    /// Only checks that the node could prepare its disk.
    pub dry_run: bool,
    /// Creates the cluster only at a node that has responded with this `ticket`, or whose disk is prepared already.
    pub ticket: Option<String>,
    /// Creates a cluster that rejects clients until `default` is restored.
    pub restore: Option<RestoreRequest>,
}

/// The backup for which a cluster is created.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    /// A fingerprint of the backup of `default`.
    pub source: u32,
    /// The name of the saved cluster.
    pub cluster: String,
}

/// The response to a request that has succeeded.
#[derive(Debug, Serialize, Deserialize)]
pub struct BootstrapResponse {
    /// Whether the initial members now create the cluster. Otherwise nothing has changed.
    pub created: bool,
    /// After a dry run at a node without data: a random text that is valid until the node stops waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<String>,
}
