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
struct Held {
    ttl: Duration,
    born: Slot,
    /// When this node learned of the grant.
    heard: Time,
    /// The earliest time at which the lease may expire.
    until: Time,
    /// The lease's key in the deadline queue, at or before `expires_at`. A keep-alive does not change it.
    queued: Time,
    /// K5: whether the expiry has been proposed.
    ending: bool,
}

/// The result of a keep-alive.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Renewal {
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
pub enum Left {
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
    leases: BTreeMap<i64, Held>,
    deadlines: BTreeSet<(Time, i64)>,
    /// The ballot under which the node leads.
    leads: Option<Ballot>,
    /// The newest leadership term recorded in the applied log.
    term: Ballot,
    looked: Option<Time>,
    /// No lease expires before this time.
    grace: Time,
}

/// K4: returns whether an expiry proposed by the leader of ballot `by` is valid, where `term` is the newest leadership
/// term recorded in the log.
#[must_use]
pub fn heeds_expiry(term: Ballot, by: Ballot) -> bool {
    by >= term || mutated(Mutant::OldTermHeeded)
}

impl Lessor {
    /// Creates a lessor without leases, for clocks that drift by at most `drift_ppm` parts per million. If
    /// [`take_expired`](Lessor::take_expired) is not called for longer than `pause`, the lessor assumes that it was
    /// suspended or could not receive keep-alives.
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
    pub fn knows(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Returns the IDs of all leases in order of expiry. Only the leader's order reflects keep-alives.
    pub fn names(&self) -> impl Iterator<Item = i64> {
        let ends = self.leases.iter().map(|(id, held)| (held.until, held.born, *id));
        ends.collect::<BTreeSet<_>>().into_iter().map(|(_, _, id)| id)
    }

    // ---- Inputs from the log ----

    /// Adds a lease that was granted in slot `born`.
    pub fn granted(&mut self, now: Time, id: i64, ttl: Duration, born: Slot) {
        let until = now + stretched(ttl, self.drift_ppm);
        self.ended(id);
        self.deadlines.insert((until, id));
        self.leases.insert(
            id,
            Held {
                ttl,
                born,
                heard: now,
                until,
                queued: until,
                ending: false,
            },
        );
    }

    /// Removes a lease that has expired or was revoked.
    pub fn ended(&mut self, id: i64) {
        if let Some(held) = self.leases.remove(&id) {
            self.deadlines.remove(&(held.queued, id));
        }
    }

    /// K3: records that the leader of ballot `term` now runs the timers. If that is this node, every lease restarts
    /// with its full TTL.
    pub fn begin_term(&mut self, now: Time, term: Ballot) {
        self.term = self.term.max(term);
        if self.keeps_time() {
            self.arm(now);
        }
    }

    fn arm(&mut self, now: Time) {
        self.deadlines.clear();
        let rest = mutated(Mutant::RestArmed);
        let drift_ppm = self.drift_ppm;
        for (id, held) in &mut self.leases {
            let from = if rest { held.heard } else { now };
            held.until = from + stretched(held.ttl, drift_ppm);
            held.queued = held.until;
            held.ending = false;
            self.deadlines.insert((held.queued, *id));
        }
    }

    // ---- Inputs from the node ----

    /// Sets the ballot under which the node leads, or `None` if it does not lead.
    pub fn lead(&mut self, now: Time, ballot: Option<Ballot>) {
        if self.leads == ballot {
            return;
        }
        self.leads = ballot;
        self.looked = None;
        if self.keeps_time() {
            self.arm(now);
        }
    }

    /// K3: returns the term that must be recorded in the log before this node may run the timers.
    #[must_use]
    pub fn wants_term(&self) -> Option<Ballot> {
        self.leads
            .filter(|ballot| *ballot > self.term && !self.leases.is_empty())
    }

    fn keeps_time(&self) -> bool {
        self.leads
            .is_some_and(|ballot| ballot == self.term || mutated(Mutant::TermUnlogged))
    }

    /// K2: handles a keep-alive that arrived at `arrived`, when this node was confirmed as the only leader, under
    /// `ballot`.
    pub fn renew(&mut self, ballot: Ballot, arrived: Time, id: i64) -> Renewal {
        if self.leads != Some(ballot) {
            return Renewal::Later;
        }
        let (keeps_time, drift_ppm) = (self.keeps_time(), self.drift_ppm);
        let Some(held) = self.leases.get_mut(&id) else {
            return Renewal::Unknown;
        };
        // K5: it is unknown whether a proposed expiry will be chosen.
        if !keeps_time || (held.ending && !mutated(Mutant::EndingRenewed)) {
            return Renewal::Later;
        }
        held.until = held.until.max(arrived + stretched(held.ttl, drift_ppm));
        if held.ending {
            held.ending = false;
            held.queued = held.until;
            self.deadlines.insert((held.queued, id));
        }
        Renewal::Renewed { ttl: held.ttl }
    }

    /// Returns the remaining time of a lease, for a query that arrived while this node led under `ballot`.
    #[must_use]
    pub fn left(&self, ballot: Ballot, now: Time, id: i64) -> Left {
        if self.leads != Some(ballot) {
            return Left::Later;
        }
        match self.leases.get(&id) {
            None => Left::Unknown,
            Some(_) if !self.keeps_time() => Left::Later,
            Some(held) => Left::Left {
                ttl: held.ttl,
                left: held.until.since(now).min(held.ttl),
            },
        }
    }

    /// Returns up to `most` expired leases, each with the slot of its grant, and the term under which to propose their
    /// expiry. Each lease is returned once, unless it is passed to [`retry_expiry`](Lessor::retry_expiry). Call this
    /// regularly while the leader can reach a quorum, and never while it cannot.
    pub fn overdue(&mut self, now: Time, most: usize) -> Option<(Ballot, Vec<(i64, Slot)>)> {
        let paused = self
            .looked
            .replace(now)
            .map_or(Duration::ZERO, |looked| now.since(looked));
        if paused > self.pause {
            // Allow a grace period for the keep-alives that were queued during the pause.
            self.grace = now + paused.min(self.pause * 4);
        }
        let by = self.leads.filter(|_| self.keeps_time() && now >= self.grace)?;
        let mut found = Vec::new();
        while found.len() < most
            && let Some((at, id)) = self.deadlines.first().copied()
            && at <= now
        {
            self.deadlines.remove(&(at, id));
            let Some(held) = self.leases.get_mut(&id) else { continue };
            if held.until > now {
                held.queued = held.until;
                self.deadlines.insert((held.queued, id));
            } else {
                held.ending = true;
                found.push((id, held.born));
            }
        }
        (!found.is_empty()).then_some((by, found))
    }

    /// Queues these leases for expiry again, because the proposal may not have been chosen.
    pub fn again(&mut self, now: Time, leases: &[(i64, Slot)]) {
        for (id, born) in leases {
            if let Some(held) = self.leases.get_mut(id)
                && held.born == *born
                && held.ending
            {
                held.queued = now;
                self.deadlines.insert((now, *id));
            }
        }
    }
}

/// K1: returns `ttl · (1 + ρ) / (1 − ρ)`, the time that the fastest clock must measure for `ttl` to have elapsed on the
/// slowest.
fn stretched(ttl: Duration, drift_ppm: u32) -> Duration {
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
            if let Some((_, found)) = lessor.overdue(at(second), 100) {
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
        assert_eq!(lessor.wants_term(), Some(ballot(1)));
        assert_eq!(lessor.renew(ballot(1), at(0), 7), Renewal::Later, "K3");
        lessor.begin_term(at(0), ballot(1));
        assert_eq!(lessor.wants_term(), None);
        lessor
    }

    #[test]
    fn a_lease_ends_when_it_is_not_kept_alive() {
        let mut lessor = leading(0);
        assert_eq!(first_end(&mut lessor.clone(), 1), (10, vec![7]));
        assert_eq!(lessor.renew(ballot(1), at(9), 7), Renewal::Renewed { ttl: seconds(10) });
        assert_eq!(
            lessor.left(ballot(1), at(12), 7),
            Left::Left {
                ttl: seconds(10),
                left: seconds(7)
            }
        );
        assert_eq!(first_end(&mut lessor, 1), (19, vec![7]));
        assert_eq!(lessor.renew(ballot(1), at(19), 7), Renewal::Later, "K5");
        assert_eq!(first_end(&mut lessor, 20), (20, vec![8]));
        lessor.again(at(21), &[(7, Slot(1)), (8, Slot(2))]);
        assert_eq!(first_end(&mut lessor, 21), (21, vec![7]), "8 was granted anew since");
        lessor.ended(7);
        assert_eq!(lessor.renew(ballot(1), at(22), 7), Renewal::Unknown);
    }

    #[test]
    fn a_new_leader_gives_every_lease_the_full_time() {
        let mut lessor = leading(0);
        lessor.lead(at(5), None);
        assert_eq!(lessor.renew(ballot(1), at(6), 7), Renewal::Later);
        assert_eq!(lessor.overdue(at(30), 9), None);
        lessor.lead(at(40), Some(ballot(3)));
        assert_eq!(lessor.wants_term(), Some(ballot(3)));
        assert_eq!(lessor.overdue(at(41), 9), None, "K3");
        lessor.begin_term(at(42), ballot(3));
        assert_eq!(
            lessor.renew(ballot(1), at(42), 7),
            Renewal::Later,
            "from an earlier term"
        );
        assert_eq!(first_end(&mut lessor, 42), (52, vec![7]));
        assert!(heeds_expiry(ballot(3), ballot(3)) && !heeds_expiry(ballot(3), ballot(1)));
    }

    #[test]
    fn clocks_that_run_wrong_end_nothing_early() {
        let mut lessor = leading(200_000);
        assert_eq!(first_end(&mut lessor, 1), (15, vec![7]));
    }

    #[test]
    fn a_paused_lessor_hears_keep_alives_first() {
        let mut lessor = leading(0);
        assert_eq!(lessor.overdue(at(1), 9), None);
        assert_eq!(lessor.overdue(at(100), 9), None);
        assert_eq!(
            lessor.renew(ballot(1), at(101), 7),
            Renewal::Renewed { ttl: seconds(10) }
        );
        assert_eq!(first_end(&mut lessor, 101), (106, vec![8]));
    }
}
