//! K1, client leases: a lease lasts for at least its TTL, counted from when the client sent its last acknowledged
//! keep-alive. The check uses the simulator's true time. It runs when the expiry is chosen, and again whenever a client
//! receives an acknowledgement.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::verification::checker::{CheckResult, ensure};
use crate::world::clock::TrueTime;

/// The time until which a lease was guaranteed to its client, and the time at which it actually expired.
#[derive(Copy, Clone, Debug, Default)]
struct LeaseGuarantee {
    /// The earliest moment at which the lease may expire.
    until: TrueTime,
    ended: Option<TrueTime>,
}

/// All leases of a run, by ID. IDs are never reused.
#[derive(Debug, Default)]
pub(crate) struct ClientLeases(BTreeMap<i64, LeaseGuarantee>);

impl ClientLeases {
    /// Records that a grant or keep-alive, sent at `sent`, was acknowledged with the TTL `lasts`.
    pub(crate) fn on_renewed(&mut self, id: i64, lasts: Duration, sent: TrueTime) -> CheckResult {
        let promised = self.0.entry(id).or_default();
        promised.until = promised.until.max(sent + lasts);
        promised.check(id)
    }

    /// Records that the expiry of a lease was chosen.
    pub(crate) fn on_expired(&mut self, id: i64, now: TrueTime) -> CheckResult {
        let promised = self.0.entry(id).or_default();
        promised.ended = Some(now);
        promised.check(id)
    }
}

impl LeaseGuarantee {
    fn check(&self, id: i64) -> CheckResult {
        ensure!(
            self.ended.is_none_or(|ended| ended >= self.until),
            ClientLease,
            "lease {id} expired at {:?}, but was guaranteed until {:?}",
            self.ended,
            self.until
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_early_expiry_is_detected_in_either_order() {
        let lasts = Duration::from_nanos(10);
        let mut leases = ClientLeases::default();
        assert!(leases.on_renewed(1, lasts, TrueTime(5)).is_ok());
        assert!(leases.on_expired(1, TrueTime(15)).is_ok());
        assert!(leases.on_renewed(1, lasts, TrueTime(6)).is_err());
        assert!(leases.on_expired(2, TrueTime(9)).is_ok());
        assert!(leases.on_renewed(2, lasts, TrueTime(0)).is_err());
    }
}
