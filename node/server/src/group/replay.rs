//! Detects the end of the journal replay after a start. At that point, the state contains everything that clients have
//! seen on this node.
//!
//! The journal's [applied mark](storage::journal::AppliedMark) gives the slot up to which the journal must be replayed.
//! After a power failure the mark may be too low. So if the journal has votes beyond the mark, the node also waits
//! until those slots are applied, or until a read barrier through the leader succeeds. Without a quorum the node stops
//! waiting after a timeout, because serializable reads must stay available.

use std::time::{Duration, Instant};

use engine::current_state::StateHandle;
use paxos::{RecoveredState, Slot};
use storage::journal::last_without_gap;
use tokio::time::{sleep, timeout};

use super::GroupHandles;

/// The bounds of the interval at which the applied slot is checked. The interval grows with the wait, because many logs
/// may be waiting for their peers.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The delay before retrying a failed read barrier.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Waits until the journal that `recovered` describes is replayed, and then sets `handles.replayed`. Waits for a leader
/// for at most `leader_timeout`.
pub(super) fn run(
    handles: GroupHandles,
    recovered: &RecoveredState,
    leader_timeout: Duration,
) -> impl Future<Output = ()> + use<> {
    // A lost state cannot be replayed. It stays incomplete until a snapshot arrives, and the API rejects calls meanwhile.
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

async fn wait_until_applied(present: &StateHandle, slot: Slot) {
    let begun = Instant::now();
    while present.applied() < slot {
        sleep((begun.elapsed() / 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
    }
}
