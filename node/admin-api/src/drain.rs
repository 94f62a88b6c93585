//! Draining a node before it stops.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The path of a node's [`StopIntent`]. Any client may `GET` it; `POST` is for administrators.
pub const INTENT_PATH: &str = "/v1/drain/intent";

/// The request of `/v1/drain`. Both times are in milliseconds.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// How long to keep serving while load balancers notice that this node is not ready.
    pub linger_ms: u64,
    /// Maximum time for the whole drain, including `linger`.
    pub timeout_ms: u64,
}

/// [`StopIntent::Stop`] expires unless it is renewed within this time, because the waiting command may have been
/// interrupted.
pub const INTENT_LIFETIME: Duration = Duration::from_secs(30);

/// What is about to happen to a node.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StopIntent {
    /// The node keeps running, or restarts.
    #[default]
    Run,
    /// The node waits for a maintenance permit in order to stop, and may not come back.
    Stop,
    /// An administrator has told the node to stop without a permit. Like a drain, this lasts until the node restarts.
    Force,
}
