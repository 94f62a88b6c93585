//! Reads at every node, without asking the leader (rules D10 to D15).
//!
//! With its heartbeats a leader tells every member: "until that moment, nothing above slot `p` is applied anywhere." Meanwhile a node that has
//! applied `p` serves reads by itself. No node asks for such a read lease, confirms it or returns it: the leader alone keeps its word, by holding
//! its chosen prefix back. So a write waits for the leader's clock, and never for a node that reads.
//!
//! A read lease lasts one heartbeat (50 ms), the round trip to the farthest member that answers, and an eighth of that or 10 ms: so the next
//! one arrives in time. The estimate of round trips falls at once and rises slowly, so a node that was frozen lengthens no lease.
//!
//! D15: a hidden write waits for those that follow within two heartbeats; a lone write waits for none. With a longer `write_within`, the leader
//! raises `p` only so often that no write waits longer than that.

use core::time::Duration;

use quorum::everywhere::{FARTHEST, HEARTBEAT, JOINING, MARGIN, lease_span};

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::follower::Follower;
use crate::leader::Leading;
use crate::lease::LeaseOptions;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
use crate::proposals::Proposals;
use crate::read_lease::{Gather, Level, ReadLease, ReadLeases};
use crate::reign::Reign;
use crate::replica::Replica;
use crate::time::Time;

/// How a log is read at every node, from [`Input::ReadEverywhere`](crate::Input::ReadEverywhere) on.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct LendingOptions {
    /// The leases meanwhile, if [`Options::lease`](crate::Options::lease) has none.
    pub lease: LeaseOptions,
    /// The longest interval of heartbeats meanwhile.
    pub heartbeat_interval: Duration,
    /// By how much at least a read lease is longer than the way and the wait for the next one.
    pub margin: Duration,
    /// A member with a longer round trip gets no read leases, and does not lengthen them.
    pub farthest: Duration,
    /// D12: whether an earlier process on this disk may have been given that input.
    pub has_lent: bool,
}

impl Default for LendingOptions {
    /// The lease ends before the usual election timeout, and outlasts a round trip and a read lease to the farthest member.
    fn default() -> LendingOptions {
        LendingOptions {
            lease: LeaseOptions {
                duration: Duration::from_millis(900),
                drift_ppm: 1_000,
            },
            heartbeat_interval: HEARTBEAT,
            margin: MARGIN,
            farthest: FARTHEST,
            has_lent: false,
        }
    }
}

impl LendingOptions {
    /// D12: the leases that an earlier process may have granted for the sake of lending.
    pub(crate) fn earlier_lease(&self) -> Option<LeaseOptions> {
        (self.has_lent && !mutated(Mutant::LendingForgotten)).then_some(self.lease)
    }
}

/// Why a member has to ask its leader, although the log is read everywhere.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Unlent {
    /// The leader holds no lease (D12).
    NoLease,
    /// The leader or the configuration changes (D13).
    Changing,
    /// It does not answer heartbeats.
    Silent,
    /// Its clock is wrong (D8).
    Clock,
    /// It is too far.
    Distance,
    /// It gets read leases, and lacks more than a window of their slots.
    Behind,
}

/// A moment of a log that is read everywhere.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct LendingStatus {
    /// D15: for how long a write may wait for others.
    pub write_within: Duration,
    /// At a leader: the length of the read leases that it lends.
    pub lent: Option<Duration>,
    /// How long this node's own read leases still run.
    pub borrowed: Option<Duration>,
}

/// The read leases of a node, in every role: those that it has lent outlast its reign.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lending {
    lent: ReadLeases,
    level: Level,
    borrowed: ReadLeases,
}

impl Lending {
    /// D11: how much of the slots up to `chosen` may show now.
    pub(crate) fn showable(&self, cx: &Context, chosen: Slot) -> Slot {
        let first = self.lent.first(cx.now).filter(|_| !mutated(Mutant::LentShown));
        first.map_or(chosen, |lease| lease.prefix.min(chosen))
    }

    /// For how long nodes may still read under this node's word; `None` if none may.
    pub(crate) fn lent_for(&self, cx: &Context) -> Option<Duration> {
        self.lent.left(cx.now)
    }

    /// D14: takes a read lease. It is true whichever node leads by now.
    fn borrow(&mut self, cx: &Context, lease: message::ReadLease) {
        let message::ReadLease { since, span, prefix } = lease;
        if since.boot != cx.options.boot && !mutated(Mutant::ReadLeaseInherited) {
            return;
        }
        let mut until = since.at + span;
        wrong!(ReadLeaseFromArrival => until = cx.now + span);
        self.borrowed.add(ReadLease { until, prefix }, cx.now);
    }

    /// D14: what a read must see that has arrived before that moment, if a read lease runs then.
    pub(crate) fn borrowed(&self, at: Time) -> Option<Slot> {
        self.borrowed.first(at).map(|lease| lease.prefix)
    }
}

impl Context {
    /// The leases that this node asks for and grants now.
    pub(crate) fn lease(&self) -> Option<LeaseOptions> {
        self.options
            .lease
            .or(self.write_within.map(|_| self.options.lending.lease))
    }

    /// The interval of a leader's heartbeats now.
    pub(crate) fn beat_interval(&self) -> Duration {
        let usual = self.options.heartbeat_interval;
        self.write_within
            .map_or(usual, |_| usual.min(self.options.lending.heartbeat_interval))
    }

    /// C5: whether this node may learn from the votes for a ballot that it does not lead now.
    pub(crate) fn may_witness(&self, ballot: Ballot) -> bool {
        !self.options.lending.has_lent || ballot.leader != self.me().node || mutated(Mutant::OwnVotesHeard)
    }
}

impl Follower {
    /// D10: its round trip, if it gets read leases.
    fn as_reader(&self, cx: &Context) -> Result<Duration, Unlent> {
        let heard = self
            .contact
            .distance()
            .filter(|_| self.silent_for(cx.now) < cx.silence());
        match heard.ok_or(Unlent::Silent)?.round_trip {
            _ if !self.clock_rate.keeps_time(cx) => Err(Unlent::Clock),
            far if far > cx.options.lending.farthest => Err(Unlent::Distance),
            near => Ok(near),
        }
    }
}

impl Leading {
    /// D12, D13: for how long at most it may lend reads now.
    fn may_lend(&self, cx: &Context, proposals: &Proposals) -> Result<Duration, Unlent> {
        let early = !self.knows_horizon() && !mutated(Mutant::ReadsLentEarly);
        let handing = self.handing.is_under_way() && !mutated(Mutant::HandedOverLending);
        // A change that phase 1 found is a matter of the horizon.
        let changing = (self.is_changing() && self.knows_horizon()) || !proposals.changes.is_empty();
        if early || handing || (changing && !mutated(Mutant::ChangedLending)) {
            return Err(Unlent::Changing);
        }
        self.lease_left(cx).filter(|_| self.is_healthy()).ok_or(Unlent::NoLease)
    }

    /// The length of a read lease now, if any member gets one.
    fn read_span(&self, cx: &Context, proposals: &Proposals) -> Option<Duration> {
        let longest = self.may_lend(cx, proposals).ok()?;
        let readers = self
            .followers
            .iter()
            .filter_map(|(_, follower)| follower.as_reader(cx).ok());
        let span = lease_span(readers.max()?, cx.options.lending.margin, cx.beat_interval());
        wrong!(ReadLeaseOutlasts if span > longest => return Some(span));
        Some(span.min(longest))
    }
}

impl Reign<'_> {
    /// D10: with each round of heartbeats, tells the members what they may read for a while.
    pub(crate) fn lend_reads(&mut self) {
        let (Some(write_within), Some(lease)) = (self.cx.write_within, self.cx.lease()) else {
            return;
        };
        let Some(span) = self.leading.read_span(self.cx, self.proposals) else {
            return;
        };
        // D12: this node's own acceptor may be the one that a rival needs.
        let (ballot, round) = (self.leading.ballot(), self.leading.beat.round());
        if !mutated(Mutant::LenderUnbound) && !self.leases.grant(self.cx, ballot, round, span.min(lease.duration)) {
            return;
        }
        let (now, shown) = (self.cx.now, self.cx.log.chosen().max(self.leading.visible()));
        let mut proposed = shown.max(Slot(self.leading.next().0 - 1));
        wrong!(ReadLeaseOfChosen => proposed = shown);
        let (rest, interval) = (write_within.saturating_sub(span), self.cx.beat_interval());
        let gather = if rest > interval * JOINING {
            Gather::Rest(rest)
        } else {
            // Heartbeats are a little late.
            Gather::Join(interval * JOINING + interval / 2)
        };
        let (prefix, below) = self.lending.level.next(shown, proposed, gather, now);
        if let (Some(prefix), Some(left)) = (below, self.lending.lent_for(self.cx)) {
            self.lend(lease, prefix, now + left.min(span));
        }
        self.lend(lease, prefix, now + span);
    }

    fn lend(&mut self, lease: LeaseOptions, prefix: Slot, until: Time) {
        self.lending.lent.add(ReadLease { until, prefix }, self.cx.now);
        for (member, follower) in self.leading.followers.iter() {
            if let (Some(since), Some(distance)) = (follower.contact.heard(), follower.contact.distance())
                && follower.as_reader(self.cx).is_ok()
            {
                // The member had read its clock before its answer arrived.
                let whole = until.since(distance.arrived);
                let mut span = lease.by_any_clock(whole);
                wrong!(ReadDriftIgnored => span = whole);
                let lease = message::ReadLease { since, span, prefix };
                self.cx.send(member, Message::ReadLease(lease));
            }
        }
    }
}

impl Replica {
    pub(crate) fn on_read_everywhere(&mut self, write_within: Option<Duration>) {
        self.cx.write_within = write_within;
        self.cx.options.lending.has_lent |= write_within.is_some();
    }

    /// D14: a read lease also serves the reads that wait for a higher slot.
    pub(crate) fn on_read_lease(&mut self, lease: message::ReadLease) {
        if !self.leader_clock.allows_read_leases(&self.cx) {
            // D8: a new leader, or one that has restarted, does not know that yet.
            return;
        }
        wrong!(LateLeaseServes => self.reads.lower_borrowed(&mut self.cx, lease.prefix));
        self.lending.borrow(&self.cx, lease);
        if let Some(prefix) = self.lending.borrowed(self.cx.now) {
            self.reads.lower_borrowed(&mut self.cx, prefix);
        }
    }

    /// When a read lease ends for which a chosen slot, a hand-over or a change may wait.
    pub(crate) fn lending_deadline(&self) -> Time {
        let (Some(first), Some(leading)) = (self.lending.lent.first(self.cx.now), self.role.leading()) else {
            return Time::NEVER;
        };
        let waits =
            leading.chosen_run().is_some() || leading.handing.is_under_way() || !self.proposals.changes.is_empty();
        if waits { first.until } else { Time::NEVER }
    }

    /// D14: the slot from which this node would serve a read by itself at that moment of its clock.
    #[must_use]
    pub fn read_lease(&self, at: Time) -> Option<Slot> {
        self.lending.borrowed(at)
    }

    pub(crate) fn lending_status(&self) -> Option<LendingStatus> {
        let leading = self.role.leading();
        Some(LendingStatus {
            write_within: self.cx.write_within?,
            lent: leading.and_then(|leading| leading.read_span(&self.cx, &self.proposals)),
            borrowed: self.lending.borrowed.left(self.cx.now),
        })
    }

    /// At the leader of a log that is read everywhere: why a member asks it all the same.
    pub(crate) fn unlent(&self, member: MemberId) -> Option<Unlent> {
        let leading = self.role.leading().filter(|_| self.cx.write_within.is_some())?;
        let follower = leading.followers.get(member)?;
        let lent = follower
            .as_reader(&self.cx)
            .and(leading.may_lend(&self.cx, &self.proposals));
        lent.err().or((!follower.is_near(&self.cx)).then_some(Unlent::Behind))
    }
}
