//! Local reads: linearizable reads at every node, without a request to the leader (rules D10 to D15).
//!
//! With each heartbeat the leader grants every member a read lease: a guarantee that no slot above `p` is applied
//! anywhere until a given time. During the lease, a node that has applied `p` serves reads locally. Nodes do not
//! request, acknowledge or return read leases. The leader alone upholds the guarantee, by holding back its chosen
//! prefix. So a write waits for the leader's clock, and never for a reading node.
//!
//! A read lease lasts one heartbeat interval (50 ms), plus the round trip to the farthest responsive member, plus a
//! margin of an eighth of that round trip or 10 ms, so that the renewal arrives in time. The round-trip estimate falls
//! immediately and rises slowly, so a node that was frozen does not lengthen the leases.
//!
//! D15: if further writes arrive within two heartbeats of a write that is not yet visible, they are all made visible
//! together. A single write is not delayed. With a longer `write_within`, the leader raises `p` just often enough that
//! no write waits longer than `write_within`.

use core::time::Duration;

use quorum::local_reads::{
    COALESCE_HEARTBEATS, DEFAULT_MAX_ROUND_TRIP, HEARTBEAT_INTERVAL, MIN_LEASE_MARGIN, read_lease_duration,
};

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::follower::FollowerProgress;
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::lease::LeaseOptions;
use crate::message::{self, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::proposals::ProposalTracker;
use crate::read_lease::{CoalesceMode, LeasePrefix, ReadLease, ReadLeases};
use crate::replica::Replica;
use crate::time::Time;
use crate::wire::Message;

/// The options of local reads, which [`Input::LocalReads`](crate::effect::Input::LocalReads) enables.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct ReadLeaseOptions {
    /// The leader lease to use during local reads if [`Options::lease`](crate::Options::lease) is `None`.
    pub lease: LeaseOptions,
    /// The maximum heartbeat interval during local reads.
    pub heartbeat_interval: Duration,
    /// The minimum margin by which a read lease exceeds the round trip plus the heartbeat interval.
    pub margin: Duration,
    /// The maximum round trip. A more distant member gets no read leases, and does not lengthen those of others.
    pub farthest: Duration,
    /// D12: whether an earlier process on this disk may have enabled local reads.
    pub has_lent: bool,
}

impl Default for ReadLeaseOptions {
    /// The default leader lease is shorter than the usual election timeout, and longer than a round trip plus a read
    /// lease to the farthest member.
    fn default() -> ReadLeaseOptions {
        ReadLeaseOptions {
            lease: LeaseOptions {
                duration: Duration::from_millis(900),
                drift_ppm: 1_000,
            },
            heartbeat_interval: HEARTBEAT_INTERVAL,
            margin: MIN_LEASE_MARGIN,
            farthest: DEFAULT_MAX_ROUND_TRIP,
            has_lent: false,
        }
    }
}

impl ReadLeaseOptions {
    /// D12: returns the leader lease that an earlier process may have granted for local reads.
    pub(crate) fn earlier_lease(&self) -> Option<LeaseOptions> {
        (self.has_lent && !mutated(Mutant::LendingForgotten)).then_some(self.lease)
    }
}

/// Why a member must read through the leader although local reads are enabled.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ReadLeaseDenial {
    /// The leader holds no lease (D12).
    NoLease,
    /// A leader change or a configuration change is in progress (D13).
    Changing,
    /// The member does not respond to heartbeats.
    Silent,
    /// The member's clock drifts too much (D8).
    Clock,
    /// The member's round trip is too long.
    Distance,
    /// The member receives read leases, but is more than one window behind.
    Behind,
}

/// The current state of a node's read leases.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct ReadLeaseStatus {
    /// D15: how long a write may be delayed for coalescing.
    pub write_within: Duration,
    /// At the leader: the duration of the read leases that it grants.
    pub lent: Option<Duration>,
    /// The remaining time of the read leases that this node holds.
    pub borrowed: Option<Duration>,
}

/// The read leases that a node has granted or holds. They are kept in every role, because granted leases outlast a
/// leadership term.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadLeaseState {
    granted: ReadLeases,
    lease_prefix: LeasePrefix,
    held: ReadLeases,
}

impl ReadLeaseState {
    /// D11: returns how much of the prefix `chosen` may become visible now.
    pub(crate) fn visible_prefix(&self, cx: &Context, chosen: Slot) -> Slot {
        match self.granted.first(cx.now) {
            // If a later slot became visible, the lease's holders could serve reads that miss an acknowledged write.
            Some(lease) if !mutated(Mutant::LentShown) => lease.prefix.min(chosen),
            _ => chosen,
        }
    }

    /// Returns the time until the last read lease granted by this node expires, or `None` if none is valid.
    pub(crate) fn granted_for(&self, cx: &Context) -> Option<Duration> {
        self.granted.remaining(cx.now)
    }

    /// D14: stores a received read lease. The lease remains valid even if the leader has changed.
    fn receive(&mut self, cx: &Context, lease: message::ReadLease) {
        let message::ReadLease { since, span, prefix } = lease;
        // The clock of an earlier process had another origin, so its timestamps say nothing about the expiry.
        if since.boot != cx.options.boot && !mutated(Mutant::ReadLeaseInherited) {
            return;
        }

        // D10: the message may have been delayed for any time, so the lease does not start at its arrival.
        let mut until = since.at + span;
        wrong!(ReadLeaseFromArrival => until = cx.now + span);
        self.held.add(ReadLease { until, prefix }, cx.now);
    }

    /// D14: returns the prefix that a read which arrived before `at` must see, if a read lease is valid at that time.
    pub(crate) fn held(&self, at: Time) -> Option<Slot> {
        self.held.first(at).map(|lease| lease.prefix)
    }
}

impl Context {
    /// Returns the options of the leader leases that this node currently requests and grants.
    pub(crate) fn lease(&self) -> Option<LeaseOptions> {
        self.options
            .lease
            .or(self.write_within.map(|_| self.options.lending.lease))
    }

    /// Returns the current heartbeat interval.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        let usual = self.options.heartbeat_interval;
        match self.write_within {
            Some(_) => usual.min(self.options.lending.heartbeat_interval),
            None => usual,
        }
    }

    /// C5: returns whether this node may act as a witness for `ballot`, which it does not currently lead. A witness
    /// counts the votes itself to learn that a slot is chosen.
    pub(crate) fn may_witness(&self, ballot: Ballot) -> bool {
        !self.options.lending.has_lent || ballot.leader != self.me().node || mutated(Mutant::OwnVotesHeard)
    }
}

impl FollowerProgress {
    /// D10: returns the member's round trip if it is eligible for read leases.
    fn as_reader(&self, cx: &Context) -> Result<Duration, ReadLeaseDenial> {
        let estimate = self.contact.round_trip_estimate().ok_or(ReadLeaseDenial::Silent)?;
        if self.silent_for(cx.now) >= cx.effective_timeout() {
            return Err(ReadLeaseDenial::Silent);
        }
        if !self.clock_rate.is_within_tolerance(cx) {
            return Err(ReadLeaseDenial::Clock);
        }
        if estimate.round_trip > cx.options.lending.farthest {
            return Err(ReadLeaseDenial::Distance);
        }

        Ok(estimate.round_trip)
    }
}

impl LeaderState {
    /// D12, D13: returns the longest read lease that the leader may grant now.
    fn max_read_lease(&self, cx: &Context, proposals: &ProposalTracker) -> Result<Duration, ReadLeaseDenial> {
        // D13: a transfer or a change lets another node lead before the leader lease ends. That node would not hold
        // back its writes for the read leases of this one.
        let early = !self.knows_horizon() && !mutated(Mutant::ReadsLentEarly);
        let is_transferring = self.transfer.is_in_progress() && !mutated(Mutant::HandedOverLending);
        // A change recovered by phase 1 is already covered by the check of the horizon.
        let changing = (self.is_changing() && self.knows_horizon()) || !proposals.changes.is_empty();
        if early || is_transferring || (changing && !mutated(Mutant::ChangedLending)) {
            return Err(ReadLeaseDenial::Changing);
        }

        // D12: once the leader lease has expired, another leader may make later slots visible.
        match self.lease_left(cx) {
            Some(left) if self.is_healthy() => Ok(left),
            _ => Err(ReadLeaseDenial::NoLease),
        }
    }

    /// Returns the length of a read lease now, if any member gets one.
    fn read_lease_duration(&self, cx: &Context, proposals: &ProposalTracker) -> Option<Duration> {
        let longest = self.max_read_lease(cx, proposals).ok()?;
        let readers = self
            .followers
            .iter()
            .filter_map(|(_, follower)| follower.as_reader(cx).ok());
        let span = read_lease_duration(readers.max()?, cx.options.lending.margin, cx.heartbeat_interval());
        wrong!(ReadLeaseOutlasts if span > longest => return Some(span));
        Some(span.min(longest))
    }
}

impl LeaderContext<'_> {
    /// D10: grants new read leases to the members with each heartbeat round.
    pub(crate) fn renew_read_leases(&mut self) {
        let Some(write_within) = self.cx.write_within else {
            return;
        };
        let Some(lease) = self.cx.lease() else { return };
        let Some(span) = self.leading.read_lease_duration(self.cx, self.proposals) else {
            return;
        };

        // D12: this node's own acceptor grants the leader lease too, because another candidate could otherwise win with
        // its promise.
        let ballot = self.leading.ballot();
        let round = self.leading.heartbeat.round();
        if !mutated(Mutant::LenderUnbound) && !self.leases.grant(self.cx, ballot, round, span.min(lease.duration)) {
            return;
        }

        let now = self.cx.now;
        let visible = self.cx.log.chosen().max(self.leading.max_visible());
        let mut proposed = visible.max(Slot(self.leading.next().0 - 1));
        wrong!(ReadLeaseOfChosen => proposed = visible);

        let rest = write_within.saturating_sub(span);
        let interval = self.cx.heartbeat_interval();
        let coalesce = if rest > interval * COALESCE_HEARTBEATS {
            CoalesceMode::Hold(rest)
        } else {
            // Add half an interval, because heartbeats can be slightly late.
            CoalesceMode::Join(interval * COALESCE_HEARTBEATS + interval / 2)
        };

        let (prefix, below) = self.read_leases.lease_prefix.next(visible, proposed, coalesce, now);
        if let Some(prefix) = below
            && let Some(left) = self.read_leases.granted_for(self.cx)
        {
            self.grant_read_lease(lease, prefix, now + left.min(span));
        }
        self.grant_read_lease(lease, prefix, now + span);
    }

    fn grant_read_lease(&mut self, lease: LeaseOptions, prefix: Slot, until: Time) {
        self.read_leases.granted.add(ReadLease { until, prefix }, self.cx.now);

        for (member, follower) in self.leading.followers.iter() {
            if let Some(since) = follower.contact.heard()
                && let Some(distance) = follower.contact.round_trip_estimate()
                && follower.as_reader(self.cx).is_ok()
            {
                // The member took its timestamp before its response arrived here, so this duration is conservative.
                let whole = until.since(distance.arrived);
                let mut span = lease.discount_drift(whole);
                wrong!(ReadDriftIgnored => span = whole);
                let lease = message::ReadLease { since, span, prefix };
                self.cx.send(member, Message::ReadLease(lease));
            }
        }
    }
}

impl Replica {
    pub(crate) fn set_local_reads(&mut self, write_within: Option<Duration>) {
        self.cx.write_within = write_within;
        self.cx.options.lending.has_lent |= write_within.is_some();
    }

    /// D14: stores a read lease. If waiting reads need a higher slot than the new lease requires, their requirement is
    /// lowered.
    pub(crate) fn on_read_lease(&mut self, lease: message::ReadLease) {
        if !self.leader_clock.allows_read_leases(&self.cx) {
            // D8: this node's clock drifts too much, which a new or restarted leader does not know yet.
            return;
        }

        wrong!(LateLeaseServes => self.reads.lower_leased_prefix(&mut self.cx, lease.prefix));
        self.read_leases.receive(&self.cx, lease);
        if let Some(prefix) = self.read_leases.held(self.cx.now) {
            self.reads.lower_leased_prefix(&mut self.cx, prefix);
        }
    }

    /// Returns when the next read lease expires, if a chosen slot, a leadership transfer or a change may be waiting for
    /// that.
    pub(crate) fn read_lease_deadline(&self) -> Time {
        let Some(leading) = self.role.leading() else {
            return Time::NEVER;
        };
        let Some(first) = self.read_leases.granted.first(self.cx.now) else {
            return Time::NEVER;
        };

        let waits =
            leading.chosen_run().is_some() || leading.transfer.is_in_progress() || !self.proposals.changes.is_empty();
        if waits { first.until } else { Time::NEVER }
    }

    /// D14: returns the prefix that this node must have applied to serve a read locally at local time `at`, or `None`
    /// without a valid read lease.
    #[must_use]
    pub fn read_lease(&self, at: Time) -> Option<Slot> {
        self.read_leases.held(at)
    }

    pub(crate) fn read_lease_status(&self) -> Option<ReadLeaseStatus> {
        let leading = self.role.leading();
        Some(ReadLeaseStatus {
            write_within: self.cx.write_within?,
            lent: leading.and_then(|leading| leading.read_lease_duration(&self.cx, &self.proposals)),
            borrowed: self.read_leases.held.remaining(self.cx.now),
        })
    }

    /// At the leader, while local reads are enabled: returns why `member` cannot serve reads locally.
    pub(crate) fn read_lease_denial(&self, member: MemberId) -> Option<ReadLeaseDenial> {
        self.cx.write_within?;
        let leading = self.role.leading()?;
        let follower = leading.followers.get(member)?;

        let eligible = follower.as_reader(&self.cx);
        match eligible.and(leading.max_read_lease(&self.cx, &self.proposals)) {
            Err(denial) => Some(denial),
            Ok(_) if !follower.is_caught_up(&self.cx) => Some(ReadLeaseDenial::Behind),
            Ok(_) => None,
        }
    }
}
