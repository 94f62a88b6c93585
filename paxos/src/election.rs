//! Elections: failure detection, pre-vote, following a leader and stepping down (rules E1, E2, L6). Phase 1 is in
//! `candidacy`.
//!
//! Safety depends only on the L rules. The timing of a campaign affects only speed and stability.
//!
//! E1: a node considers its leader lost after a random time between one and two election timeouts, and no sooner than
//! four times the longest round trip. A node denies a pre-vote if it hears from a healthy leader or a candidate, is a
//! candidate itself, or has trimmed slots that the requester lacks. A pre-vote also exchanges the two nodes' chosen
//! prefixes, and the node that is behind fetches the missing slots. A node that cannot campaign reports after the same
//! timeout that there is no leader. A node that may not lead in its configuration still sends pre-votes, because a
//! newer configuration may have made it the only voter.
//!
//! E2: exponential backoff resolves duelling candidates, and does not interrupt a slow phase 1 that is making progress.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use quorum::Phase;

use crate::ballot::{Ballot, Slot};
use crate::candidacy::Candidacy;
use crate::context::Context;
use crate::event::Event;
use crate::leader::LeaderState;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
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

/// A pre-vote in progress.
#[derive(Clone, Hash, Debug)]
pub(crate) struct PreVote {
    /// The members that granted the pre-vote, because they have lost the leader too.
    granted: Vec<MemberId>,
    /// Members that answered.
    answered: Vec<MemberId>,
}

/// What a node knows about leadership, whatever its role.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Election {
    /// The ballot that is followed.
    leader: Option<Ballot>,
    /// The last known leader. It may belong only to a configuration that this node has not learned yet.
    last_leader: Option<MemberId>,
    /// D2: a ballot and its horizon, the highest slot that its phase 1 found to be possibly chosen.
    horizon: Option<(Ballot, Slot)>,
    /// The highest ballot whose leader has responded that it no longer leads.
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
    pub(crate) fn record_campaign(&mut self, ballot: Ballot) {
        self.first_own_ballot.get_or_insert(ballot);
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
        let first_own_ballot = self.horizon.filter(|(of, _)| *of == ballot);
        self.horizon = Some((
            ballot,
            first_own_ballot.map_or(horizon, |(_, first_own_ballot)| first_own_ballot.min(horizon)),
        ));
    }

    /// Returns whether a ballot of this node belongs to the current process. By L1, later ballots are higher.
    pub(crate) fn is_from_this_process(&self, ballot: Ballot) -> bool {
        self.first_own_ballot
            .is_some_and(|first_own_ballot| ballot >= first_own_ballot)
    }

    /// E1, E2: restarts the randomized election timer. It is longer after failed attempts and with higher reluctance.
    pub(crate) fn reset_timeout(&mut self, cx: &mut Context) {
        let effective_timeout = cx.effective_timeout();
        let mut jitter = cx.rng.up_to(effective_timeout * (1 << self.failures.min(4)));
        wrong!(NoBackOff => jitter = Duration::ZERO);
        let reluctance = effective_timeout * cx.options.reluctance.min(16) / 2;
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
        }
    }

    /// Returns the leader that this node follows, and its ballot.
    pub(crate) fn leader(&self) -> Option<(Ballot, MemberId)> {
        let ballot = self.leader.filter(|ballot| *ballot > self.deposed)?;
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
        self.highest.max(promised).next_for(cx.me().node)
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

    pub(crate) fn election_deadline(&self) -> Time {
        match &self.role {
            Role::Leader(_) => Time::NEVER,
            _ if self.is_passive() && self.election.leader.is_none() => Time::NEVER,
            _ if self.is_passive() || self.only_probes() => self.election.timeout_at,
            Role::Candidate(candidacy) => self.election.timeout_at.min(candidacy.deadline()),
            _ => self.election.timeout_at,
        }
    }

    pub(crate) fn tick_election(&mut self) {
        if self.cx.now < self.election_deadline() {
            return;
        }
        match &self.role {
            Role::Leader(_) => {}
            _ if self.is_passive() => {
                self.on_leader_timeout();
                self.election.reset_timeout(&mut self.cx);
            }
            _ if self.only_probes() => self.probe_peers(),
            // E5: a node whose disk has stalled lets others campaign.
            Role::Follower if self.cx.is_stalled() => {
                self.on_leader_timeout();
                self.election.reset_timeout(&mut self.cx);
            }
            // D3, D4: a granted lease also forbids this node to promise its own ballot.
            Role::Follower if !self.promise_delay().is_zero() => {
                self.election.timeout_at =
                    self.cx.now + self.promise_delay() + self.cx.rng.up_to(self.cx.response_timeout());
            }
            Role::Follower => self.start_pre_vote(),
            Role::Candidate(_) if self.cx.now < self.election.timeout_at => self.resend_prepares(),
            Role::PreCandidate(_) | Role::Candidate(_) => {
                self.election.failures += 1;
                self.role = Role::Follower;
                self.election.reset_timeout(&mut self.cx);
            }
        }
    }

    /// Returns whether this node only probes its peers when it loses the leader, because as far as it knows it may not
    /// campaign.
    fn only_probes(&self) -> bool {
        let told = self.reconfiguration.is_removed();
        self.reconfiguration.is_leaving(&self.cx)
            || !self.reconfiguration.may_campaign(&self.cx)
                && !told
                && self.cx.configurations.knows_newest(self.cx.me())
    }

    /// Asks the peers for their chosen prefix. A removed node may learn that it can stop (R6). A learner may learn that
    /// it has been promoted and is needed for a quorum, since the leader that made the change may be gone (R1).
    fn probe_peers(&mut self) {
        self.on_leader_timeout();
        self.election.reset_timeout(&mut self.cx);
        self.send_pre_vote(0);
    }

    /// E1: forgets a leader that has timed out. Every node does so, whether or not it may campaign.
    fn on_leader_timeout(&mut self) {
        self.succession.finish_transfer(&mut self.cx, None);
        self.election.leader = None;
    }

    /// E1: before raising its ballot, a node checks that a phase-1 quorum has lost the leader too.
    fn start_pre_vote(&mut self) {
        self.on_leader_timeout();
        wrong!(CanvassSkipped => return self.campaign(None));
        self.election.attempt += 1;
        self.election.timeout_at = self.cx.now + self.cx.response_timeout() * 2;
        self.role = Role::PreCandidate(PreVote {
            granted: alloc::vec![self.cx.me()],
            answered: alloc::vec![self.cx.me()],
        });
        self.cx.event(Event::Canvassing);
        self.send_pre_vote(self.election.attempt);
        self.campaign_if_granted();
    }

    fn send_pre_vote(&mut self, attempt: u64) {
        let chosen = self.cx.log.chosen();
        for peer in self.cx.peers() {
            let remembered = self.watermarks.remembered(peer);
            let start_pre_vote = Message::Canvass(message::Canvass {
                attempt,
                chosen,
                remembered,
            });
            self.cx.send(peer, start_pre_vote);
        }
    }

    pub(crate) fn on_pre_vote(&mut self, from: MemberId, start_pre_vote: message::Canvass) {
        let message::Canvass {
            attempt,
            chosen,
            remembered,
        } = start_pre_vote;
        self.watermarks.on_remembered(&mut self.cx, from, remembered);
        // The request carries the sender's chosen prefix, so a node without a leader still finds out that it is behind.
        if !mutated(Mutant::CanvassUntold) {
            self.cx.log.raise_known(chosen);
            self.catch_up.record_ahead_peer(&self.cx, from, chosen);
        }
        if !self.may_vote() {
            return;
        }
        let busy = match &self.role {
            Role::Leader(leading) => leading.is_healthy(),
            Role::Candidate(_) => self.cx.now < self.election.timeout_at,
            Role::Follower | Role::PreCandidate(_) => false,
        };
        let hears = [self.election.leader_heard_at, self.election.candidate_heard_at]
            .into_iter()
            .flatten()
            .any(|heard| self.cx.now.since(heard) < self.cx.options.election_timeout);
        let in_reach = chosen >= self.cx.log.trimmed();
        // D3, D4: deny the pre-vote while a granted lease would forbid the promise.
        let free = self.promise_delay().is_zero();
        let granted = (!busy && !hears && in_reach && free) || mutated(Mutant::CanvassGranted);
        let (promised, mut chosen) = (self.acceptor.promised(), self.cx.log.chosen());
        wrong!(CanvassUntold => chosen = Slot::ZERO);
        self.cx.send(
            from,
            Message::CanvassReply(message::CanvassReply {
                attempt,
                granted,
                promised,
                chosen,
                remembered: self.watermarks.remembered(from),
                others: self.watermarks.all_remembered(&self.cx),
            }),
        );
    }

    pub(crate) fn on_pre_vote_reply(&mut self, from: MemberId, reply: message::CanvassReply) {
        let message::CanvassReply {
            attempt,
            granted,
            promised,
            chosen,
            remembered,
            others,
        } = reply;
        self.watermarks.on_remembered(&mut self.cx, from, remembered);
        self.watermarks.merge_all(&self.cx, others);
        self.election.highest = self.election.highest.max(promised);
        // The peer may know of more chosen slots. Those slots may contain a newer configuration, which may be the only
        // one that can still elect a leader if too many members of the previous one are gone (R6).
        self.cx.log.raise_known(chosen);
        if let Role::PreCandidate(start_pre_vote) = &mut self.role
            && attempt == self.election.attempt
            && !start_pre_vote.answered.contains(&from)
        {
            start_pre_vote.answered.push(from);
            if granted {
                start_pre_vote.granted.push(from);
            }
            self.campaign_if_granted();
        }
    }

    /// Campaigns if a phase-1 quorum has granted the pre-vote and a phase-2 quorum has responded. Without a reachable
    /// phase-2 quorum, a new leader could not commit anything either.
    fn campaign_if_granted(&mut self) {
        if let Role::PreCandidate(start_pre_vote) = &self.role
            && self.cx.have_quorum(Phase::One, &start_pre_vote.granted)
            && self.cx.have_quorum(Phase::Two, &start_pre_vote.answered)
            && self.watermarks.is_trusted(&self.cx)
        {
            self.campaign(None);
        }
    }

    /// Records a ballot seen in any message, and steps down if it is above this node's own (L6).
    pub(crate) fn observe(&mut self, ballot: Ballot) {
        self.election.highest = self.election.highest.max(ballot);
        if self.own_ballot().is_some_and(|own| own < ballot) && !mutated(Mutant::HigherBallotIgnored) {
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
            self.cx.event(Event::Following(ballot));
            if self
                .election
                .leader_heard_at
                .is_some_and(|heard| self.cx.paths.has_loss_after(heard))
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
        self.election.failures = 0;
        self.election.leader_heard_at = Some(self.cx.now);
        self.election.reset_timeout(&mut self.cx);
    }

    /// Handles a `Reject` from an acceptor that has promised a higher ballot.
    pub(crate) fn on_reject(&mut self, ballot: Ballot, promised: Ballot) {
        wrong!(RejectIgnored => return);
        if self.own_ballot() == Some(ballot) {
            self.cx.event(Event::Rejected { ballot, promised });
        }
        let stood = matches!(self.role, Role::Candidate(_));
        self.observe(promised);
        wrong!(NoBackOff if stood && matches!(self.role, Role::Follower) => self.campaign(None));
    }
}
