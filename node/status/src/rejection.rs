//! Why a member that runs cannot be connected to.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The rejection, by either side, of this node's last attempt to connect to a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectionStatus {
    /// One of the values of the label `reason` in `synod_peer_rejections_total`.
    pub reason: String,
    /// The error, as this node logs it.
    pub message: String,
    /// The time from the first to the last of the consecutive attempts with this result.
    #[serde(skip)]
    pub duration: Duration,
}

impl RejectionStatus {
    /// Returns a short description for `synod status`.
    #[must_use]
    pub fn summary(&self) -> String {
        let cause = match self.reason.as_str() {
            "unknown_ca" => "certificate from an unknown CA",
            "expired" => "certificate expired or not yet valid",
            "revoked" => "certificate revoked",
            _ => &self.message,
        };
        format!("connection rejected ({cause})")
    }
}
