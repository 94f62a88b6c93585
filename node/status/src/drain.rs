//! The response to a drain.

use serde::{Deserialize, Serialize};

/// The progress of a drain.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainResult {
    /// Whether all clients have disconnected.
    pub done: bool,
    /// Whether this node is still the leader, because the leadership transfer failed.
    pub leads: bool,
    /// The number of requests that are still in flight.
    pub waiting: usize,
}
