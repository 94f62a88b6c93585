//! K1, client leases: a lease does not expire until its TTL has passed since the client sent its last acknowledged
//! keep-alive. Checked in true time when the expiry is chosen, and again whenever a client receives an acknowledgement.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::judge::checker::{Verdict, ensure};
use crate::world::clock::Moment;

/// The lifetime that was guaranteed to a client, and the actual expiry.
#[derive(Copy, Clone, Debug, Default)]
struct Promised {
    /// The earliest moment at which the lease may expire.
    until: Moment,
    ended: Option<Moment>,
}

/// All leases of a run, by ID. IDs are never reused.
#[derive(Debug, Default)]
pub(crate) struct ClientLeases(BTreeMap<i64, Promised>);

impl ClientLeases {
    /// Records that a grant or keep-alive, sent at `sent`, was acknowledged with the TTL `lasts`.
    pub(crate) fn on_kept(&mut self, id: i64, lasts: Duration, sent: Moment) -> Verdict {
        let promised = self.0.entry(id).or_default();
        promised.until = promised.until.max(sent + lasts);
        promised.check(id)
    }

    /// Records that the expiry of a lease was chosen.
    pub(crate) fn on_expired(&mut self, id: i64, now: Moment) -> Verdict {
        let promised = self.0.entry(id).or_default();
        promised.ended = Some(now);
        promised.check(id)
    }
}

impl Promised {
    fn check(&self, id: i64) -> Verdict {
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
    fn an_early_end_is_noticed_whichever_is_heard_first() {
        let lasts = Duration::from_nanos(10);
        let mut leases = ClientLeases::default();
        assert!(leases.on_kept(1, lasts, Moment(5)).is_ok());
        assert!(leases.on_expired(1, Moment(15)).is_ok());
        assert!(leases.on_kept(1, lasts, Moment(6)).is_err());
        assert!(leases.on_expired(2, Moment(9)).is_ok());
        assert!(leases.on_kept(2, lasts, Moment(0)).is_err());
    }
}
