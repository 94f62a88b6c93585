//! The JSON body of a failed request.

use serde::{Deserialize, Serialize};

/// Whether a failed request may have taken effect.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureOutcome {
    /// The node has rejected the request.
    Refused,
    /// The request may have taken effect.
    Unknown,
}

/// Why a request has failed, and whether to repeat it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureBody {
    /// Whether the request may have taken effect.
    pub outcome: FailureOutcome,
    /// The reason, followed by a suggested fix.
    pub reason: String,
    /// Whether the same request may succeed later, or on another node.
    #[serde(default)]
    pub again: bool,
}

impl FailureBody {
    /// Describes a request that the node has rejected.
    pub fn refused(reason: &impl ToString, again: bool) -> FailureBody {
        FailureBody {
            outcome: FailureOutcome::Refused,
            reason: reason.to_string(),
            again,
        }
    }

    /// Describes a request that may have taken effect.
    pub fn unknown(reason: &impl ToString, again: bool) -> FailureBody {
        FailureBody {
            outcome: FailureOutcome::Unknown,
            reason: reason.to_string(),
            again,
        }
    }
}
