//! Whether Kubernetes may evict a pod.

use crate::{Ledger, Lock, Seen, State, Synod};

/// Whether it is worth asking for leave for this pod.
///
/// # Errors
/// Why the pod is to stay for now.
pub fn may_evict(seen: &Seen, synod: &Synod, ledger: Option<&Ledger>, index: u32) -> Result<(), String> {
    // The disruption budget is asked after the webhook, and would refuse: the unused leave would stand in the way of other regions.
    if seen.pods.get(&index).is_some_and(|pod| pod.state == State::Ready)
        && let Some(other) = seen.unready().next()
    {
        return Err(format!("synod-{other} is not ready"));
    }
    let restarting = ledger.and_then(|ledger| ledger.lock.as_ref()).and_then(Lock::member);
    synod.spares(&seen.member(index), restarting.as_deref())
}
