//! Congestion control for connections to peers.
//!
//! | module | content |
//! |---|---|
//! | `rate` | the controller, which follows the path's delivery rate instead of individual losses |
//! | `recent_round_trips` | the latest round-trip samples |
//! | `reordering` | detects packet reordering |

mod rate;
mod recent_round_trips;
mod reordering;

use std::{any::Any, sync::Arc, time::Instant};

use quinn::{
    Connection,
    congestion::{Controller, ControllerFactory},
};
use quinn_proto::RttEstimator;

use rate::RateController;
pub(super) use recent_round_trips::RecentRoundTrips;

/// The number of unacknowledged packets after which a peer must send an acknowledgement immediately. Most
/// acknowledgements are piggybacked on data before then.
pub(super) const ACK_THRESHOLD: u32 = 10;

/// A factory for rate-based congestion controllers with the given initial window.
#[derive(Clone, Debug)]
pub(super) struct RateControllerFactory {
    pub(super) initial_window: u64,
}

/// Returns whether the congestion controller sees spare capacity on the path.
pub(super) fn has_spare_capacity(connection: &Connection) -> bool {
    let control = connection.congestion_state().into_any();
    control
        .downcast::<RateController>()
        .is_ok_and(|rate| rate.has_spare_capacity())
}

/// Returns a connection's latest round-trip samples. Only the rate-based controller records them; with another one,
/// they limit nothing.
pub(super) fn recent_round_trips(connection: &Connection) -> RecentRoundTrips {
    let control = connection.congestion_state().into_any().downcast::<RateController>();
    control.map(|rate| rate.recent_round_trips).unwrap_or_default()
}

/// Returns whether the congestion controller has seen frequent, significant reordering.
pub(super) fn has_reordering(control: Box<dyn Controller>) -> bool {
    let control = control.into_any().downcast::<RateController>();
    control.is_ok_and(|rate| rate.has_reordering())
}

impl ControllerFactory for RateControllerFactory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(RateController::new(now, self.initial_window, u64::from(mtu)))
    }
}

impl Controller for RateController {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, _rtt: &RttEstimator) {
        self.acked(now, sent, bytes, app_limited);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent_congestion: bool, lost_bytes: u64) {
        self.lost(now, sent, lost_bytes);
        if is_persistent_congestion {
            self.on_persistent_congestion();
        }
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.set_mtu(new_mtu);
    }

    fn window(&self) -> u64 {
        self.current_window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.initial()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
