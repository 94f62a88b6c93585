//! Finds the moment after a start from which the state is as new as any that clients have seen here.
//!
//! The journal's [applied mark](storage::journal::AppliedMark) says up to which slot it must be applied again. After a power failure the
//! mark may be too low. So if the journal has votes beyond it, the node also waits until those are applied, or until a leader has
//! confirmed its state. Without a quorum it gives that up after a while, because serializable reads must go on there.

use std::time::Duration;

use engine::present::Present;
use paxos::{Recovered, Slot};
use storage::journal::last_without_gap;
use tokio::time::{sleep, timeout};

use super::Handles;

/// Interval of looks at the applied slot.
const NAP: Duration = Duration::from_millis(2);

/// Pause after a leader has refused to confirm the state.
const AGAIN: Duration = Duration::from_millis(50);

/// Tells `handles` when the state is restored from `recovered`. A leader is awaited for `patience` at most.
pub(super) fn run(handles: Handles, recovered: &Recovered, patience: Duration) -> impl Future<Output = ()> + use<> {
    // A state that was lost comes from a peer, which takes long. Reads are refused meanwhile, and other calls need not wait.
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
        handles.requests.status_with(|status| status.recovered).await;
        handles.restored.send_replace(true);
    }
}

async fn applied(present: &Present, slot: Slot) {
    while present.applied() < slot {
        sleep(NAP).await;
    }
}
