//! Expiry of the leases that clients hold (rules K1 to K5). These are unrelated to the leader lease for reads
//! (`lease`).
//!
//! The log records the grant and the expiry of each lease, but only the leader knows the remaining time. So a
//! keep-alive costs no write. Every node has a lessor that tracks all leases. It starts their timers once its node is
//! the leader and the log has recorded its term (K3). From then on no earlier leader can expire a lease (K4). Each
//! lease restarts with its full TTL, because its last renewal is unknown.
//!
//! The lessor performs no I/O: the node sends the responses and proposes the expiries.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use crate::ballot::{Ballot, Slot};
use crate::mutant::{Mutant, mutated};
use crate::time::Time;

const MILLION: u128 = 1_000_000;

/// The timer of one client lease.
#[derive(Copy, Clone, Debug)]
struct LeaseTimer {
    ttl: Duration,
    granted_in: Slot,
    /// When this node learned of the grant.
    granted_at: Time,
    /// The earliest time at which the lease may expire.
    expires_at: Time,
    /// The lease's key in the deadline queue, at or before `expires_at`. A keep-alive does not change it.
    queued: Time,
    /// K5: whether the expiry has been proposed.
    expiring: bool,
}

/// The result of a keep-alive.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum RenewalResult {
    /// The lease was reset to its full TTL.
    Renewed {
        /// The lease's TTL.
        ttl: Duration,
    },
    /// There is no such lease.
    Unknown,
    /// The result is not known yet. Retry later.
    Later,
}

/// The remaining time of a lease.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum TimeToLive {
    /// The lease exists.
    Left {
        /// The TTL with which the lease was granted.
        ttl: Duration,
        /// The remaining time.
        left: Duration,
    },
    /// There is no such lease.
    Unknown,
    /// The result is not known yet. Retry later.
    Later,
}

/// Tracks all client leases, and runs their timers while its node is the leader.
#[derive(Clone, Debug, Default)]
pub struct Lessor {
    drift_ppm: u32,
    pause: Duration,
    leases: BTreeMap<i64, LeaseTimer>,
    deadlines: BTreeSet<(Time, i64)>,
    /// The ballot under which the node leads.
    leads: Option<Ballot>,
    /// The newest leadership term recorded in the applied log.
    term: Ballot,
    last_poll: Option<Time>,
    /// No lease expires before this time.
    grace_until: Time,
}

/// K4: returns whether an expiry proposed by the leader of ballot `by` is valid, where `term` is the newest leadership
/// term recorded in the log.
#[must_use]
pub fn is_expiry_valid(term: Ballot, by: Ballot) -> bool {
    by >= term || mutated(Mutant::OldTermHeeded)
}

impl Lessor {
    /// Creates a lessor without leases, for clocks that drift by at most `drift_ppm` parts per million. If
    /// [`take_expired`](Lessor::take_expired) is not called for longer than `pause`, the lessor assumes that the
    /// process was suspended or could not receive keep-alives.
    #[must_use]
    pub fn new(drift_ppm: u32, pause: Duration) -> Lessor {
        Lessor {
            drift_ppm,
            pause,
            ..Lessor::default()
        }
    }

    /// Returns the number of leases.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Returns whether there are no leases.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Returns whether a lease with this ID exists.
    #[must_use]
    pub fn contains(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Returns the IDs of all leases in order of expiry. Only the leader's order reflects keep-alives.
    pub fn ids(&self) -> impl Iterator<Item = i64> {
        let ends = self
            .leases
            .iter()
            .map(|(id, timer)| (timer.expires_at, timer.granted_in, *id));
        ends.collect::<BTreeSet<_>>().into_iter().map(|(_, _, id)| id)
    }

    // ---- Inputs from the log ----

    /// Adds a lease that was granted in slot `born`.
    pub fn granted(&mut self, now: Time, id: i64, ttl: Duration, born: Slot) {
        let until = now + with_drift_margin(ttl, self.drift_ppm);
        self.ended(id);
        self.deadlines.insert((until, id));
        self.leases.insert(
            id,
            LeaseTimer {
                ttl,
                granted_in: born,
                granted_at: now,
                expires_at: until,
                queued: until,
                expiring: false,
            },
        );
    }

    /// Removes a lease that has expired or was revoked.
    pub fn ended(&mut self, id: i64) {
        if let Some(timer) = self.leases.remove(&id) {
            self.deadlines.remove(&(timer.queued, id));
        }
    }

    /// K3: records that the leader of ballot `term` now runs the timers. If that is this node, every lease restarts
    /// with its full TTL.
    pub fn begin_term(&mut self, now: Time, term: Ballot) {
        // K5: a term that is reported again must not revive the leases whose expiry is proposed.
        if term <= self.term {
            return;
        }

        self.term = term;
        if self.is_primary() {
            self.reset_timers(now);
        }
    }

    fn reset_timers(&mut self, now: Time) {
        self.deadlines.clear();
        let from_grant = mutated(Mutant::RestArmed);
        let drift_ppm = self.drift_ppm;
        for (id, timer) in &mut self.leases {
            let from = if from_grant { timer.granted_at } else { now };
            timer.expires_at = from + with_drift_margin(timer.ttl, drift_ppm);
            timer.queued = timer.expires_at;
            timer.expiring = false;
            self.deadlines.insert((timer.queued, *id));
        }
    }

    // ---- Inputs from the node ----

    /// Sets the ballot under which the node leads, or `None` if it does not lead.
    pub fn lead(&mut self, now: Time, ballot: Option<Ballot>) {
        if self.leads == ballot {
            return;
        }

        self.leads = ballot;
        self.last_poll = None;
        if self.is_primary() {
            self.reset_timers(now);
        }
    }

    /// K6: returns the newest term that the applied log has reported.
    #[must_use]
    pub fn term(&self) -> Ballot {
        self.term
    }

    /// K3: returns the term that must be recorded in the log before this node may run the timers.
    #[must_use]
    pub fn pending_term(&self) -> Option<Ballot> {
        self.leads
            .filter(|ballot| *ballot > self.term && !self.leases.is_empty())
    }

    fn is_primary(&self) -> bool {
        self.leads
            .is_some_and(|ballot| ballot == self.term || mutated(Mutant::TermUnlogged))
    }

    /// K2: handles a keep-alive. `arrived` is its arrival time, and this node must have been confirmed as the only
    /// leader at that time, under `ballot`.
    pub fn renew(&mut self, ballot: Ballot, arrived: Time, id: i64) -> RenewalResult {
        if self.leads != Some(ballot) {
            return RenewalResult::Later;
        }

        let is_primary = self.is_primary();
        let drift_ppm = self.drift_ppm;
        let Some(timer) = self.leases.get_mut(&id) else {
            return RenewalResult::Unknown;
        };

        // K5: it is unknown whether a proposed expiry will be chosen.
        if !is_primary || (timer.expiring && !mutated(Mutant::EndingRenewed)) {
            return RenewalResult::Later;
        }

        timer.expires_at = timer.expires_at.max(arrived + with_drift_margin(timer.ttl, drift_ppm));
        if timer.expiring {
            timer.expiring = false;
            timer.queued = timer.expires_at;
            self.deadlines.insert((timer.queued, id));
        }
        RenewalResult::Renewed { ttl: timer.ttl }
    }

    /// Returns the remaining time of a lease, for a query that arrived while this node led under `ballot`.
    #[must_use]
    pub fn time_to_live(&self, ballot: Ballot, now: Time, id: i64) -> TimeToLive {
        if self.leads != Some(ballot) {
            return TimeToLive::Later;
        }

        match self.leases.get(&id) {
            None => TimeToLive::Unknown,
            Some(_) if !self.is_primary() => TimeToLive::Later,
            Some(timer) => TimeToLive::Left {
                ttl: timer.ttl,
                left: timer.expires_at.since(now).min(timer.ttl),
            },
        }
    }

    /// Returns up to `most` expired leases, each with the slot of its grant, and the term under which to propose their
    /// expiry. Each lease is returned once, unless it is passed to [`retry_expiry`](Lessor::retry_expiry). Call this
    /// regularly while the leader can reach a quorum, and never while it cannot.
    pub fn take_expired(&mut self, now: Time, most: usize) -> Option<(Ballot, Vec<(i64, Slot)>)> {
        let paused = match self.last_poll.replace(now) {
            Some(last_poll) => now.since(last_poll),
            None => Duration::ZERO,
        };
        if paused > self.pause {
            // Allow a grace period for the keep-alives that were queued during the pause.
            self.grace_until = now + paused.min(self.pause * 4);
        }

        // K3: until its term is in the log, the timers have not restarted, and ignore the keep-alives that earlier
        // leaders have acknowledged.
        let by = self.leads?;
        if !self.is_primary() || now < self.grace_until {
            return None;
        }

        let mut found = Vec::new();
        while found.len() < most
            && let Some((at, id)) = self.deadlines.first().copied()
            && at <= now
        {
            self.deadlines.remove(&(at, id));
            let Some(timer) = self.leases.get_mut(&id) else {
                continue;
            };
            if timer.expires_at > now {
                timer.queued = timer.expires_at;
                self.deadlines.insert((timer.queued, id));
            } else {
                timer.expiring = true;
                found.push((id, timer.granted_in));
            }
        }

        if found.is_empty() { None } else { Some((by, found)) }
    }

    /// Queues these leases for expiry again, because the proposal may not have been chosen.
    pub fn retry_expiry(&mut self, now: Time, leases: &[(i64, Slot)]) {
        for (id, granted_in) in leases {
            if let Some(timer) = self.leases.get_mut(id)
                && timer.granted_in == *granted_in
                && timer.expiring
            {
                timer.queued = now;
                self.deadlines.insert((now, *id));
            }
        }
    }
}

/// K1: lengthens `ttl` to `ttl · (1 + ρ) / (1 − ρ)`. When the fastest tolerated clock has measured that time, at least
/// `ttl` has elapsed on the slowest.
fn with_drift_margin(ttl: Duration, drift_ppm: u32) -> Duration {
    let drift = u128::from(drift_ppm).min(MILLION / 2);
    let nanos = (ttl.as_nanos() * (MILLION + drift)).div_ceil(MILLION - drift);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use quorum::NodeId;

    use super::*;

    const PAUSE: Duration = Duration::from_millis(1500);

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000_000)
    }

    fn ballot(round: u64) -> Ballot {
        Ballot {
            round,
            leader: NodeId(1),
        }
    }

    /// Polls every second from `from` on, until a lease expires.
    fn first_end(lessor: &mut Lessor, from: u64) -> (u64, Vec<i64>) {
        for second in from..from + 1000 {
            if let Some((_, found)) = lessor.take_expired(at(second), 100) {
                return (second, found.into_iter().map(|(id, _)| id).collect());
            }
        }
        panic!("no lease expires")
    }

    /// A lessor that leads under ballot 1 from second 0 on and has two leases.
    fn leading(drift_ppm: u32) -> Lessor {
        let mut lessor = Lessor::new(drift_ppm, PAUSE);
        lessor.lead(at(0), Some(ballot(1)));
        lessor.granted(at(0), 7, seconds(10), Slot(1));
        lessor.granted(at(0), 8, seconds(20), Slot(1));
        assert_eq!(lessor.pending_term(), Some(ballot(1)));
        assert_eq!(lessor.renew(ballot(1), at(0), 7), RenewalResult::Later, "K3");
        lessor.begin_term(at(0), ballot(1));
        assert_eq!(lessor.pending_term(), None);
        lessor
    }

    #[test]
    fn a_lease_ends_when_it_is_not_kept_alive() {
        let mut lessor = leading(0);
        assert_eq!(first_end(&mut lessor.clone(), 1), (10, vec![7]));
        assert_eq!(
            lessor.renew(ballot(1), at(9), 7),
            RenewalResult::Renewed { ttl: seconds(10) }
        );
        assert_eq!(
            lessor.time_to_live(ballot(1), at(12), 7),
            TimeToLive::Left {
                ttl: seconds(10),
                left: seconds(7)
            }
        );
        assert_eq!(first_end(&mut lessor, 1), (19, vec![7]));
        assert_eq!(lessor.renew(ballot(1), at(19), 7), RenewalResult::Later, "K5");
        assert_eq!(first_end(&mut lessor, 20), (20, vec![8]));
        lessor.retry_expiry(at(21), &[(7, Slot(1)), (8, Slot(2))]);
        assert_eq!(first_end(&mut lessor, 21), (21, vec![7]), "8 was granted anew since");
        lessor.ended(7);
        assert_eq!(lessor.renew(ballot(1), at(22), 7), RenewalResult::Unknown);
    }

    #[test]
    fn a_new_leader_gives_every_lease_the_full_time() {
        let mut lessor = leading(0);
        lessor.lead(at(5), None);
        assert_eq!(lessor.renew(ballot(1), at(6), 7), RenewalResult::Later);
        assert_eq!(lessor.take_expired(at(30), 9), None);
        lessor.lead(at(40), Some(ballot(3)));
        assert_eq!(lessor.pending_term(), Some(ballot(3)));
        assert_eq!(lessor.take_expired(at(41), 9), None, "K3");
        lessor.begin_term(at(42), ballot(3));
        assert_eq!(
            lessor.renew(ballot(1), at(42), 7),
            RenewalResult::Later,
            "from an earlier term"
        );
        assert_eq!(first_end(&mut lessor, 42), (52, vec![7]));
        assert!(is_expiry_valid(ballot(3), ballot(3)) && !is_expiry_valid(ballot(3), ballot(1)));
    }

    #[test]
    fn clock_drift_expires_no_lease_early() {
        let mut lessor = leading(200_000);
        assert_eq!(first_end(&mut lessor, 1), (15, vec![7]));
    }

    #[test]
    fn a_paused_lessor_handles_keep_alives_first() {
        let mut lessor = leading(0);
        assert_eq!(lessor.take_expired(at(1), 9), None);
        assert_eq!(lessor.take_expired(at(100), 9), None);
        assert_eq!(
            lessor.renew(ballot(1), at(101), 7),
            RenewalResult::Renewed { ttl: seconds(10) }
        );
        assert_eq!(first_end(&mut lessor, 101), (106, vec![8]));
    }
}
