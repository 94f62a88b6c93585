//! Detects when, after a start, the state has caught up with everything that clients have seen on this node.
//!
//! The journal's [applied mark](storage::journal::AppliedMark) gives the slot up to which the journal must be replayed.
//! After a power failure the mark may be too low. So if the journal has votes beyond the mark, the node also waits
//! until those are applied, or until a leader has confirmed its state. Without a quorum it stops waiting after a
//! timeout, because serializable reads must stay available.

use std::time::Duration;

use engine::present::CurrentState;
use paxos::{RecoveredState, Slot};
use storage::journal::last_without_gap;
use tokio::time::{sleep, timeout};

use super::Handles;

/// How often the applied slot is checked.
const NAP: Duration = Duration::from_millis(2);

/// The delay before retrying after a leader has failed to confirm the state.
const AGAIN: Duration = Duration::from_millis(50);

/// Signals on `handles` when the state has been replayed from `recovered`. Waits for a leader for at most `leader_timeout`.
pub(super) fn run(handles: Handles, recovered: &RecoveredState, patience: Duration) -> impl Future<Output = ()> + use<> {
    // A lost state must be fetched as a snapshot, which takes long. Reads are rejected meanwhile, and other calls need
    // not wait.
    let is_lost = recovered.applied < recovered.trimmed;
    let slots = (!is_lost).then(|| (recovered.chosen, last_without_gap(recovered)));
    async move {
        if let Some((chosen, voted)) = slots {
            let confirmed = async {
                while handles.requests.read_barrier(patience).await.is_err() {
                    sleep(AGAIN).await;
                }
            };
            if voted > chosen {
                tokio::select! {
                    () = applied(&handles.present, voted) => {}
                    _ = timeout(patience, confirmed) => {}
                }
            }
            applied(&handles.present, chosen).await;
        }
        handles.requests.wait_for_status(|status| status.recovered).await;
        handles.restored.send_replace(true);
    }
}

async fn applied(present: &CurrentState, slot: Slot) {
    while present.applied() < slot {
        sleep(NAP).await;
    }
}
