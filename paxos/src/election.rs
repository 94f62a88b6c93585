//! Elections: failure detection, pre-vote, following a leader and stepping down (rules E1, E2, L6). Phase 1 is in
//! `candidacy`.
//!
//! Safety depends only on the L rules. The timing of a campaign affects only speed and stability.
//!
//! E1: a node waits for its leader for a random time between one and two election timeouts, and for at least four times
//! the longest round trip. It denies a pre-vote if it hears from a healthy leader or a candidate, is a candidate
//! itself, or has trimmed slots that the requester lacks. Whichever side has the lower chosen prefix fetches the rest.
//! A node that cannot campaign reports after the same timeout that there is no leader. A node that may not lead in its
//! configuration still sends pre-votes, because a newer configuration may have made it the only voter.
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
use crate::leader::Leading;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
use crate::replica::{Replica, members};
use crate::time::Time;

/// The number of heartbeat intervals after which all members are expected to have opened a new log.
const OPENING: u32 = 4;

/// E2: after this many failed attempts, the timeout of a campaign stops doubling.
const MOST_WIDENED: u32 = 2;

/// A node's role in leadership.
#[derive(Clone, Hash, Debug)]
pub(crate) enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Runs a pre-vote, to check whether other nodes have lost the leader too (E1).
    Canvassing(Canvass),
    /// Is in phase 1.
    Preparing(Candidacy),
    /// Leads.
    Leading(Box<Leading>),
}

impl Role {
    pub(crate) fn leading(&self) -> Option<&Leading> {
        match self {
            Role::Leading(leading) => Some(leading),
            _ => None,
        }
    }

    pub(crate) fn leading_mut(&mut self) -> Option<&mut Leading> {
        match self {
            Role::Leading(leading) => Some(leading),
            _ => None,
        }
    }

    /// E3: returns whether this node is the leader but cannot reach a phase-2 quorum.
    pub(crate) fn is_ailing(&self) -> bool {
        self.leading().is_some_and(|leading| !leading.is_healthy())
    }
}

/// A pre-vote in progress.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Canvass {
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
    seen: Option<MemberId>,
    /// D2: a ballot and its horizon, the highest slot that its phase 1 found to be possibly chosen.
    horizon: Option<(Ballot, Slot)>,
    /// The highest ballot whose leader has responded that it no longer leads.
    over: Ballot,
    /// The first ballot under which this process campaigned. This node's lower ballots belong to earlier processes. The
    /// promise on disk cannot serve this purpose, because the disk is not trusted until a peer has confirmed it (A10).
    first: Option<Ballot>,
    /// E3: the ballot whose leader reports that it cannot reach a phase-2 quorum.
    ailing: Option<Ballot>,
    /// When a healthy leader was last heard from.
    heard: Option<Time>,
    /// When the candidate of the promised ballot was last heard from.
    prepared: Option<Time>,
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
    pub(crate) fn note_stood(&mut self, ballot: Ballot) {
        self.first.get_or_insert(ballot);
        self.highest = ballot;
    }

    /// Records that this node has become leader under `ballot`, with the horizon that its phase 1 found.
    pub(crate) fn note_won(&mut self, ballot: Ballot, horizon: Slot) {
        self.leader = Some(ballot);
        self.failures = 0;
        self.note_own_horizon(ballot, horizon);
    }

    /// D2, R3: updates the horizon of this leader's own phase 1.
    pub(crate) fn note_own_horizon(&mut self, ballot: Ballot, horizon: Slot) {
        self.horizon = Some((ballot, horizon));
    }

    /// D2: records the horizon in a heartbeat. Later heartbeats may carry a higher one (C5), but the lowest is kept,
    /// because it bounds the slots that phase 1 recovered.
    pub(crate) fn hear_horizon(&mut self, ballot: Ballot, horizon: Slot) {
        let first = self.horizon.filter(|(of, _)| *of == ballot);
        self.horizon = Some((ballot, first.map_or(horizon, |(_, first)| first.min(horizon))));
    }

    /// Returns whether a ballot of this node belongs to the current process. By L1, later ballots are higher.
    pub(crate) fn began(&self, ballot: Ballot) -> bool {
        self.first.is_some_and(|first| ballot >= first)
    }

    /// E1, E2: restarts the randomized election timer. It is longer after failed attempts and with higher reluctance.
    pub(crate) fn await_leader(&mut self, cx: &mut Context) {
        let silence = cx.silence();
        let mut jitter = cx.rng.up_to(silence * (1 << self.failures.min(4)));
        wrong!(NoBackOff => jitter = Duration::ZERO);
        let reluctance = silence * cx.options.reluctance.min(16) / 2;
        self.timeout_at = cx.now + silence + reluctance + jitter;
    }

    /// E3: records the health that the leader of `ballot` reports.
    pub(crate) fn note_health(&mut self, ballot: Ballot, healthy: bool) {
        if !healthy {
            self.ailing = Some(ballot);
        } else if self.ailing == Some(ballot) {
            self.ailing = None;
        }
    }

    /// E3: returns whether there is a leader that, as far as this node knows, can reach a phase-2 quorum.
    pub(crate) fn leader_is_healthy(&self) -> bool {
        self.leader.is_some() && self.leader != self.ailing
    }

    /// Forgets the leader of `ballot`, which has rejected a request because it no longer leads.
    pub(crate) fn forget_leader(&mut self, ballot: Ballot) {
        // Nothing is forwarded under that ballot again, even if this node follows its late heartbeats for a while.
        self.over = self.over.max(ballot);
        if self.leader == Some(ballot) {
            self.leader = None;
        }
    }

    /// Returns the leader that this node follows, and its ballot.
    pub(crate) fn leader(&self) -> Option<(Ballot, MemberId)> {
        let ballot = self.leader.filter(|ballot| *ballot > self.over)?;
        let seen = self.seen.filter(|member| member.node == ballot.leader)?;
        Some((ballot, seen))
    }

    /// E2: restarts the timer for the next promise page. It is longer after failed campaigns, because disks may be
    /// slow.
    pub(crate) fn await_promises(&mut self, cx: &Context) {
        self.timeout_at = cx.now + cx.silence() * (2 << self.failures.min(MOST_WIDENED));
    }

    /// Schedules the first campaign of a new log for when the other members should have opened it.
    pub(crate) fn await_founders(&mut self, cx: &Context) {
        self.timeout_at = cx.now + cx.options.heartbeat_interval * OPENING;
    }

    /// L1: returns the ballot for this node's next campaign, which is above its promise and every ballot it has seen.
    pub(crate) fn next_ballot(&self, cx: &Context, promised: Ballot) -> Ballot {
        self.highest.max(promised).next_for(cx.me().node)
    }

    /// L6: returns the leader's ballot, once all slots that its phase 1 recovered have been passed to the applier.
    pub(crate) fn recovered(&self, cx: &Context) -> Option<Ballot> {
        let (of, horizon) = self.horizon?;
        self.leader.filter(|ballot| *ballot == of && cx.log.handed() >= horizon)
    }
}

impl Context {
    /// E1: returns the effective election timeout: the configured one, but at least four times the longest round trip.
    pub(crate) fn silence(&self) -> Duration {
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
    /// E2: restarts the election timer when a candidate requests a promise or its next page, so that it has time to
    /// finish.
    pub(crate) fn grant_time(&mut self) {
        self.election.prepared = Some(self.cx.now);
        if matches!(self.role, Role::Follower | Role::Canvassing(_)) {
            self.role = Role::Follower;
            self.election.await_leader(&mut self.cx);
        }
    }

    /// Returns whether this node could campaign now: it may lead, has its state (C3), and has space for records (E5).
    pub(crate) fn could_stand(&self) -> bool {
        self.reconfiguration.may_stand(&self.cx) && !self.cx.lacks_state() && self.may_vote()
    }

    /// Returns whether this node neither campaigns nor probes its peers. Without its state it could not lead (C3), and
    /// without disk space it could not promise (E5).
    fn sits_out(&self) -> bool {
        self.cx.lacks_state() || !(self.only_asks() || self.reconfiguration.may_stand(&self.cx) && self.cx.has_space())
    }

    pub(crate) fn election_deadline(&self) -> Time {
        match &self.role {
            Role::Leading(_) => Time::NEVER,
            _ if self.sits_out() && self.election.leader.is_none() => Time::NEVER,
            _ if self.sits_out() || self.only_asks() => self.election.timeout_at,
            Role::Preparing(candidacy) => self.election.timeout_at.min(candidacy.deadline()),
            _ => self.election.timeout_at,
        }
    }

    pub(crate) fn tick_election(&mut self) {
        if self.cx.now < self.election_deadline() {
            return;
        }
        match &self.role {
            Role::Leading(_) => {}
            _ if self.sits_out() => {
                self.miss_leader();
                self.election.await_leader(&mut self.cx);
            }
            _ if self.only_asks() => self.ask_around(),
            // E5: a node whose disk has stalled lets others campaign.
            Role::Follower if self.cx.is_stalled() => {
                self.miss_leader();
                self.election.await_leader(&mut self.cx);
            }
            // D3, D4: a granted lease also forbids this node to promise its own ballot.
            Role::Follower if !self.withholds_any().is_zero() => {
                self.election.timeout_at = self.cx.now + self.withholds_any() + self.cx.rng.up_to(self.cx.patience());
            }
            Role::Follower => self.canvass(),
            Role::Preparing(_) if self.cx.now < self.election.timeout_at => self.resend_prepares(),
            Role::Canvassing(_) | Role::Preparing(_) => {
                self.election.failures += 1;
                self.role = Role::Follower;
                self.election.await_leader(&mut self.cx);
            }
        }
    }

    /// Returns whether this node only probes its peers when it loses the leader, because as far as it knows it may not
    /// campaign.
    fn only_asks(&self) -> bool {
        let told = self.reconfiguration.is_dismissed();
        self.reconfiguration.is_leaving(&self.cx)
            || !self.reconfiguration.may_stand(&self.cx) && !told && self.cx.configurations.knows_newest(self.cx.me())
    }

    /// Asks the peers for their chosen prefix. A removed node may learn that it can stop (R6). A learner may learn that
    /// it has been promoted and is needed for a quorum, since the leader that made the change may be gone (R1).
    fn ask_around(&mut self) {
        self.miss_leader();
        self.election.await_leader(&mut self.cx);
        self.send_canvass(0);
    }

    /// E1: forgets a leader that has timed out. Every node does so, whether or not it may campaign.
    fn miss_leader(&mut self) {
        self.succession.note_successor(&mut self.cx, None);
        self.election.leader = None;
    }

    /// E1: before raising its ballot, a node checks that a phase-1 quorum has lost the leader too.
    fn canvass(&mut self) {
        self.miss_leader();
        wrong!(CanvassSkipped => return self.stand(None));
        self.election.attempt += 1;
        self.election.timeout_at = self.cx.now + self.cx.patience() * 2;
        self.role = Role::Canvassing(Canvass {
            granted: alloc::vec![self.cx.me()],
            answered: alloc::vec![self.cx.me()],
        });
        self.cx.event(Event::Canvassing);
        self.send_canvass(self.election.attempt);
        self.stand_if_granted();
    }

    fn send_canvass(&mut self, attempt: u64) {
        let chosen = self.cx.log.chosen();
        for peer in self.cx.peers() {
            let remembered = self.extents.remembered(peer);
            let canvass = Message::Canvass(message::Canvass {
                attempt,
                chosen,
                remembered,
            });
            self.cx.send(peer, canvass);
        }
    }

    pub(crate) fn on_canvass(&mut self, from: MemberId, canvass: message::Canvass) {
        let message::Canvass {
            attempt,
            chosen,
            remembered,
        } = canvass;
        self.extents.on_remembered(&mut self.cx, from, remembered);
        // The request carries the sender's chosen prefix, so a node without a leader still finds out that it is behind.
        if !mutated(Mutant::CanvassUntold) {
            self.cx.log.raise_known(chosen);
            self.catch_up.note_informant(&self.cx, from, chosen);
        }
        if !self.may_vote() {
            return;
        }
        let busy = match &self.role {
            Role::Leading(leading) => leading.is_healthy(),
            Role::Preparing(_) => self.cx.now < self.election.timeout_at,
            Role::Follower | Role::Canvassing(_) => false,
        };
        let hears = [self.election.heard, self.election.prepared]
            .into_iter()
            .flatten()
            .any(|heard| self.cx.now.since(heard) < self.cx.options.election_timeout);
        let in_reach = chosen >= self.cx.log.trimmed();
        // D3, D4: deny the pre-vote while a granted lease would forbid the promise.
        let free = self.withholds_any().is_zero();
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
                remembered: self.extents.remembered(from),
                others: self.extents.all_remembered(&self.cx),
            }),
        );
    }

    pub(crate) fn on_canvass_reply(&mut self, from: MemberId, reply: message::CanvassReply) {
        let message::CanvassReply {
            attempt,
            granted,
            promised,
            chosen,
            remembered,
            others,
        } = reply;
        self.extents.on_remembered(&mut self.cx, from, remembered);
        self.extents.on_passed_on(&self.cx, others);
        self.election.highest = self.election.highest.max(promised);
        // The peer may know more chosen slots. They may hold the only configuration that can still elect a leader,
        // because too many members of the previous one may be gone (R6).
        self.cx.log.raise_known(chosen);
        if let Role::Canvassing(canvass) = &mut self.role
            && attempt == self.election.attempt
            && !canvass.answered.contains(&from)
        {
            canvass.answered.push(from);
            if granted {
                canvass.granted.push(from);
            }
            self.stand_if_granted();
        }
    }

    /// Campaigns if a phase-1 quorum has granted the pre-vote and a phase-2 quorum has responded. Without the latter, a
    /// new leader could do no more than the old one.
    fn stand_if_granted(&mut self) {
        if let Role::Canvassing(canvass) = &self.role
            && self.cx.have_quorum(Phase::One, &canvass.granted)
            && self.cx.have_quorum(Phase::Two, &canvass.answered)
            && self.extents.is_trusted(&self.cx)
        {
            self.stand(None);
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
            Role::Preparing(candidacy) => Some(candidacy.ballot()),
            Role::Leading(leading) => Some(leading.ballot()),
            Role::Follower | Role::Canvassing(_) => None,
        }
    }

    /// L6: steps down immediately because of the higher ballot `to`.
    fn step_down(&mut self, to: Ballot) {
        if let Some(from) = self.own_ballot() {
            self.cx.event(Event::SteppedDown { from, to });
            self.give_way();
        }
    }

    /// L6: steps down because a value other than this leader's was chosen in `slot`, which implies an unseen higher
    /// ballot.
    pub(crate) fn give_way_unseen(&mut self, slot: Slot) {
        if let Some(from) = self.own_ballot()
            && !mutated(Mutant::OvertakenUnnoticed)
        {
            self.cx.event(Event::Overtaken { from, slot });
            self.give_way();
        }
    }

    pub(crate) fn give_way(&mut self) {
        if let Role::Leading(leading) = core::mem::replace(&mut self.role, Role::Follower) {
            self.abandon(*leading);
        } else {
            self.election.failures += 1;
        }
        self.election.leader = None;
        self.election.await_leader(&mut self.cx);
    }

    /// Follows the leader of `ballot`, which is at least what this node has promised.
    pub(crate) fn follow(&mut self, from: MemberId, ballot: Ballot) {
        if from == self.cx.me() {
            return;
        }
        self.observe(ballot);
        self.succession.note_successor(&mut self.cx, Some(ballot));
        self.election.seen = Some(from);
        if self.election.leader != Some(ballot) {
            self.election.leader = Some(ballot);
            self.cx.event(Event::Following(ballot));
            if self
                .election
                .heard
                .is_some_and(|heard| self.cx.paths.broke_after(heard))
            {
                // N1: a connection closed while no leader was known, so forwarded requests may have been lost.
                self.repeat_forwards();
            }
        }
        if self.election.ailing == Some(ballot) && !mutated(Mutant::AilingFollowed) {
            // E3: a leader without a quorum cannot serve its followers, so they do not reset their election timers.
            return;
        }
        self.role = Role::Follower;
        self.election.failures = 0;
        self.election.heard = Some(self.cx.now);
        self.election.await_leader(&mut self.cx);
    }

    /// Handles a `Reject` from an acceptor that has promised a higher ballot.
    pub(crate) fn on_reject(&mut self, ballot: Ballot, promised: Ballot) {
        wrong!(RejectIgnored => return);
        if self.own_ballot() == Some(ballot) {
            self.cx.event(Event::Rejected { ballot, promised });
        }
        let stood = matches!(self.role, Role::Preparing(_));
        self.observe(promised);
        wrong!(NoBackOff if stood && matches!(self.role, Role::Follower) => self.stand(None));
    }
}
