//! Maintenance permits.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storage::machine::PermitKind;

/// The path of the permits. A node's own is at this path followed by `/NODE`.
pub const PATH: &str = "/v1/maintenance";

/// The time within which a node responds to a request for a permit.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A request for a maintenance permit.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PermitRequest {
    /// The name or number of the node that is to stop.
    pub node: String,
    /// How long the node may be down, in seconds.
    pub seconds: u64,
    /// Whether to grant the permit even if a log needs the node.
    #[serde(default)]
    pub force: bool,
    /// Whether the node will stop without renewing the permit first.
    #[serde(default)]
    pub taken: bool,
}

/// An active maintenance permit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PermitStatus {
    /// The name of the node.
    pub node: String,
    /// The remaining time of the permit.
    pub seconds_left: u64,
    /// How the permit was obtained, and so whether it can still be withdrawn.
    pub kind: PermitKind,
    /// As [`StopPreview::stops`]. Only the response to a request has this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stops: Option<Vec<String>>,
}

/// The effect of stopping a node now.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StopPreview {
    /// The node's keyspaces that cannot commit or cannot elect a leader while it and the nodes in maintenance are
    /// stopped.
    pub stops: Vec<String>,
}
