//! The upper bound on the age of a node's applied state (rule D6).
//!
//! A heartbeat says how long ago a phase-2 quorum confirmed its leader, and which prefix held everything chosen by
//! then. That moment may precede the start of this process, and so the origin of its clock.

use core::time::Duration;

use crate::ballot::Slot;
use crate::context::Context;
use crate::lease::HeartbeatTiming;
use crate::mutant::wrong;
use crate::replica::Replica;
use crate::time::Time;

const MILLION: u128 = 1_000_000;

/// How recent the applied state is. Times are nanoseconds on this node's clock, and negative before its origin.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Freshness {
    /// The applied state contains everything that was chosen by this time.
    as_of: Option<i128>,
    /// A prefix and a time: once the prefix is applied, the state contains everything that was chosen by that time.
    pending: Option<(Slot, i128)>,
    /// When this process sent the response that the last heartbeat has echoed.
    echoed: Option<Time>,
}

impl Freshness {
    /// Records that every slot that was chosen `age` before `at` is at or below `prefix`.
    pub(crate) fn record(&mut self, cx: &Context, prefix: Slot, at: Time, age: Duration) {
        let mut as_of = i128::from(at.0).saturating_sub_unsigned(age.as_nanos());
        wrong!(StalenessCapped if as_of < 0 => as_of = 0);

        if prefix <= cx.log.applied() {
            self.as_of = self.as_of.max(Some(as_of));
        } else if self.pending.is_none() {
            // Keep the first pending prefix until it is applied. Replacing it with later ones could postpone the update
            // for ever.
            self.pending = Some((prefix, as_of));
        }
    }

    /// Records a heartbeat that echoes this node's own timestamp, and reports `prefix` as possibly chosen.
    pub(crate) fn record_heartbeat(&mut self, cx: &Context, timing: &HeartbeatTiming, prefix: Slot) {
        self.echoed = timing
            .heard
            .filter(|heard| heard.boot == cx.options.boot)
            .map(|heard| heard.at);

        if let Some(echoed) = self.echoed
            && let Some(confirmed) = timing.confirmed
        {
            wrong!(FreshFromArrival => return self.record(cx, prefix, cx.now, Duration::ZERO));
            // The heartbeat was sent after this node's response had arrived, so no earlier than `echoed`.
            self.record(cx, prefix, echoed, confirmed);
        }
    }

    /// Returns a time before which the last heartbeat cannot have been sent.
    pub(crate) fn echoed(&self) -> Option<Time> {
        self.echoed
    }

    /// Updates the freshness after more slots were applied.
    pub(crate) fn on_applied(&mut self, cx: &Context) {
        if let Some((_, as_of)) = self.pending.take_if(|(prefix, _)| *prefix <= cx.log.applied()) {
            self.as_of = self.as_of.max(Some(as_of));
        }
    }
}

impl Replica {
    /// D6: returns an upper bound on the age of the applied state at local time `at`. The state contains everything
    /// that was chosen that long ago. Returns `None` if this process has no bound yet.
    #[must_use]
    pub fn staleness(&self, at: Time) -> Option<Duration> {
        let measured = u128::try_from(i128::from(at.0) - self.freshness.as_of?).unwrap_or(0);

        // The leader's clock has measured one part of the age, and this node's clock the rest. Both may be slow by ρ.
        let mut drift_ppm = self.cx.options.lease.unwrap_or(self.cx.options.lending.lease).drift_ppm;
        wrong!(StalenessWithoutDrift => drift_ppm = 0);
        let bound = (measured * MILLION).checked_div(MILLION.saturating_sub(drift_ppm.into()))?;
        u64::try_from(bound).ok().map(Duration::from_nanos)
    }
}
