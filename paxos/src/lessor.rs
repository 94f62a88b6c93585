//! The time of the leases that clients hold (rules K1 to K5). They have nothing to do with a leader's lease for reads (`lease`).
//!
//! The log has the list of leases, and the end of each; only the leader knows the remaining time of each, and no other
//! node. So a keep-alive costs no write. Each node has a lessor that hears of every lease. It begins to keep the time when its
//! node leads and the log confirms it (K3): from then on no earlier leader can end a lease (K4), and each gets its full time
//! again, because its last renewal is unknown.
//!
//! It only decides: the node sends its answers, and proposes the ends that it finds.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use crate::ballot::{Ballot, Slot};
use crate::mutant::{Mutant, mutated};
use crate::time::Time;

const MILLION: u128 = 1_000_000;

/// A lease that this node knows of.
#[derive(Copy, Clone, Debug)]
struct Held {
    ttl: Duration,
    born: Slot,
    /// When this node heard of it.
    heard: Time,
    /// When it may end.
    until: Time,
    /// Its place among the deadlines: at `until` or before. A keep-alive does not move it.
    queued: Time,
    /// K5: its end is proposed.
    ending: bool,
}

/// The result of a keep-alive.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Renewal {
    /// The lease has its full time again.
    Renewed {
        /// That time.
        ttl: Duration,
    },
    /// There is no such lease.
    Unknown,
    /// It cannot be said yet: to be asked again.
    Later,
}

/// The remaining time of a lease.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Left {
    /// It exists.
    Left {
        /// Its full time.
        ttl: Duration,
        /// The remaining time.
        left: Duration,
    },
    /// There is no such lease.
    Unknown,
    /// It cannot be said yet: to be asked again.
    Later,
}

/// Keeps the time of all leases while its node leads.
#[derive(Clone, Debug, Default)]
pub struct Lessor {
    drift_ppm: u32,
    pause: Duration,
    leases: BTreeMap<i64, Held>,
    deadlines: BTreeSet<(Time, i64)>,
    /// The ballot under which the node leads.
    leads: Option<Ballot>,
    /// The newest leader that keeps the time, as far as the log is applied here.
    term: Ballot,
    looked: Option<Time>,
    /// Nothing ends before.
    grace: Time,
}

/// K4: whether an end that was found by the leader of ballot `by` counts, when the leader of ballot `term` was the last to begin
/// keeping the time.
#[must_use]
pub fn heeds_expiry(term: Ballot, by: Ballot) -> bool {
    by >= term || mutated(Mutant::OldTermHeeded)
}

impl Lessor {
    /// Knows no lease yet. Clocks may be wrong by `drift_ppm` parts in a million. A lessor that is not asked what is
    /// [`overdue`](Lessor::overdue) for longer than `pause` was suspended, or could not hear keep-alives.
    #[must_use]
    pub fn new(drift_ppm: u32, pause: Duration) -> Lessor {
        Lessor {
            drift_ppm,
            pause,
            ..Lessor::default()
        }
    }

    /// How many leases there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Whether there is a lease of this name.
    #[must_use]
    pub fn knows(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// The names of all leases, from the one that ends first. Only the leader knows of keep-alives.
    pub fn names(&self) -> impl Iterator<Item = i64> {
        let ends = self.leases.iter().map(|(id, held)| (held.until, held.born, *id));
        ends.collect::<BTreeSet<_>>().into_iter().map(|(_, _, id)| id)
    }

    // ---- what the log says ----

    /// A lease was granted in the slot `born`, for so long.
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

    /// A lease is gone.
    pub fn ended(&mut self, id: i64) {
        if let Some(held) = self.leases.remove(&id) {
            self.deadlines.remove(&(held.queued, id));
        }
    }

    /// K3: the leader of this ballot keeps the time. If that is this node, each lease has its full time from now on.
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

    // ---- what the node says ----

    /// Under which ballot the node leads, if it does.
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

    /// K3: what the log has to say before this node may keep the time.
    #[must_use]
    pub fn wants_term(&self) -> Option<Ballot> {
        self.leads
            .filter(|ballot| *ballot > self.term && !self.leases.is_empty())
    }

    fn keeps_time(&self) -> bool {
        self.leads
            .is_some_and(|ballot| ballot == self.term || mutated(Mutant::TermUnlogged))
    }

    /// K2: a keep-alive that arrived at `arrived`, when this node led under `ballot` and no other node led.
    pub fn renew(&mut self, ballot: Ballot, arrived: Time, id: i64) -> Renewal {
        if self.leads != Some(ballot) {
            return Renewal::Later;
        }
        let (keeps_time, drift_ppm) = (self.keeps_time(), self.drift_ppm);
        let Some(held) = self.leases.get_mut(&id) else {
            return Renewal::Unknown;
        };
        // K5: it is unknown whether that end will be chosen.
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

    /// How much time a lease has left, for a question that came when this node led under `ballot`.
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

    /// The leases whose time has passed, at most `most`, each with the slot of its grant, and the term in whose name their end
    /// may be proposed. Each is told once; [`again`](Lessor::again) has it told anew. To be asked all the time while the leader
    /// hears a quorum, and never while it does not.
    pub fn overdue(&mut self, now: Time, most: usize) -> Option<(Ballot, Vec<(i64, Slot)>)> {
        let paused = self
            .looked
            .replace(now)
            .map_or(Duration::ZERO, |looked| now.since(looked));
        if paused > self.pause {
            // Keep-alives that waited come first.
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

    /// The end of these leases was proposed, and may not have been chosen.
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

/// K1: what a clock that is too fast has to show before a clock that is too slow has shown `ttl`: `ttl · (1 + ρ) / (1 − ρ)`.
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

    /// Looks every second from `from` on until something is overdue.
    fn first_end(lessor: &mut Lessor, from: u64) -> (u64, Vec<i64>) {
        for second in from..from + 1000 {
            if let Some((_, found)) = lessor.overdue(at(second), 100) {
                return (second, found.into_iter().map(|(id, _)| id).collect());
            }
        }
        panic!("nothing ends")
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
        assert_eq!(lessor.renew(ballot(1), at(42), 7), Renewal::Later, "of another reign");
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
