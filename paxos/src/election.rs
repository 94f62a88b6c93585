//! Elections: failure detection, following a leader and stepping down (rules E1, E2, L6). The pre-vote is in
//! `pre_vote`, the timing of the first attempt in `failover`, and phase 1 in `candidacy`.
//!
//! Safety depends only on the L rules. The timing of a campaign affects only speed and stability.
//!
//! E1: a node considers its leader lost after an election timeout, and no sooner than four times the longest round
//! trip. A node that cannot campaign reports after the same timeout that there is no leader.
//!
//! E2: a random wait with exponential backoff resolves duelling candidates, and does not interrupt a slow phase 1 that
//! is making progress.

mod failover;
mod false_report;
mod pre_vote;

use alloc::boxed::Box;
use core::time::Duration;

use quorum::{NodeId, Phase};

use self::failover::{Failover, FailureHint};
use self::false_report::FalseReports;
use self::pre_vote::PreVote;
use crate::ballot::{Ballot, Slot};
use crate::candidacy::Candidacy;
use crate::context::Context;
use crate::event::Event;
use crate::leader::LeaderState;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated, wrong};
use crate::numbering;
use crate::replica::{Replica, members};
use crate::time::Time;

/// The number of heartbeat intervals after which all members are expected to have opened a new log.
const BOOTSTRAP_HEARTBEATS: u32 = 4;

/// E2: after this many failed attempts, the timeout of a campaign stops doubling.
const MAX_TIMEOUT_DOUBLINGS: u32 = 2;

/// A node's role in leadership.
#[derive(Clone, Hash, Debug)]
pub(crate) enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Runs a pre-vote, to check whether other nodes have lost the leader too (E1).
    PreCandidate(PreVote),
    /// Is in phase 1.
    Candidate(Candidacy),
    /// Leads.
    Leader(Box<LeaderState>),
}

impl Role {
    pub(crate) fn leading(&self) -> Option<&LeaderState> {
        match self {
            Role::Leader(leading) => Some(leading),
            _ => None,
        }
    }

    pub(crate) fn leading_mut(&mut self) -> Option<&mut LeaderState> {
        match self {
            Role::Leader(leading) => Some(leading),
            _ => None,
        }
    }

    /// E3: returns whether this node is the leader but cannot reach a phase-2 quorum.
    pub(crate) fn is_leader_without_quorum(&self) -> bool {
        self.leading().is_some_and(|leading| !leading.is_healthy())
    }
}

/// What a node knows about leadership, whatever its role.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Election {
    /// The ballot that is followed.
    leader: Option<Ballot>,
    /// The last known leader. It may belong only to a configuration that this node has not learned yet.
    last_leader: Option<MemberId>,
    /// D2: a ballot and its horizon, above which no earlier leader has proposed a command.
    horizon: Option<(Ballot, Slot)>,
    /// The latest ballot whose leader has responded that it no longer leads. That says nothing about lower ballots: after
    /// a change, the new voters may elect a leader below a ballot that they never promised (K6).
    deposed: Ballot,
    /// The first ballot under which this process campaigned. Any lower ballot of this node was used before a restart.
    /// The promise on disk cannot be used to tell the two apart, because the disk is not trusted until a peer has
    /// confirmed it (A10).
    first_own_ballot: Option<Ballot>,
    /// E3: the ballot whose leader reports that it cannot reach a phase-2 quorum.
    unhealthy: Option<Ballot>,
    /// When a healthy leader was last heard from.
    leader_heard_at: Option<Time>,
    /// When the candidate of the promised ballot was last heard from.
    candidate_heard_at: Option<Time>,
    /// When the current wait times out: for a leader, for a pre-vote or for a campaign.
    timeout_at: Time,
    /// The number of failed attempts since a leader was last followed. It lengthens the backoff and the next campaign's
    /// timeout (E2).
    failures: u32,
    /// The number of the latest pre-vote.
    attempt: u64,
    /// The highest ballot seen from any node. The next campaign uses a higher one.
    highest: Ballot,
    /// E8, E9, E17: the timing of the first attempt after the leader has fallen silent.
    failover: Failover,
    false_reports: FalseReports,
}

impl Election {
    /// Creates the state for a process with the promise recovered from disk.
    pub(crate) fn new(promised: Ballot) -> Election {
        Election {
            highest: promised,
            ..Election::default()
        }
    }

    /// Returns the ballot that this node follows, or leads under.
    pub(crate) fn followed(&self) -> Option<Ballot> {
        self.leader
    }

    /// Records that this process campaigns under `ballot`.
    pub(crate) fn record_campaign(&mut self, cx: &Context, ballot: Ballot) {
        self.first_own_ballot.get_or_insert(ballot);
        self.failover.on_leader_replaced(cx, ballot.leader);
        self.false_reports.on_new_leader(cx, ballot.leader);
        self.highest = ballot;
    }

    /// Records that this node has become leader under `ballot`, with the horizon that its phase 1 found.
    pub(crate) fn record_win(&mut self, ballot: Ballot, horizon: Slot) {
        self.leader = Some(ballot);
        self.failures = 0;
        self.set_own_horizon(ballot, horizon);
    }

    /// D2, R3: updates the horizon of this leader's own phase 1.
    pub(crate) fn set_own_horizon(&mut self, ballot: Ballot, horizon: Slot) {
        self.horizon = Some((ballot, horizon));
    }

    /// D2: records the horizon in a heartbeat. Later heartbeats may carry a higher one (C5), but the lowest is kept,
    /// because it bounds the slots that phase 1 recovered.
    pub(crate) fn record_horizon(&mut self, ballot: Ballot, horizon: Slot) {
        let lowest = match self.horizon {
            Some((of, known)) if of == ballot => known.min(horizon),
            _ => horizon,
        };
        self.horizon = Some((ballot, lowest));
    }

    /// Returns whether a ballot of this node belongs to the current process. By L1, later ballots are higher.
    pub(crate) fn is_from_this_process(&self, ballot: Ballot) -> bool {
        self.first_own_ballot
            .is_some_and(|first_own_ballot| ballot >= first_own_ballot)
    }

    /// Returns whether `node` was a leader that has recently been replaced after falling silent.
    pub(crate) fn is_lost_leader(&self, cx: &Context, node: NodeId) -> bool {
        self.failover.is_lost_leader(cx, node)
    }

    /// E2: restarts the election timer with a random wait, which is longer after failed attempts and with higher
    /// reluctance.
    pub(crate) fn reset_timeout(&mut self, cx: &mut Context) {
        self.failover.end_first_attempt();

        // Without the random part, two candidates could keep preempting each other's phase 1.
        let effective_timeout = cx.effective_timeout();
        let mut jitter = cx.rng.up_to(effective_timeout * (1 << self.failures.min(4)));
        wrong!(NoBackOff => jitter = Duration::ZERO);
        let reluctance = effective_timeout * cx.wait_steps() / 2;
        self.timeout_at = cx.now + effective_timeout + reluctance + jitter;
    }

    /// E3: records the health that the leader of `ballot` reports.
    pub(crate) fn record_health(&mut self, ballot: Ballot, healthy: bool) {
        if !healthy {
            self.unhealthy = Some(ballot);
        } else if self.unhealthy == Some(ballot) {
            self.unhealthy = None;
        }
    }

    /// E3: returns whether there is a leader that, as far as this node knows, can reach a phase-2 quorum.
    pub(crate) fn leader_is_healthy(&self) -> bool {
        self.leader.is_some() && self.leader != self.unhealthy
    }

    /// Forgets the leader of `ballot`, which has rejected a request because it no longer leads.
    pub(crate) fn forget_leader(&mut self, ballot: Ballot) {
        // Nothing is forwarded under that ballot again, even if this node follows its late heartbeats for a while.
        self.deposed = self.deposed.max(ballot);
        if self.leader == Some(ballot) {
            self.leader = None;
            self.deposed = ballot;
        }
    }

    /// Returns the leader that this node follows, and its ballot.
    pub(crate) fn leader(&self) -> Option<(Ballot, MemberId)> {
        let ballot = self.leader.filter(|ballot| *ballot != self.deposed)?;
        wrong!(LowerBallotDeposed if ballot < self.deposed => return None);
        let last_leader = self.last_leader.filter(|member| member.node == ballot.leader)?;
        Some((ballot, last_leader))
    }

    /// E2: restarts the timer for the next promise page. It is longer after failed campaigns, because disks may be
    /// slow.
    pub(crate) fn reset_campaign_timeout(&mut self, cx: &Context) {
        self.timeout_at = cx.now + cx.effective_timeout() * (2 << self.failures.min(MAX_TIMEOUT_DOUBLINGS));
    }

    /// Schedules the first campaign of a new log for when the other members should have opened it.
    pub(crate) fn schedule_bootstrap(&mut self, cx: &Context) {
        self.timeout_at = cx.now + cx.options.heartbeat_interval * BOOTSTRAP_HEARTBEATS;
    }

    /// L1: returns the ballot for this node's next campaign, which is above its promise and every ballot it has seen.
    pub(crate) fn next_ballot(&self, cx: &Context, promised: Ballot) -> Ballot {
        numbering::next_ballot(cx.me(), self.highest.max(promised))
    }

    /// L6: returns the leader's ballot, once all slots that its phase 1 recovered have been passed to the applier.
    pub(crate) fn recovered(&self, cx: &Context) -> Option<Ballot> {
        let (of, horizon) = self.horizon?;
        self.leader
            .filter(|ballot| *ballot == of && cx.log.dispatched() >= horizon)
    }
}

impl Context {
    /// E1: returns the effective election timeout: the configured one, but at least four times the longest round trip.
    pub(crate) fn effective_timeout(&self) -> Duration {
        self.options.election_timeout.max(self.longest_round_trip() * 4)
    }

    /// Returns whether `acks` are a quorum of every configuration that governs an open slot.
    pub(crate) fn have_quorum(&self, phase: Phase, acks: &[MemberId]) -> bool {
        self.configurations
            .all_have_quorum(self.log.chosen(), phase, |configuration| {
                members(configuration, acks.iter().copied())
            })
    }
}

impl Replica {
    /// E2: restarts the election timer when a candidate requests a promise or its next page, so that the candidate has
    /// time to finish phase 1.
    pub(crate) fn yield_to_candidate(&mut self) {
        self.election.candidate_heard_at = Some(self.cx.now);
        if matches!(self.role, Role::Follower | Role::PreCandidate(_)) {
            self.role = Role::Follower;
            self.election.reset_timeout(&mut self.cx);
        }
    }

    /// Returns whether this node could campaign now: it may lead, has its state (C3), and has space for records (E5).
    pub(crate) fn can_campaign(&self) -> bool {
        self.reconfiguration.may_campaign(&self.cx) && !self.cx.lacks_state() && self.may_vote()
    }

    /// Returns whether this node neither campaigns nor probes its peers. Without its state it could not lead (C3), and
    /// without disk space it could not promise (E5).
    fn is_passive(&self) -> bool {
        self.cx.lacks_state()
            || !(self.only_probes() || self.reconfiguration.may_campaign(&self.cx) && self.cx.has_space())
    }

    /// E10: ends the pre-vote or the campaign of a node that has learned that it may not lead. As a candidate it would
    /// deny the pre-votes of all others.
    pub(crate) fn withdraw_if_ineligible(&mut self) {
        if matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_))
            && !self.reconfiguration.may_campaign(&self.cx)
            && !mutated(Mutant::DemotedCandidateStays)
        {
            self.become_follower();
        }
    }

    pub(crate) fn election_deadline(&self) -> Time {
        match &self.role {
            Role::Leader(_) => Time::NEVER,
            _ if self.is_passive() && self.election.leader.is_none() => Time::NEVER,
            _ if self.is_passive() || self.only_probes() => self.election.timeout_at,
            Role::Candidate(candidacy) => self.election.timeout_at.min(candidacy.deadline()),
            Role::PreCandidate(pre_vote) => self.election.timeout_at.min(pre_vote.deadline()),
            _ => self.election.timeout_at,
        }
    }

    pub(crate) fn tick_election(&mut self) {
        if self.cx.now < self.election_deadline() {
            return;
        }

        match &self.role {
            Role::Leader(_) => {}
            // E17: a node that would skip its first attempt (E5, E15) drops the hint, and keeps its leader.
            Role::Follower
                if self.election.failover.has_hint(FailureHint::HostSilent)
                    && !self.is_fit_to_lead()
                    && !mutated(Mutant::UnfitNodeTakesHint) =>
            {
                self.election.timeout_at = self.election.failover.abandon_hint(&self.cx);
            }
            _ if self.is_passive() => {
                self.on_leader_timeout();
                self.election.reset_timeout(&mut self.cx);
            }
            _ if self.only_probes() => self.probe_peers(),
            // E5: a node whose disk has stalled lets others campaign. E15: any other node that is not fit skips only its
            // first attempt, because no node may be fit.
            Role::Follower
                if self.cx.is_stalled()
                    || (self.election.leader.is_some() && self.can_campaign() && !self.is_fit_to_lead()) =>
            {
                self.on_leader_timeout();
                self.election.reset_timeout(&mut self.cx);
            }
            // D3, D4: a granted lease also forbids this node to promise its own ballot.
            Role::Follower if !self.promise_delay().is_zero() => {
                let rank = self.election.failover.rank_delay(&self.cx);
                let wait = rank.unwrap_or_else(|| self.cx.rng.up_to(self.cx.response_timeout()));
                self.election.timeout_at = self.cx.now + self.promise_delay() + wait;
            }
            Role::Follower => self.start_pre_vote(),
            Role::Candidate(_) if self.cx.now < self.election.timeout_at => self.resend_prepares(),
            Role::PreCandidate(_) if self.cx.now < self.election.timeout_at => self.continue_pre_vote(),
            Role::PreCandidate(_) | Role::Candidate(_) => {
                self.role = Role::Follower;
                if self.election.failover.is_hinted() {
                    self.election.timeout_at = self.election.failover.abandon_hint(&self.cx);
                } else {
                    self.election.failures += 1;
                    self.election.reset_timeout(&mut self.cx);
                }
            }
        }
    }

    /// Returns whether this node only probes its peers when it loses the leader, because as far as it knows it may not
    /// campaign.
    fn only_probes(&self) -> bool {
        let is_removed = self.reconfiguration.is_removed();
        self.reconfiguration.is_leaving(&self.cx)
            || !self.reconfiguration.may_campaign(&self.cx)
                && !is_removed
                && self.cx.configurations.knows_newest(self.cx.me())
    }

    /// E1: forgets a leader that has timed out. Every node does so, whether or not it may campaign.
    fn on_leader_timeout(&mut self) {
        self.succession.finish_transfer(&mut self.cx, None);
        self.election.leader = None;
    }

    /// E9, N7: shortens the wait for a leader whose port is closed, or bypasses such a relay.
    pub(crate) fn on_closed_port(&mut self, node: NodeId, min_reluctance: u32) {
        if let Some(leading) = self.role.leading_mut() {
            leading.avoid_relay(&mut self.cx, node);
        } else {
            self.on_failure_hint(node, FailureHint::PortClosed, min_reluctance);
        }
    }

    /// E17: shortens the wait for a leader whose host is silent.
    pub(crate) fn on_silent_host(&mut self, node: NodeId, min_reluctance: u32) {
        self.on_failure_hint(node, FailureHint::HostSilent, min_reluctance);
    }

    fn on_failure_hint(&mut self, node: NodeId, hint: FailureHint, min_reluctance: u32) {
        if matches!(self.role, Role::Follower)
            && self.can_campaign()
            && let Some(deadline) = self.election.failover.on_hint(&self.cx, node, hint, min_reluctance)
        {
            self.election.timeout_at = self.election.timeout_at.min(deadline);
        }
    }

    /// E14: shortens the election timeout if the round trip to `node` has lengthened it.
    pub(crate) fn on_unresponsive_peer(&mut self, now: Time, node: NodeId) {
        let timeout = self.cx.effective_timeout();
        if !self.cx.paths.mark_down(node) || self.cx.effective_timeout() >= timeout {
            return;
        }

        self.cx.begin_step(now);
        if matches!(self.role, Role::Follower)
            && let Some(deadline) = self.election.failover.current_deadline(&self.cx)
        {
            self.election.timeout_at = self.election.timeout_at.min(deadline);
        }
    }

    /// K6: steps down if the ballot of this node is below the lease term in the applied log. Its lease expiries would
    /// have no effect (K4).
    pub(crate) fn on_lease_term(&mut self, now: Time, term: Ballot) {
        wrong!(LoggedTermIgnored => return);
        self.election.highest = self.election.highest.max(term);
        if self.own_ballot().is_some_and(|own| own < term) {
            self.cx.begin_step(now);
            self.step_down(term);
        }
    }

    /// Records a ballot seen in any message, and steps down if it is above this node's own (L6). Acceptors that have
    /// promised the higher ballot reject this node's proposals, so continuing would only delay its clients.
    pub(crate) fn observe(&mut self, ballot: Ballot) {
        self.election.highest = self.election.highest.max(ballot);
        if self.own_ballot().is_some_and(|own| own < ballot) && !mutated(Mutant::HigherBallotIgnored) {
            self.on_higher_ballot();
            self.step_down(ballot);
        } else if self.election.leader.is_some_and(|leader| leader < ballot) {
            self.election.leader = None;
        }
    }

    /// Returns the ballot under which this node leads or campaigns.
    pub(crate) fn own_ballot(&self) -> Option<Ballot> {
        match &self.role {
            Role::Candidate(candidacy) => Some(candidacy.ballot()),
            Role::Leader(leading) => Some(leading.ballot()),
            Role::Follower | Role::PreCandidate(_) => None,
        }
    }

    /// L6: steps down immediately because of the higher ballot `to`.
    fn step_down(&mut self, to: Ballot) {
        if let Some(from) = self.own_ballot() {
            self.cx.event(Event::SteppedDown { from, to });
            self.become_follower();
        }
    }

    /// L6: steps down because a value other than this leader's was chosen in `slot`, which implies an unseen higher
    /// ballot.
    pub(crate) fn step_down_overtaken(&mut self, slot: Slot) {
        if let Some(from) = self.own_ballot()
            && !mutated(Mutant::OvertakenUnnoticed)
        {
            self.cx.event(Event::Overtaken { from, slot });
            self.become_follower();
        }
    }

    pub(crate) fn become_follower(&mut self) {
        self.remember_followers();
        if let Role::Leader(leading) = core::mem::replace(&mut self.role, Role::Follower) {
            self.end_term(*leading);
        } else {
            self.election.failures += 1;
        }

        self.election.leader = None;
        self.election.reset_timeout(&mut self.cx);
    }

    /// Follows the leader of `ballot`, which is at least what this node has promised.
    pub(crate) fn follow(&mut self, from: MemberId, ballot: Ballot) {
        if from == self.cx.me() {
            return;
        }

        self.observe(ballot);
        self.succession.finish_transfer(&mut self.cx, Some(ballot));
        self.election.last_leader = Some(from);

        if self.election.leader != Some(ballot) {
            self.election.leader = Some(ballot);
            self.election.false_reports.on_new_leader(&self.cx, ballot.leader);
            self.cx.event(Event::Following(ballot));
            if let Some(heard) = self.election.leader_heard_at
                && self.cx.paths.has_loss_after(heard)
            {
                // N1: a connection closed while no leader was known, so forwarded requests may have been lost.
                self.resend_forwards();
            }
        }

        if self.election.unhealthy == Some(ballot) && !mutated(Mutant::AilingFollowed) {
            // E3: a leader without a quorum cannot serve its followers, so they do not reset their election timers.
            return;
        }

        self.role = Role::Follower;
        self.catch_up.forget_responders();
        self.election.failures = 0;
        self.election.leader_heard_at = Some(self.cx.now);
        self.election.timeout_at = self.election.failover.on_leader_heard(&self.cx, ballot);
    }

    /// Handles a `Reject` from an acceptor that has promised a higher ballot.
    pub(crate) fn on_reject(&mut self, ballot: Ballot, promised: Ballot) {
        wrong!(RejectIgnored => return);
        if self.own_ballot() == Some(ballot) {
            self.cx.event(Event::Rejected { ballot, promised });
        }

        let was_candidate = matches!(self.role, Role::Candidate(_));
        self.observe(promised);
        wrong!(NoBackOff if was_candidate && matches!(self.role, Role::Follower) => self.campaign(None));
    }
}
