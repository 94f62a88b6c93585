//! Leases: linearizable reads at the leader without a round (rules D3, D4, D5, D7).
//!
//! A leader's heartbeat may ask for a lease. The acceptor that grants it neither answers a `Prepare` nor votes above the
//! leader's ballot for that long on its own clock. While the grantors are a phase-2 quorum of every configuration that
//! governs an open slot, they meet every rival's phase-1 quorum: no rival leads, nothing is chosen behind the leader's back,
//! and its own chosen prefix is the newest there is.
//!
//! The leader counts from the moment at which it asked, by its own clock, and subtracts the largest difference between two clocks' rates.
//! The acceptor's answer repeats that moment, so no node keeps a list of requests. A read takes its place in the
//! order of things when the lease is looked at: after it arrived, by a clock that was read after that. A state that is read
//! later can only be newer (D5).
//!
//! A grant of a member whose clock is known to be wrong by more than that does not count (D8, `clock_rate`).
//!
//! Nothing else depends on leases, or on clocks: no error of a clock makes two values chosen (D7).

use core::time::Duration;

use quorum::{Configuration, NodeSet, Phase, QuorumSystem};

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::event::Event;
use crate::follower::Follower;
use crate::leader::Leading;
use crate::mutant::{Mutant, mutated, wrong};
use crate::options::Options;
use crate::read_lease::Distance;
use crate::replica::{Replica, members};
use crate::time::Time;

/// The leases that a node asks for and grants.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct LeaseOptions {
    /// How long a granted lease lasts. A node grants none that is longer than its own setting, and promises
    /// nothing for so long after its process began (D4): longer than the election timeout delays elections.
    pub duration: Duration,
    /// ρ: by how many parts in a million a clock may run faster or slower than true time.
    pub drift_ppm: u32,
}

impl LeaseOptions {
    /// D3: how long the holder counts, from when it asked: `duration · (1 − 2ρ)`, at least 0.
    #[must_use]
    pub fn held(&self) -> Duration {
        wrong!(DriftIgnored => return self.duration);
        self.by_any_clock(self.duration)
    }

    /// `span · (1 − 2ρ)`: the slowest clock has counted that before the fastest has counted `span`.
    pub(crate) fn by_any_clock(&self, span: Duration) -> Duration {
        let kept = 1_000_000_u64.saturating_sub(2 * u64::from(self.drift_ppm));
        let nanos = span.as_nanos() * u128::from(kept) / 1_000_000;
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}

/// A moment on the clock of one process.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Moment {
    /// The process: no other can make anything of the moment.
    pub boot: u64,
    /// The moment.
    pub at: Time,
}

/// The times in a heartbeat. Clocks of two nodes are never compared: times are only sent back.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Pulse {
    /// The leader's clock when this was sent; the answer repeats it.
    pub sent: Time,
    /// D3: for how long, from its arrival on, the leader asks that no higher ballot be promised; zero: it does not ask.
    pub lease: Duration,
    /// How long before `sent` a phase-2 quorum is known to have followed this ballot, if ever: everything that was chosen
    /// by then is at or below the chosen prefix or the horizon.
    pub confirmed: Option<Duration>,
    /// The receiver's clock in its last answer that has arrived.
    pub heard: Option<Moment>,
}

/// The times in the answer to a heartbeat, and the state of its sender.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Echo {
    /// [`Pulse::sent`] of the heartbeat that is answered.
    pub sent: Time,
    /// D3: the lease is granted.
    pub granted: bool,
    /// The clock of the process that answers.
    pub heard: Moment,
    /// How reluctantly the sender leads; `None`: it could not at all just now.
    pub fit: Option<u32>,
}

/// E4: a leader gives back the leases of its heartbeats up to `round`. A candidate that shows this is the successor it chose.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Release {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// The last of its heartbeats whose lease it will not use again.
    pub round: u64,
}

/// D3: a lease that this acceptor has granted.
#[derive(Copy, Clone, Hash, Debug)]
struct Grant {
    ballot: Ballot,
    /// The newest heartbeat for which it was granted.
    round: u64,
    until: Time,
}

/// A node's knowledge of leases besides its own.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Leases {
    grant: Option<Grant>,
    /// D4: what the processes before this one granted has passed by then.
    free_at: Time,
    /// This node's state is at least as new as everything was at that moment.
    fresh: Option<Time>,
    /// It will be as new as everything was at that moment once this prefix is applied.
    freshens: Option<(Slot, Time)>,
}

impl Leases {
    /// D4: at the start of a process. What it granted before is forgotten, so it waits for the longest lease that it may have granted.
    pub(crate) fn new(options: &Options, now: Time) -> Leases {
        let configured = options.lease.map(|lease| lease.duration);
        let implicit = options.lending.earlier_lease().map(|lease| lease.duration);
        let mut longest = configured.max(implicit);
        wrong!(ImplicitLeaseForgotten => longest = configured.or(implicit));
        let wait = longest.unwrap_or_default();
        let forgets = mutated(Mutant::GrantForgotten);
        Leases {
            free_at: if forgets { now } else { now + wait },
            ..Leases::default()
        }
    }

    /// D3: grants the lease that a heartbeat asks for, unless it is for longer than this node can remember (D4).
    pub(crate) fn grant(&mut self, cx: &Context, ballot: Ballot, round: u64, span: Duration) -> bool {
        let Some(own) = cx.lease() else { return false };
        let outbid = self.grant.is_some_and(|grant| {
            let runs = grant.ballot != ballot && grant.until > cx.now;
            grant.ballot > ballot || (runs && !mutated(Mutant::GrantReplaced))
        });
        if span.is_zero() || span > own.duration || outbid {
            return false;
        }
        let until = cx.now + span;
        let grant = match self.grant {
            Some(grant) if grant.ballot == ballot => Grant {
                ballot,
                round: grant.round.max(round),
                until: grant.until.max(until),
            },
            _ => Grant { ballot, round, until },
        };
        self.grant = Some(grant);
        true
    }

    /// D3, D4: for how long this acceptor may not promise `ballot`, whatever its candidate shows.
    pub(crate) fn withholds(&self, cx: &Context, ballot: Ballot, release: Option<Release>) -> Duration {
        let mut until = self.free_at;
        if let Some(grant) = self.grant
            && grant.ballot < ballot
            && !grant.is_released(release)
            && !mutated(Mutant::GrantIgnored)
        {
            until = until.max(grant.until);
        }
        until.since(cx.now)
    }

    /// `ballot` is promised: no lease of a lower one runs, or its holder has given it back.
    pub(crate) fn forget_grant(&mut self, ballot: Ballot) {
        self.grant.take_if(|grant| grant.ballot < ballot);
    }

    /// Everything that was chosen at the moment `at` is at or below `prefix`.
    pub(crate) fn note_fresh(&mut self, cx: &Context, prefix: Slot, at: Time) {
        if prefix <= cx.log.applied() {
            self.fresh = self.fresh.max(Some(at));
        } else if self.freshens.is_none() {
            // The first such prefix is kept until it is applied: later ones would put it off for ever.
            self.freshens = Some((prefix, at));
        }
    }

    /// A time of this node's own clock in a heartbeat: every slot chosen by then is at or below `prefix`.
    pub(crate) fn note_pulse(&mut self, cx: &Context, pulse: &Pulse, prefix: Slot) {
        if let (Some(heard), Some(confirmed)) = (pulse.heard, pulse.confirmed)
            && heard.boot == cx.options.boot
        {
            // The heartbeat left after this node's answer had arrived, so no earlier than `heard.at`.
            let from_arrival = mutated(Mutant::FreshFromArrival);
            let at = if from_arrival {
                cx.now
            } else {
                heard.at.before(confirmed)
            };
            self.note_fresh(cx, prefix, at);
        }
    }

    /// More is applied.
    pub(crate) fn note_applied_fresh(&mut self, cx: &Context) {
        if let Some((prefix, at)) = self.freshens
            && prefix <= cx.log.applied()
        {
            self.freshens = None;
            self.fresh = self.fresh.max(Some(at));
        }
    }
}

impl Leading {
    /// D3, D5: whether its grantors are a quorum at that moment of its clock.
    pub(crate) fn is_leased(&self, cx: &Context, at: Time) -> bool {
        let Some(lease) = cx.lease() else {
            return false;
        };
        let (span, me) = (lease.held(), cx.me());
        let given_back = self.handing.given_back();
        let counts = |follower: &Follower| {
            let since = follower.contact.granted_after(given_back);
            since.is_some_and(|since| since + span > at) && follower.clock_rate.keeps_time(cx)
        };
        let grantors = |configuration: &Configuration| {
            let members = members(configuration, self.followers.those(counts).chain([me]));
            let voters = configuration.members().len();
            wrong!(LeaseByHeads if members.len() > voters / 2 => return NodeSet::first(voters as u8));
            members
        };
        let old = cx.configurations.of(cx.log.chosen().next());
        wrong!(LeaseOfOldConfiguration => return old.is_quorum(Phase::Two, grantors(old)));
        // D3: a phase-2 quorum of each meets every phase-1 quorum of each, those of a pending configuration included.
        cx.configurations.all_have_quorum(cx.log.chosen(), Phase::Two, grantors)
    }

    /// The lease that a leader's heartbeats ask for; zero for none. While it hands over, it wants none (E4).
    pub(crate) fn wanted_lease(&self, cx: &Context) -> Duration {
        match cx.lease() {
            Some(lease) if !self.has_released() => lease.duration,
            _ => Duration::ZERO,
        }
    }

    /// How long the lease still lasts without a renewal; `None` without one.
    pub(crate) fn lease_left(&self, cx: &Context) -> Option<Duration> {
        let lease = cx.lease()?;
        let given_back = self.handing.given_back();
        let granted = |follower: &Follower| follower.contact.granted_after(given_back);
        let since = self.quorum_since(cx, |follower| {
            granted(follower).filter(|_| follower.clock_rate.keeps_time(cx))
        })?;
        let left = (since + lease.held()).since(cx.now);
        (!left.is_zero()).then(|| left.min(lease.held()))
    }

    /// The last moment of which a phase-2 quorum of every governing configuration can say what `moment` tells, this leader
    /// included. [`Time::NEVER`] if it is a quorum by itself.
    fn quorum_since(&self, cx: &Context, moment: impl Fn(&Follower) -> Option<Time>) -> Option<Time> {
        let me = cx.me();
        let enough = |since: Time| {
            cx.configurations
                .all_have_quorum(cx.log.chosen(), Phase::Two, |configuration| {
                    let there = self
                        .followers
                        .those(|follower| moment(follower).is_some_and(|at| at >= since));
                    members(configuration, there.chain([me]))
                })
        };
        let moments = self.followers.iter().filter_map(|(_, follower)| moment(follower));
        let latest = moments.filter(|at| enough(*at)).max();
        if enough(Time::NEVER) { Some(Time::NEVER) } else { latest }
    }

    /// How long ago a phase-2 quorum is known to have followed this leader (D1); `None`: never yet.
    pub(crate) fn confirmed(&self, cx: &Context) -> Option<Duration> {
        let since = self.quorum_since(cx, |follower| follower.contact.answered)?;
        Some(cx.now.since(since))
    }
}

impl Replica {
    /// D3: whether this acceptor may not vote in `ballot` yet, because a vote promises it. Its leader may need no promise from here: R3, or
    /// another quorum.
    pub(crate) fn withholds_vote(&self, ballot: Ballot) -> bool {
        ballot > self.acceptor.promised()
            && !self.leases.withholds(&self.cx, ballot, None).is_zero()
            && !mutated(Mutant::GrantOutvoted)
    }

    /// For how long this acceptor withholds its promise from any new ballot, its own too.
    pub(crate) fn withholds_any(&self) -> Duration {
        self.leases.withholds(
            &self.cx,
            self.election.next_ballot(&self.cx, self.acceptor.promised()),
            None,
        )
    }

    /// D3, D4: says that a `Prepare` is not answered yet. Its candidate asks again.
    pub(crate) fn withhold(&mut self, ballot: Ballot, wait: Duration) {
        self.cx.event(Event::PrepareWithheld { ballot, wait });
    }

    /// D3, D5: whether this node leads and, at that moment of its clock, holds a lease: nothing can have been chosen then that it
    /// does not know of.
    #[must_use]
    pub fn holds_lease(&self, at: Time) -> bool {
        self.role
            .leading()
            .is_some_and(|leading| leading.is_leased(&self.cx, at))
    }

    /// D6: how old, at most, the applied state is at that moment of this node's clock: it has everything that was chosen so long
    /// ago. `None`: this process cannot tell yet.
    #[must_use]
    pub fn staleness(&self, at: Time) -> Option<Duration> {
        self.leases.fresh.map(|fresh| at.since(fresh))
    }

    /// The answer's part about time.
    pub(crate) fn echo(&self, sent: Time, granted: bool) -> Echo {
        let heard = Moment {
            boot: self.cx.options.boot,
            at: self.cx.now,
        };
        let fit = self.is_fit().then_some(self.cx.options.reluctance);
        Echo {
            sent,
            granted,
            heard,
            fit,
        }
    }

    /// Whether this node could lead if it were asked to.
    fn is_fit(&self) -> bool {
        self.could_stand() && !self.cx.is_stalled() && self.leases.free_at <= self.cx.now
    }
}

/// A leader's knowledge of a member from the times in its answers.
#[derive(Copy, Clone, Hash, Debug, Default)]
pub(crate) struct Contact {
    /// D3: the newest heartbeat whose lease was granted, and when it was sent.
    granted: Option<(u64, Time)>,
    /// When the newest heartbeat that was answered had been sent (D1).
    answered: Option<Time>,
    /// Its clock, as it showed it last.
    heard: Option<Moment>,
    /// D10: when that answer arrived, and how long answers take.
    distance: Option<Distance>,
    /// How reluctantly it would lead, if it could.
    fit: Option<u32>,
}

impl Contact {
    /// Takes the answer to heartbeat `round`, which arrives now.
    pub(crate) fn note(&mut self, cx: &Context, round: u64, echo: &Echo) {
        let now = cx.now;
        if self.answered <= Some(echo.sent) {
            // Of answers that overtake each other, the one to the newest heartbeat is the newest.
            self.answered = Some(echo.sent);
            self.heard = Some(echo.heard);
            self.distance = Some(Distance::after(self.distance, echo.sent, now, cx.beat_interval()));
            self.fit = echo.fit;
        }
        if echo.granted {
            // D3: from when it was asked for; the answer may have been under way for long.
            let from_receipt = mutated(Mutant::LeaseFromReceipt);
            let since = if from_receipt { now } else { echo.sent };
            self.granted = self.granted.max(Some((round, since)));
        }
    }

    /// E4: since when the lease counts, if it was granted for a later heartbeat than the last that was given back.
    fn granted_after(&self, given_back: u64) -> Option<Time> {
        let (round, since) = self.granted?;
        (round > given_back || mutated(Mutant::LeaseKept)).then_some(since)
    }

    /// Its clock in its last answer.
    pub(crate) fn heard(&self) -> Option<Moment> {
        self.heard
    }

    /// When its last answer arrived, and its round trip.
    pub(crate) fn distance(&self) -> Option<Distance> {
        self.distance
    }

    /// How reluctantly it would lead; `None` if it could not just now.
    pub(crate) fn reluctance(&self) -> Option<u32> {
        self.fit
    }
}

impl Grant {
    /// E4: whether its holder has given it back. A lease granted later than that holds.
    fn is_released(&self, release: Option<Release>) -> bool {
        release.is_some_and(|release| {
            release.ballot == self.ballot && (release.round >= self.round || mutated(Mutant::ReleaseForEver))
        })
    }
}
