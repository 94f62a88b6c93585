//! Leader leases: linearizable reads at the leader without a confirmation round (rules D3, D4, D5, D7).
//!
//! A leader's heartbeat may request a lease. An acceptor that grants it neither promises nor votes in a higher ballot
//! for the lease's duration, measured on its own clock. While the grantors form a phase-2 quorum of every configuration
//! that governs an open slot, they intersect every phase-1 quorum. So no other node can become leader or choose a
//! value, and the leader's chosen prefix is the newest.
//!
//! The leader measures the lease on its own clock from when it sent the request, and subtracts the maximum drift
//! between two clocks. The acceptor's response echoes the send time, so no node keeps a list of requests. A read is
//! linearized when the lease is checked, using a time that was read after the read arrived. A state that is read later
//! can only be newer (D5).
//!
//! A grant does not count if the member's clock is known to drift by more than that maximum (D8, `clock_rate`).
//!
//! Nothing else depends on leases or on clocks: no clock error can cause two values to be chosen (D7).

use core::time::Duration;

use quorum::{Configuration, NodeSet, Phase, QuorumSystem};

use crate::ballot::Ballot;
use crate::context::Context;
use crate::event::Event;
use crate::follower::FollowerProgress;
use crate::leader::LeaderState;
use crate::mutant::{Mutant, mutated, wrong};
use crate::options::Options;
use crate::read_lease::RoundTripEstimate;
use crate::replica::{Replica, members};
use crate::time::Time;

/// The options of the leader leases that a node requests and grants.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct LeaseOptions {
    /// The duration of a granted lease. A node grants no lease longer than its own setting, and makes no Paxos promise
    /// for this long after its process starts (D4). So a duration above the election timeout delays elections.
    pub duration: Duration,
    /// ρ: by how many parts in a million a clock may run faster or slower than true time.
    pub drift_ppm: u32,
}

impl LeaseOptions {
    /// D3: returns how long the leader may rely on a lease after requesting it: `duration · (1 − 2ρ)`, and at least 0.
    #[must_use]
    pub fn holder_duration(&self) -> Duration {
        wrong!(DriftIgnored => return self.duration);
        self.discount_drift(self.duration)
    }

    /// Shortens `span` to `span · (1 − 2ρ)`. The shortened time elapses on the slowest tolerated clock before the full
    /// `span` elapses on the fastest.
    pub(crate) fn discount_drift(&self, span: Duration) -> Duration {
        let kept = 1_000_000_u64.saturating_sub(2 * u64::from(self.drift_ppm));
        let nanos = span.as_nanos() * u128::from(kept) / 1_000_000;
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}

/// A timestamp from the clock of one process.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct ProcessTime {
    /// The boot ID of the process. The timestamp is meaningless to any other process.
    pub boot: u64,
    /// The timestamp.
    pub at: Time,
}

/// The timing fields of a heartbeat. Timestamps of different nodes are never compared, only echoed back.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct HeartbeatTiming {
    /// The leader's time when it sent the heartbeat. The response echoes it.
    pub sent: Time,
    /// D3: the requested lease, during which the receiver must not promise a higher ballot. It starts on arrival. Zero
    /// requests no lease.
    pub lease: Duration,
    /// How long before `sent` a phase-2 quorum last confirmed this ballot, if ever. Every slot chosen by then is at or
    /// below the chosen prefix or the horizon.
    pub confirmed: Option<Duration>,
    /// Echoes the timestamp in the latest heartbeat response that the leader has received from this heartbeat's
    /// receiver.
    pub heard: Option<ProcessTime>,
}

/// The timing fields of a heartbeat response, and whether its sender could lead.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct AckTiming {
    /// [`HeartbeatTiming::sent`] of the heartbeat that is answered.
    pub sent: Time,
    /// D3: whether the lease is granted.
    pub granted: bool,
    /// The sender's time when it received the heartbeat.
    pub heard: ProcessTime,
    /// The sender's reluctance, or `None` if it cannot lead now.
    pub fit: Option<u32>,
}

/// E4: a leader's statement that it gives up the leases obtained by its heartbeats up to `round`. A candidate presents
/// it to prove that the leader has picked it as successor.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct LeaseRelease {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// The last heartbeat round whose lease the leader will not use again.
    pub round: u64,
}

/// D3: a lease that this acceptor has granted.
#[derive(Copy, Clone, Hash, Debug)]
struct LeaseGrant {
    ballot: Ballot,
    /// The newest heartbeat for which it was granted.
    round: u64,
    until: Time,
}

/// The lease that this node has granted.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct LeaseState {
    grant: Option<LeaseGrant>,
    /// D4: the time by which all leases granted by earlier processes have expired.
    free_at: Time,
}

impl LeaseState {
    /// D4: creates the state at process start. Earlier grants are not persisted, so the node waits for the longest
    /// lease that it may have granted.
    pub(crate) fn new(options: &Options, now: Time) -> LeaseState {
        let configured = options.lease.map(|lease| lease.duration);
        let implicit = options.lending.earlier_lease().map(|lease| lease.duration);
        let mut longest = configured.max(implicit);
        wrong!(ImplicitLeaseForgotten => longest = configured.or(implicit));
        let wait = longest.unwrap_or_default();

        let forgets = mutated(Mutant::GrantForgotten);
        LeaseState {
            free_at: if forgets { now } else { now + wait },
            ..LeaseState::default()
        }
    }

    /// D3: grants the lease that a heartbeat requests, and returns whether it was granted. A lease longer than this
    /// node's waiting period after a restart is refused (D4).
    pub(crate) fn grant(&mut self, cx: &Context, ballot: Ballot, round: u64, span: Duration) -> bool {
        let Some(own) = cx.lease() else { return false };
        // An unexpired grant to another leader is not replaced, because that leader may still serve reads under it.
        let is_superseded = self.grant.is_some_and(|grant| {
            let is_held_by_other = grant.ballot != ballot && grant.until > cx.now;
            grant.ballot > ballot || (is_held_by_other && !mutated(Mutant::GrantReplaced))
        });
        if span.is_zero() || span > own.duration || is_superseded {
            return false;
        }

        let until = cx.now + span;
        let grant = match self.grant {
            Some(grant) if grant.ballot == ballot => LeaseGrant {
                ballot,
                round: grant.round.max(round),
                until: grant.until.max(until),
            },
            _ => LeaseGrant { ballot, round, until },
        };
        self.grant = Some(grant);
        true
    }

    /// D3, D4: returns how long this acceptor must wait before it promises `ballot`, taking the candidate's `release`
    /// into account.
    pub(crate) fn promise_delay(&self, cx: &Context, ballot: Ballot, release: Option<LeaseRelease>) -> Duration {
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

    /// Drops the grant to a lower ballot when `ballot` is promised. That lease has expired or was released.
    pub(crate) fn forget_grant(&mut self, ballot: Ballot) {
        self.grant.take_if(|grant| grant.ballot < ballot);
    }
}

impl LeaderState {
    /// D3, D5: returns whether a quorum's grants are valid at local time `at`.
    pub(crate) fn holds_lease(&self, cx: &Context, at: Time) -> bool {
        let Some(lease) = cx.lease() else {
            return false;
        };

        let span = lease.holder_duration();
        let me = cx.me();
        let released_round = self.transfer.released_round();
        let counts = |follower: &FollowerProgress| {
            let since = follower.contact.granted_after(released_round);
            since.is_some_and(|since| since + span > at) && follower.clock_rate.is_within_tolerance(cx)
        };
        let grantors = |configuration: &Configuration| {
            let members = members(configuration, self.followers.matching(counts).chain([me]));
            let voters = configuration.members().len();
            wrong!(LeaseByHeads if members.len() > voters / 2 => return NodeSet::first(voters as u8));
            members
        };

        let old = cx.configurations.of(cx.log.chosen().next());
        wrong!(LeaseOfOldConfiguration => return old.is_quorum(Phase::Two, grantors(old)));
        // D3: a phase-2 quorum of each configuration, including a pending one, intersects all its phase-1 quorums.
        cx.configurations.all_have_quorum(cx.log.chosen(), Phase::Two, grantors)
    }

    /// Returns the lease duration to request in heartbeats. It is zero without leases, and after their release for a
    /// transfer (E4).
    pub(crate) fn wanted_lease(&self, cx: &Context) -> Duration {
        match cx.lease() {
            Some(lease) if !self.has_released() => lease.duration,
            _ => Duration::ZERO,
        }
    }

    /// Returns how long the lease still lasts without a renewal; `None` without one.
    pub(crate) fn lease_left(&self, cx: &Context) -> Option<Duration> {
        let lease = cx.lease()?;

        let released_round = self.transfer.released_round();
        let since = self.quorum_since(cx, |follower: &FollowerProgress| {
            if !follower.clock_rate.is_within_tolerance(cx) {
                return None;
            }
            follower.contact.granted_after(released_round)
        })?;

        let left = (since + lease.holder_duration()).since(cx.now);
        if left.is_zero() {
            return None;
        }
        Some(left.min(lease.holder_duration()))
    }

    /// Returns the latest time `t` such that the followers with `moment(follower) >= t`, together with this leader,
    /// form a phase-2 quorum of every governing configuration. Returns [`Time::NEVER`] if the leader is a quorum by
    /// itself.
    fn quorum_since(&self, cx: &Context, moment: impl Fn(&FollowerProgress) -> Option<Time>) -> Option<Time> {
        let me = cx.me();
        let has_quorum = |since: Time| {
            cx.configurations
                .all_have_quorum(cx.log.chosen(), Phase::Two, |configuration| {
                    let recent = self
                        .followers
                        .matching(|follower| moment(follower).is_some_and(|at| at >= since));
                    members(configuration, recent.chain([me]))
                })
        };

        let moments = self.followers.iter().filter_map(|(_, follower)| moment(follower));
        let mut latest = None;
        for at in moments.chain([Time::NEVER]) {
            if Some(at) > latest && has_quorum(at) {
                latest = Some(at);
            }
        }
        latest
    }

    /// D1: returns how long ago a phase-2 quorum last confirmed this leader, or `None` if none has yet.
    pub(crate) fn confirmed(&self, cx: &Context) -> Option<Duration> {
        let since = self.quorum_since(cx, |follower| follower.contact.answered)?;
        Some(cx.now.since(since))
    }
}

impl Replica {
    /// D4: extends the wait after a restart, because an earlier process may have granted leases of this `duration`.
    pub(crate) fn on_earlier_lease(&mut self, duration: Duration) {
        self.leases.free_at = self.leases.free_at.max(self.cx.now + duration);
    }

    /// D3: returns whether a granted lease forbids this acceptor to vote in `ballot`, since a vote implies a promise.
    /// The check is needed because the leader of `ballot` may have been elected without this node's promise, by another
    /// quorum or under R3.
    pub(crate) fn withholds_vote(&self, ballot: Ballot) -> bool {
        ballot > self.acceptor.promised()
            && !self.leases.promise_delay(&self.cx, ballot, None).is_zero()
            && !mutated(Mutant::GrantOutvoted)
    }

    /// Returns how long this acceptor must wait before it promises any new ballot, including its own.
    pub(crate) fn promise_delay(&self) -> Duration {
        self.leases.promise_delay(
            &self.cx,
            self.election.next_ballot(&self.cx, self.acceptor.promised()),
            None,
        )
    }

    /// D3, D4: reports that a `Prepare` is ignored for now. The candidate will retransmit it.
    pub(crate) fn report_withheld(&mut self, ballot: Ballot, wait: Duration) {
        self.cx.event(Event::PrepareWithheld { ballot, wait });
    }

    /// D3, D5: returns whether this node is the leader and holds a lease at local time `at`. If so, no value can have
    /// been chosen by then without its knowledge. Grants do not ensure that while a recovered change may have let other
    /// members continue (D2).
    #[must_use]
    pub fn holds_lease(&self, at: Time) -> bool {
        self.role
            .leading()
            .is_some_and(|leading| leading.knows_horizon() && leading.holds_lease(&self.cx, at))
    }

    /// Builds the timing fields of a heartbeat response.
    pub(crate) fn ack_timing(&self, sent: Time, granted: bool) -> AckTiming {
        let heard = ProcessTime {
            boot: self.cx.options.boot,
            at: self.cx.now,
        };
        let fit = self.can_take_over().then_some(self.cx.options.reluctance);
        AckTiming {
            sent,
            granted,
            heard,
            fit,
        }
    }

    /// Returns whether this node could lead if it were asked to.
    fn can_take_over(&self) -> bool {
        self.is_possible_successor() && self.can_promise_at_once()
    }

    /// Returns whether neither a stalled disk nor a lease from before the restart (D4) would delay a promise.
    pub(crate) fn can_promise_at_once(&self) -> bool {
        !self.cx.is_stalled() && self.leases.free_at <= self.cx.now
    }
}

/// What the leader has learned about a member from the timing fields of its responses.
#[derive(Copy, Clone, Hash, Debug, Default)]
pub(crate) struct HeartbeatAckState {
    /// D3: the newest heartbeat whose lease was granted, and when it was sent.
    granted: Option<(u64, Time)>,
    /// When the newest acknowledged heartbeat was sent (D1).
    answered: Option<Time>,
    /// The member's timestamp in its latest response.
    heard: Option<ProcessTime>,
    /// D10: the arrival time of that response, and the estimated round trip.
    round_trip_estimate: Option<RoundTripEstimate>,
    /// The member's reluctance, or `None` if it cannot lead now.
    reluctance: Option<u32>,
}

impl HeartbeatAckState {
    /// Records the response to heartbeat `round`, which has just arrived.
    pub(crate) fn record(&mut self, cx: &Context, round: u64, echo: &AckTiming) {
        let now = cx.now;
        if self.answered <= Some(echo.sent) {
            // Responses can be reordered, so keep only the one to the newest heartbeat.
            self.answered = Some(echo.sent);
            self.heard = Some(echo.heard);
            self.round_trip_estimate = Some(RoundTripEstimate::after(
                self.round_trip_estimate,
                echo.sent,
                now,
                cx.heartbeat_interval(),
            ));
            self.reluctance = echo.fit;
        }

        if echo.granted {
            // D3: the lease starts when it was requested, because the response may have been delayed.
            let from_receipt = mutated(Mutant::LeaseFromReceipt);
            let since = if from_receipt { now } else { echo.sent };
            self.granted = self.granted.max(Some((round, since)));
        }
    }

    /// E4: returns the start time of the lease that the member granted, or `None` if the leader has released that lease
    /// for a transfer.
    fn granted_after(&self, released_round: u64) -> Option<Time> {
        let (round, since) = self.granted?;
        (round > released_round || mutated(Mutant::LeaseKept)).then_some(since)
    }

    /// Returns the member's timestamp in its latest response.
    pub(crate) fn heard(&self) -> Option<ProcessTime> {
        self.heard
    }

    /// Returns the arrival time of the latest response, and the estimated round trip.
    pub(crate) fn round_trip_estimate(&self) -> Option<RoundTripEstimate> {
        self.round_trip_estimate
    }

    /// Returns the member's reluctance, or `None` if it cannot lead now.
    pub(crate) fn reluctance(&self) -> Option<u32> {
        self.reluctance
    }
}

impl LeaseGrant {
    /// E4: returns whether `release` covers this grant. A lease granted in a later round remains valid.
    fn is_released(&self, release: Option<LeaseRelease>) -> bool {
        release.is_some_and(|release| {
            release.ballot == self.ballot && (release.round >= self.round || mutated(Mutant::ReleaseForEver))
        })
    }
}
