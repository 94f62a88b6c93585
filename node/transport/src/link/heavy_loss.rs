//! Leaves a direct path that still acknowledges some packets, but loses most of the data. A path does that if it drops
//! all large packets, or if it is policed to a tiny rate.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::rerouting::Failures;
use super::{OutboundConnection, PeerLink};
use crate::detour::choice::choose;
use crate::handle::SharedState;

/// A path is left after two intervals in a row in which it has lost more than half of the bytes.
const INTERVAL: Duration = Duration::from_secs(1);
/// Smaller losses in an interval are ignored, because on a quiet path they may be chance.
const MIN_LOST_BYTES: u64 = 4 << 10;

impl PeerLink {
    /// Returns whether the direct path has heavy loss, so that it should carry no detours.
    pub(crate) fn has_heavy_loss(&self) -> bool {
        self.heavy_loss.load(Ordering::Relaxed)
    }

    /// Returns a detour that may carry all logs, once `direct` has heavy loss.
    pub(super) async fn avoid_heavy_loss(
        &self,
        shared: &SharedState,
        direct: &OutboundConnection,
    ) -> OutboundConnection {
        self.heavy_loss.store(false, Ordering::Relaxed);
        loop {
            let before = direct.connection.stats();
            sleep(INTERVAL).await;
            let after = direct.connection.stats();
            let lost = after.path.lost_bytes - before.path.lost_bytes;
            let is_heavy = lost >= MIN_LOST_BYTES && lost * 2 > after.udp_tx.bytes - before.udp_tx.bytes;
            let was_heavy = self.heavy_loss.swap(is_heavy, Ordering::Relaxed);
            if was_heavy != is_heavy {
                self.changed.notify_one();
            } else if is_heavy
                && let Some(best) = choose(&self.list_candidates(shared, &Failures::new()), None)
                && best.blocked_logs == 0
                && let Ok(detour) = self.dial_detour(shared, best).await
            {
                return detour;
            }
        }
    }
}
