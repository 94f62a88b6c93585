//! Decides whether Kubernetes may evict a pod.

use crate::{ClusterState, DisruptionLock, PodState, SharedState, WorkloadState};

/// The reason why a node must not be stopped now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DisruptionError {
    /// The pod with this ordinal, in the same region, is not ready.
    #[error("synod-{0} is not ready")]
    PodNotReady(u32),
    /// A keyspace could no longer elect a leader or commit.
    #[error("without {member}, {keyspace} would have no {missing} (already unavailable: {})", unavailable.join(", "))]
    QuorumAtRisk {
        /// The member that was to be stopped.
        member: String,
        /// The affected keyspace.
        keyspace: String,
        /// What the keyspace would lack, such as "quorum of phase 1".
        missing: String,
        /// The other voters that are down or in maintenance.
        unavailable: Vec<String>,
    },
}

/// Checks whether a pod may be evicted, before a maintenance permit is requested for it.
pub fn may_evict(
    seen: &WorkloadState,
    synod: &ClusterState,
    shared_state: Option<&SharedState>,
    index: u32,
) -> Result<(), DisruptionError> {
    // The PodDisruptionBudget is checked after the webhook, and would reject the eviction. The unused permit would then
    // block other regions.
    if seen.pods.get(&index).is_some_and(|pod| pod.state == PodState::Ready)
        && let Some(other) = seen.unready().next()
    {
        return Err(DisruptionError::PodNotReady(other));
    }
    let restarting = shared_state
        .and_then(|shared_state| shared_state.lock.as_ref())
        .and_then(DisruptionLock::member);
    synod.check_may_stop(&seen.member(index), restarting.as_deref())
}
