//! Checks that no lease expires before its guaranteed time, and that no key outlives its lease.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::key_history::Violation;

const NO_EARLY_EXPIRY: &str = "no lease ends before its time";
const NO_ORPHANED_KEY: &str = "no key of an ended lease stays";

/// The state of each lease, by ID. IDs are never reused.
#[derive(Default)]
pub(super) struct LeaseHistory(BTreeMap<i64, LeaseRecord>);

#[derive(Default)]
struct LeaseRecord {
    until: Option<Instant>,
    /// When and how the end of the lease was first detected.
    ended: Option<(Instant, String)>,
    /// Whether the lease is exempt from the early-expiry check, because its client has revoked it or a violation was
    /// already reported.
    exempt: bool,
}

impl LeaseHistory {
    /// Records that a grant or keep-alive, sent at `asked`, was acknowledged.
    pub(super) fn on_renewed(&mut self, name: i64, asked: Instant, seconds: i64) -> Result<(), Violation> {
        let lease = self.0.entry(name).or_default();
        let until = asked + Duration::from_secs(seconds.unsigned_abs());
        lease.until = lease.until.max(Some(until));
        lease.check(name)
    }

    pub(super) fn on_revoking(&mut self, name: i64) {
        self.0.entry(name).or_default().exempt = true;
    }

    pub(super) fn ended(&mut self, name: i64, seen: Instant, sign: &str) -> Result<(), Violation> {
        let lease = self.0.entry(name).or_default();
        lease.ended.get_or_insert((seen, sign.to_owned()));
        lease.check(name)
    }
}

impl LeaseRecord {
    fn check(&mut self, name: i64) -> Result<(), Violation> {
        let (Some(until), Some((ended, sign)), false) = (self.until, &self.ended, self.exempt) else {
            return Ok(());
        };
        let early = until.saturating_duration_since(*ended);
        if early.is_zero() {
            return Ok(());
        }
        // Report each lease only once.
        self.exempt = true;
        let text = format!("lease {name} ended {early:?} before its guaranteed time: {sign}");
        Err(Violation::new(NO_EARLY_EXPIRY, text))
    }
}

/// Checks the result of reading a lease's key after the lease has ended.
pub(super) fn check_key_deleted(name: i64, found: bool) -> Result<(), Violation> {
    if found {
        let text = format!("lease {name} has ended, but its key still exists");
        return Err(Violation::new(NO_ORPHANED_KEY, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_early_expiry_is_detected_in_either_order() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut leases = LeaseHistory::default();
        assert_eq!(leases.on_renewed(1, at(0), 2), Ok(()));
        assert_eq!(leases.on_renewed(1, at(1), 2), Ok(()));
        assert!(leases.ended(1, at(2), "test").is_err());
        assert_eq!(leases.on_renewed(2, at(0), 2), Ok(()));
        assert_eq!(leases.ended(2, at(2), "test"), Ok(()));
        assert!(leases.on_renewed(2, at(1), 2).is_err());
        leases.on_revoking(3);
        assert_eq!(leases.on_renewed(3, at(0), 9), Ok(()));
        assert_eq!(leases.ended(3, at(1), "test"), Ok(()));
    }
}
