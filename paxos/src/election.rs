//! Elections: suspecting, canvassing, following, and giving way (rules E1, E2, L6). Phase 1 is in `candidacy`.
//!
//! Safety needs only the rules with an L; the time of a candidacy matters for speed and stability.
//!
//! E1: a node waits for its leader for one to two election timeouts, at random, and at least four of the longest round trips. It denies a
//! canvass if it hears a working leader or a candidate, is a candidate itself, or has trimmed slots that the asking node lacks. The side with
//! the lower chosen prefix fetches the rest. A node that cannot stand reports after the same time that there is no leader. One that its
//! configuration forbids to stand still canvasses: a newer one may have made it the only voter.
//!
//! E2: growing waits end duels, and do not interrupt a slow phase 1 that makes progress.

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

/// Heartbeats after which all members are expected to have opened a new log.
const OPENING: u32 = 4;

/// E2: after this many attempts in vain the time that a candidacy gets is doubled no more.
const MOST_WIDENED: u32 = 2;

/// A node's role in leadership.
#[derive(Clone, Hash, Debug)]
pub(crate) enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks whether others miss the leader too (E1).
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

    /// E3: whether this node leads and hears no phase-2 quorum.
    pub(crate) fn is_ailing(&self) -> bool {
        self.leading().is_some_and(|leading| !leading.is_healthy())
    }
}

/// A canvass under way.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Canvass {
    /// Members that miss the leader too.
    granted: Vec<MemberId>,
    /// Members that answered.
    answered: Vec<MemberId>,
}

/// A node's knowledge of leadership, in every role.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Election {
    /// The ballot that is followed.
    leader: Option<Ballot>,
    /// The last known leader. It may be a member only of a configuration that this node has yet to learn.
    seen: Option<MemberId>,
    /// D2: phase 1 of that ballot showed that slots up to here might be chosen.
    horizon: Option<(Ballot, Slot)>,
    /// The highest ballot whose leader was asked and leads no more.
    over: Ballot,
    /// The first ballot under which this process stood: this node's lower ones are of earlier processes. What its disk says of them cannot be
    /// relied on before others have confirmed it (A10).
    first: Option<Ballot>,
    /// E3: the ballot whose leader says that it hears no phase-2 quorum.
    ailing: Option<Ballot>,
    /// When a leader that can do something was last heard.
    heard: Option<Time>,
    /// When a candidate was last heard under the ballot that is promised.
    prepared: Option<Time>,
    /// When patience ends: a follower's with its leader, a canvass's or a candidacy's with itself.
    timeout_at: Time,
    /// Counts attempts in vain since a leader was last followed; widens the back-off and the next candidacy (E2).
    failures: u32,
    /// Counts canvasses.
    attempt: u64,
    /// The highest ballot seen anywhere: the next candidacy goes above it.
    highest: Ballot,
}

impl Election {
    /// For a process that has promised this ballot before.
    pub(crate) fn new(promised: Ballot) -> Election {
        Election {
            highest: promised,
            ..Election::default()
        }
    }

    /// The ballot that this node follows, or leads under.
    pub(crate) fn followed(&self) -> Option<Ballot> {
        self.leader
    }

    /// This process stands under `ballot`.
    pub(crate) fn note_stood(&mut self, ballot: Ballot) {
        self.first.get_or_insert(ballot);
        self.highest = ballot;
    }

    /// This node leads under `ballot`, and its phase 1 reached up to `horizon`.
    pub(crate) fn note_won(&mut self, ballot: Ballot, horizon: Slot) {
        self.leader = Some(ballot);
        self.failures = 0;
        self.note_own_horizon(ballot, horizon);
    }

    /// D2, R3: how far this leader's own phase 1 has reached by now.
    pub(crate) fn note_own_horizon(&mut self, ballot: Ballot, horizon: Slot) {
        self.horizon = Some((ballot, horizon));
    }

    /// D2: the horizon in a heartbeat. Later ones may be higher (C5), but what phase 1 brought back was at or below the first.
    pub(crate) fn hear_horizon(&mut self, ballot: Ballot, horizon: Slot) {
        let first = self.horizon.filter(|(of, _)| *of == ballot);
        self.horizon = Some((ballot, first.map_or(horizon, |(_, first)| first.min(horizon))));
    }

    /// Whether a ballot of this node is of this process (L1: later ones are larger).
    pub(crate) fn began(&self, ballot: Ballot) -> bool {
        self.first.is_some_and(|first| ballot >= first)
    }

    /// E1, E2: waits a randomised while for a leader; longer after failures, and when others are preferred.
    pub(crate) fn await_leader(&mut self, cx: &mut Context) {
        let silence = cx.silence();
        let mut jitter = cx.rng.up_to(silence * (1 << self.failures.min(4)));
        wrong!(NoBackOff => jitter = Duration::ZERO);
        let reluctance = silence * cx.options.reluctance.min(16) / 2;
        self.timeout_at = cx.now + silence + reluctance + jitter;
    }

    /// E3: notes what the leader of `ballot` says of itself.
    pub(crate) fn note_health(&mut self, ballot: Ballot, healthy: bool) {
        if !healthy {
            self.ailing = Some(ballot);
        } else if self.ailing == Some(ballot) {
            self.ailing = None;
        }
    }

    /// E3: whether there is a leader, and it hears a phase-2 quorum as far as this node knows.
    pub(crate) fn leader_is_healthy(&self) -> bool {
        self.leader.is_some() && self.leader != self.ailing
    }

    /// The leader of this ballot has refused a request that only a leader accepts, so it does not lead any more.
    pub(crate) fn forget_leader(&mut self, ballot: Ballot) {
        // Nothing is forwarded under that ballot again, even if this node follows its late heartbeats for a while.
        self.over = self.over.max(ballot);
        if self.leader == Some(ballot) {
            self.leader = None;
        }
    }

    /// The leader that this node follows, and its ballot.
    pub(crate) fn leader(&self) -> Option<(Ballot, MemberId)> {
        let ballot = self.leader.filter(|ballot| *ballot > self.over)?;
        let seen = self.seen.filter(|member| member.node == ballot.leader)?;
        Some((ballot, seen))
    }

    /// E2: a candidacy that has failed before gets more time for each page that it waits for: disks may be slow.
    pub(crate) fn await_promises(&mut self, cx: &Context) {
        self.timeout_at = cx.now + cx.silence() * (2 << self.failures.min(MOST_WIDENED));
    }

    /// The founder of a new log stands as soon as the other members have opened it.
    pub(crate) fn await_founders(&mut self, cx: &Context) {
        self.timeout_at = cx.now + cx.options.heartbeat_interval * OPENING;
    }

    /// L1: the ballot of this node's next candidacy, which is above its promise and all that it has seen.
    pub(crate) fn next_ballot(&self, cx: &Context, promised: Ballot) -> Ballot {
        self.highest.max(promised).next_for(cx.me().node)
    }

    /// L6: the ballot that leads, once all that its phase 1 brought back has gone to the applier.
    pub(crate) fn recovered(&self, cx: &Context) -> Option<Ballot> {
        let (of, horizon) = self.horizon?;
        self.leader.filter(|ballot| *ballot == of && cx.log.handed() >= horizon)
    }
}

impl Context {
    /// E1: shortest silence that means anything on these links.
    pub(crate) fn silence(&self) -> Duration {
        self.options.election_timeout.max(self.longest_round_trip() * 4)
    }

    /// Whether `acks` are a quorum of every configuration that governs an open slot.
    pub(crate) fn have_quorum(&self, phase: Phase, acks: &[MemberId]) -> bool {
        self.configurations
            .all_have_quorum(self.log.chosen(), phase, |configuration| {
                members(configuration, acks.iter().copied())
            })
    }
}

impl Replica {
    /// E2: a candidate prepares, or goes on to another page: give it time.
    pub(crate) fn grant_time(&mut self) {
        self.election.prepared = Some(self.cx.now);
        if matches!(self.role, Role::Follower | Role::Canvassing(_)) {
            self.role = Role::Follower;
            self.election.await_leader(&mut self.cx);
        }
    }

    /// Whether this node could stand now: it votes, has its state (C3), and room for records (E5).
    pub(crate) fn could_stand(&self) -> bool {
        self.reconfiguration.may_stand(&self.cx) && !self.cx.lacks_state() && self.may_vote()
    }

    /// Whether this node neither stands nor asks: without its state it could not lead (C3), without space it could not promise (E5).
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
            // E5: a node whose disk stalls leaves it to others.
            Role::Follower if self.cx.is_stalled() => {
                self.miss_leader();
                self.election.await_leader(&mut self.cx);
            }
            // D3, D4: it may not promise its own ballot either.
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

    /// Whether this node only asks its peers when it misses a leader, because it may not stand, as far as it knows.
    fn only_asks(&self) -> bool {
        let told = self.reconfiguration.is_dismissed();
        self.reconfiguration.is_leaving(&self.cx)
            || !self.reconfiguration.may_stand(&self.cx) && !told && self.cx.configurations.knows_newest(self.cx.me())
    }

    /// Asks what others know to be chosen. A removed node may be told that it can stop (R6). And a learner may find that it is
    /// a voter by now, without which there is no quorum: the leader until that change may lead no more (R1).
    fn ask_around(&mut self) {
        self.miss_leader();
        self.election.await_leader(&mut self.cx);
        self.send_canvass(0);
    }

    /// E1: the leader was not heard for too long. Every node says so, whether or not it may stand.
    fn miss_leader(&mut self) {
        self.succession.note_successor(&mut self.cx, None);
        self.election.leader = None;
    }

    /// E1: before raising its ballot a node asks whether a phase-1 quorum misses the leader as well.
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
        // The asker knows that much: a node that is behind finds out here if it does not hear a leader.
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
        // D3, D4: it could not promise yet.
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
        // The other members may know more slots, and the last of them may have the configuration in which a leader can be elected again:
        // of the one before it too many may be gone by then (R6).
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

    /// Stands if a phase-1 quorum would have it, and a phase-2 quorum is there to be led: without one a new leader could do
    /// no more than the old.
    fn stand_if_granted(&mut self) {
        if let Role::Canvassing(canvass) = &self.role
            && self.cx.have_quorum(Phase::One, &canvass.granted)
            && self.cx.have_quorum(Phase::Two, &canvass.answered)
            && self.extents.is_trusted(&self.cx)
        {
            self.stand(None);
        }
    }

    /// Notes a ballot seen anywhere, and gives way to it if it is above this node's own (L6).
    pub(crate) fn observe(&mut self, ballot: Ballot) {
        self.election.highest = self.election.highest.max(ballot);
        if self.own_ballot().is_some_and(|own| own < ballot) && !mutated(Mutant::HigherBallotIgnored) {
            self.step_down(ballot);
        } else if self.election.leader.is_some_and(|leader| leader < ballot) {
            self.election.leader = None;
        }
    }

    /// The ballot under which this node leads or stands.
    pub(crate) fn own_ballot(&self) -> Option<Ballot> {
        match &self.role {
            Role::Preparing(candidacy) => Some(candidacy.ballot()),
            Role::Leading(leading) => Some(leading.ballot()),
            Role::Follower | Role::Canvassing(_) => None,
        }
    }

    /// L6: gives way to a higher ballot at once.
    fn step_down(&mut self, to: Ballot) {
        if let Some(from) = self.own_ballot() {
            self.cx.event(Event::SteppedDown { from, to });
            self.give_way();
        }
    }

    /// L6: another value than this leader's was chosen in `slot`. Only a higher ballot can have done that, whichever it is.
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
                // N1: a connection ended while no leader was known.
                self.repeat_forwards();
            }
        }
        if self.election.ailing == Some(ballot) && !mutated(Mutant::AilingFollowed) {
            // E3: a leader that hears no quorum can do nothing for its followers: they do not wait for it.
            return;
        }
        self.role = Role::Follower;
        self.election.failures = 0;
        self.election.heard = Some(self.cx.now);
        self.election.await_leader(&mut self.cx);
    }

    /// An acceptor has promised more than this node asked for.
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
