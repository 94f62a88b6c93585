//! Detects when, after a start, the state has caught up with everything that clients have seen on this node.
//!
//! The journal's [applied mark](storage::journal::AppliedMark) gives the slot up to which the journal must be replayed.
//! After a power failure the mark may be too low. So if the journal has votes beyond the mark, the node also waits
//! until those are applied, or until a leader has confirmed its state. Without a quorum it stops waiting after a
//! timeout, because serializable reads must stay available.

use std::time::Duration;

use engine::current_state::CurrentState;
use paxos::{RecoveredState, Slot};
use storage::journal::last_without_gap;
use tokio::time::{sleep, timeout};

use super::GroupHandles;

/// How often the applied slot is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The delay before retrying after a leader has failed to confirm the state.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Signals on `handles` when the state has been replayed from `recovered`. Waits for a leader for at most `leader_timeout`.
pub(super) fn run(
    handles: GroupHandles,
    recovered: &RecoveredState,
    leader_timeout: Duration,
) -> impl Future<Output = ()> + use<> {
    // A lost state must be fetched as a snapshot, which takes long. Reads are rejected meanwhile, and other calls need
    // not wait.
    let is_lost = recovered.applied < recovered.trimmed;
    let slots = (!is_lost).then(|| (recovered.chosen, last_without_gap(recovered)));
    async move {
        if let Some((chosen, voted)) = slots {
            let confirmed = async {
                while handles.requests.read_barrier(leader_timeout).await.is_err() {
                    sleep(RETRY_DELAY).await;
                }
            };
            if voted > chosen {
                tokio::select! {
                    () = wait_until_applied(&handles.current_state, voted) => {}
                    _ = timeout(leader_timeout, confirmed) => {}
                }
            }
            wait_until_applied(&handles.current_state, chosen).await;
        }
        handles.requests.wait_for_status(|status| status.recovered).await;
        handles.replayed.send_replace(true);
    }
}

async fn wait_until_applied(present: &CurrentState, slot: Slot) {
    while present.applied() < slot {
        sleep(POLL_INTERVAL).await;
    }
}
