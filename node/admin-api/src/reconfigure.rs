//! Changes of a log's members and quorum system.

use control::assessment::{AssessmentReport, Risk};
use quorum::Proposal;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};
use settings::normalize::normalize_member;

/// A `POST` of a [`ChangeRequest`] returns a [`ChangeResponse`].
pub const PATH: &str = "/v1/reconfigure";

/// The requested configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// The new members and quorum system. The epoch must be the successor of the newest epoch. White space around names
    /// and regions is ignored.
    #[serde(deserialize_with = "deserialize_trimmed")]
    pub configuration: Proposal,
    /// The risks that the administrator accepts. A change with any other risk is rejected.
    #[serde(default)]
    pub accept: Vec<Risk>,
    /// Whether the change ends the log's survival goal. Otherwise it must keep the goal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub end_goal: bool,
    /// Accepted and never sent, because the commands of 0.8.0 send it.
    #[serde(default, skip_serializing)]
    pub strict: IgnoredAny,
    /// Whether to only assess the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

fn deserialize_trimmed<'de, D: Deserializer<'de>>(text: D) -> Result<Proposal, D::Error> {
    let mut proposal = Proposal::deserialize(text)?;
    proposal.members.iter_mut().for_each(normalize_member);
    Ok(proposal)
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum ChangeResponse {
    /// The change was chosen and takes effect.
    Chosen {
        /// The epoch of the new configuration.
        epoch: u64,
        /// The slot in which the change was chosen.
        slot: u64,
        /// The first slot that the new configuration governs.
        from_slot: u64,
    },
    /// The result of a dry run.
    Assessed(AssessmentReport),
    /// The change was rejected, and certainly not made.
    Refused {
        /// The reason, followed by a suggested fix.
        reason: String,
        /// Whether the same request may succeed a little later.
        again: bool,
    },
    /// The outcome is unknown. The status shows whether the change was made.
    Unknown {
        /// The reason why the outcome is unknown.
        reason: String,
    },
}
