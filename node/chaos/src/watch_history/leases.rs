//! Checks that no lease expires before its guaranteed time, and that no key outlives its lease.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::key_history::Violation;

const TIME: &str = "no lease ends before its time";
const KEYS: &str = "no key of an ended lease stays";

/// The state of each lease, by ID. IDs are never reused.
#[derive(Default)]
pub(super) struct Leases(BTreeMap<i64, Lease>);

#[derive(Default)]
struct Lease {
    until: Option<Instant>,
    /// When and how the end of the lease was first detected.
    ended: Option<(Instant, String)>,
    /// Whether the client has revoked the lease, or its early expiry was already reported.
    excused: bool,
}

impl Leases {
    /// Records that a grant or keep-alive, sent at `asked`, was acknowledged.
    pub(super) fn promised(&mut self, name: i64, asked: Instant, seconds: i64) -> Result<(), Violation> {
        let lease = self.0.entry(name).or_default();
        let until = asked + Duration::from_secs(seconds.unsigned_abs());
        lease.until = lease.until.max(Some(until));
        lease.judge(name)
    }

    pub(super) fn revokes(&mut self, name: i64) {
        self.0.entry(name).or_default().excused = true;
    }

    pub(super) fn ended(&mut self, name: i64, seen: Instant, sign: &str) -> Result<(), Violation> {
        let lease = self.0.entry(name).or_default();
        lease.ended.get_or_insert((seen, sign.to_owned()));
        lease.judge(name)
    }
}

impl Lease {
    fn judge(&mut self, name: i64) -> Result<(), Violation> {
        let (Some(until), Some((ended, sign)), false) = (self.until, &self.ended, self.excused) else {
            return Ok(());
        };
        let early = until.saturating_duration_since(*ended);
        if early.is_zero() {
            return Ok(());
        }
        // Report each lease only once.
        self.excused = true;
        let text = format!("lease {name} ended {early:?} before its guaranteed time: {sign}");
        Err(Violation::new(TIME, text))
    }
}

/// Checks the result of reading a lease's key after the lease has ended.
pub(super) fn without_key(name: i64, found: bool) -> Result<(), Violation> {
    if found {
        let text = format!("lease {name} has ended, but its key still exists");
        return Err(Violation::new(KEYS, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_early_end_is_found_in_whichever_order_it_is_heard() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut leases = Leases::default();
        assert_eq!(leases.promised(1, at(0), 2), Ok(()));
        assert_eq!(leases.promised(1, at(1), 2), Ok(()));
        assert!(leases.ended(1, at(2), "test").is_err());
        assert_eq!(leases.promised(2, at(0), 2), Ok(()));
        assert_eq!(leases.ended(2, at(2), "test"), Ok(()));
        assert!(leases.promised(2, at(1), 2).is_err());
        leases.revokes(3);
        assert_eq!(leases.promised(3, at(0), 9), Ok(()));
        assert_eq!(leases.ended(3, at(1), "test"), Ok(()));
    }
}
