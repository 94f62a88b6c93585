//! The state that the operators of all regions share.

use std::collections::BTreeMap;

use quorum::goal::SurvivalGoal;
use serde::{Deserialize, Serialize};

use crate::MembershipSpec;

/// The operators' shared state, stored in a key in Synod. Operators of different versions read it, so every field has a
/// default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SharedState {
    /// One entry per region, written by that region's operator.
    pub regions: BTreeMap<String, RegionEntry>,
    /// Only the operator that holds this lock may restart a running node or change the membership.
    pub lock: Option<DisruptionLock>,
}

/// The state that one region's operator publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionEntry {
    /// The membership that the region's resource requests.
    pub shape: MembershipSpec,
    /// The region's [`WorkloadState::ready_image`](crate::WorkloadState::ready_image).
    #[serde(rename = "runs")]
    pub ready_image: Option<String>,
    /// The survival goal of the region's resource, once `default` has had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied_goal: Option<SurvivalGoal>,
}

impl SharedState {
    /// Returns whether any region has seen `default` with this goal since its resource has requested it.
    pub(crate) fn was_applied(&self, goal: Option<&SurvivalGoal>) -> bool {
        goal.is_some() && self.regions.values().any(|entry| entry.applied_goal.as_ref() == goal)
    }
}

/// Limits all operators to one disruption at a time. The lock has no timeout, so a pod that does not come back halts
/// all restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DisruptionLock {
    /// The region of the operator that holds the lock.
    pub region: String,
    /// The pod that is being restarted, or `None` for a change of members or quorums.
    pub pod: Option<u32>,
}

impl DisruptionLock {
    /// Returns the name of the member that is being restarted.
    pub(crate) fn member(&self) -> Option<String> {
        self.pod.map(|index| format!("{}-{index}", self.region))
    }
}

impl std::fmt::Display for DisruptionLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.member() {
            Some(member) => write!(f, "waiting for the restart of {member}"),
            None => write!(
                f,
                "waiting for the operator in {} to change the membership",
                self.region
            ),
        }
    }
}
