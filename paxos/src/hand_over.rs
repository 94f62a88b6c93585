//! Handing leadership over on request (rule E4).
//!
//! The leader continues until its successor has nearly caught up, then proposes nothing more, waits until all its proposals are chosen,
//! returns its leases and asks the successor to stand at once. The successor does not canvass, and shows the acceptors
//! that the leases they granted are returned. Commands that arrive meanwhile wait in the queue and go to the next
//! leader. If the successor does not take over in time, the leader continues as before: it never gave up its ballot.
//!
//! It waits for one election timeout, and then uses only leases of later heartbeats. The successor's `Prepare`s name the returned leases by
//! ballot and last heartbeat, so a late one does not override newer leases.
//!
//! The safety of the log depends on none of this. The successor's ballot goes through phase 1 like any other.

use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use quorum::{NodeId, Phase};

use crate::ballot::{Ballot, Slot};
use crate::configurations::may_lead;
use crate::context::Context;
use crate::effect::{Outcome, Output, RequestId};
use crate::election::Role;
use crate::event::Event;
use crate::leader::Leading;
use crate::lease::Release;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated};
use crate::reign::Reign;
use crate::replica::Replica;
use crate::time::Time;

/// After this number of failed hand-overs, the pause before a leader begins another one by itself stops doubling.
const MOST_WIDENED: u32 = 6;

/// Why leadership stays where it is.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub enum Stays {
    /// The node that was asked does not lead.
    NotLeader,
    /// Another hand-over is under way.
    Busy,
    /// No member has that name.
    NoSuchMember,
    /// It leads already.
    AlreadyLeads,
    /// Learners and acceptors never lead.
    CannotLead,
    /// The leader does not hear it.
    Unheard,
    /// It says that it could not lead just now: its disk is full or stalls, its state is missing, or it has just started.
    Unfit,
    /// It lacks slots that its peers have trimmed, or did not come near in time.
    Behind,
    /// No member but the leader could lead.
    NoneFit,
    /// It did not take over in time.
    TimedOut,
    /// Another node leads by now.
    Overtaken,
    /// Too few nodes are there to elect another leader.
    NoQuorum,
}

impl fmt::Display for Stays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Stays::NotLeader => "the node that was asked does not lead",
            Stays::Busy => "another hand-over is under way",
            Stays::NoSuchMember => "there is no such member",
            Stays::AlreadyLeads => "it leads already",
            Stays::CannotLead => "it is no voter, so it cannot lead",
            Stays::Unheard => "the leader does not hear it",
            Stays::Unfit => {
                "it could not lead just now (its disk is full or stalls, its state is missing, or it has just started)"
            }
            Stays::Behind => "it is too far behind",
            Stays::NoneFit => "no other member could lead just now",
            Stays::TimedOut => "it did not take over in time",
            Stays::Overtaken => "another node leads by now",
            Stays::NoQuorum => "too few nodes are there to elect another leader",
        })
    }
}

/// E4: a leader's hand-overs.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Handing {
    current: Option<HandOver>,
    /// The last heartbeat whose lease was given back.
    given_back: u64,
    preferred: Preferred,
}

impl Handing {
    pub(crate) fn is_under_way(&self) -> bool {
        self.current.is_some()
    }

    /// E4: the last heartbeat whose lease must not be used any more.
    pub(crate) fn given_back(&self) -> u64 {
        self.given_back
    }
}

/// E4: the hand-overs of a node that does not lead.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Succession {
    /// The leader asks this node to take its place, when it has everything up to that slot.
    called: Option<(Release, Slot)>,
    /// This node led, and asked another to take its place.
    handed_over: Option<HandedOver>,
}

/// A hand-over under way, at the leader.
#[derive(Clone, Hash, Debug)]
struct HandOver {
    to: MemberId,
    /// The requests for it; none, if the leader began by itself.
    wishes: Vec<RequestId>,
    began: Time,
    until: Time,
    stage: Stage,
}

#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
enum Stage {
    /// The successor is behind: the leader goes on.
    Nearing,
    /// The leader proposes nothing more, and waits for what it has proposed.
    Draining,
    /// The successor was asked to stand.
    Released(Release),
}

/// A hand-over whose old leader has given way.
#[derive(Clone, Hash, Debug)]
struct HandedOver {
    to: NodeId,
    wishes: Vec<RequestId>,
    began: Time,
}

/// Since when a better leader is available. The member is chosen only when the hand-over is due: of two equally good members,
/// jitter makes sometimes the one and sometimes the other the nearer.
#[derive(Copy, Clone, Hash, Debug, Default)]
struct Preferred {
    since: Option<Time>,
    failures: u32,
}

/// A member that could lead; the best is the least.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    /// V6: it may stop at any moment.
    on_leave: bool,
    reluctance: u32,
    /// It lacks more than a window.
    far: bool,
    round_trip: Duration,
    member: MemberId,
}

impl Leading {
    /// E4: whether it proposes nothing new any more.
    pub(crate) fn has_drained(&self) -> bool {
        self.handing
            .current
            .as_ref()
            .is_some_and(|handing| handing.stage != Stage::Nearing)
    }

    /// E4: whether it has given its leases back and has not taken up its reign again.
    pub(crate) fn has_released(&self) -> bool {
        let stage = self.handing.current.as_ref().map(|handing| handing.stage);
        matches!(stage, Some(Stage::Released(_)))
    }

    /// Whether a node may be asked to lead.
    fn may_succeed(&self, cx: &Context, node: NodeId) -> Result<MemberId, Stays> {
        let member = cx.configurations.newest().member(node);
        let member = MemberId::of(member.ok_or(Stays::NoSuchMember)?);
        if member == cx.me() {
            return Err(Stays::AlreadyLeads);
        }
        if !may_lead(cx.configurations.newest(), member) {
            return Err(Stays::CannotLead);
        }
        let follower = self.followers.get(member).ok_or(Stays::Unheard)?;
        if !self.hears(cx, member) {
            return Err(Stays::Unheard);
        }
        follower.contact.reluctance().ok_or(Stays::Unfit)?;
        if follower.chosen() < cx.log.trimmed() {
            return Err(Stays::Behind);
        }
        if !self.could_elect_another(cx) {
            return Err(Stays::NoQuorum);
        }
        Ok(member)
    }

    /// Whether the members that are there could elect another leader. This node's promise does not come while its disk stalls.
    fn could_elect_another(&self, cx: &Context) -> bool {
        let own = Some(cx.me()).filter(|_| !cx.is_stalled());
        self.hears_quorum(cx, Phase::One, own)
    }

    /// The best successor among those that lead less reluctantly than `below`: the least reluctant, then the one that lacks
    /// least, then the nearest.
    pub(crate) fn best_successor(&self, cx: &Context, below: u32) -> Option<MemberId> {
        self.successors(cx, below)
            .into_iter()
            .min()
            .map(|candidate| candidate.member)
    }

    /// The members that could lead now and are less reluctant than `below`.
    fn successors(&self, cx: &Context, below: u32) -> Vec<Successor> {
        let able = self.followers.iter().filter_map(|(member, follower)| {
            let reluctance = follower.contact.reluctance().filter(|fit| *fit < below)?;
            let near = follower.is_near(cx);
            let member = self.may_succeed(cx, member.node).ok()?;
            Some(Successor {
                on_leave: cx.on_leave.contains(&member.node),
                reluctance,
                far: !near,
                round_trip: cx.round_trip(member.node),
                member,
            })
        });
        able.collect()
    }

    /// Asks the successor to stand, again if need be.
    fn ask_successor(&self, cx: &mut Context) {
        let chosen = cx.log.chosen();
        if let Some(handing) = &self.handing.current
            && let Stage::Released(release) = handing.stage
        {
            cx.send(handing.to, Message::HandOver(message::HandOver { release, chosen }));
        }
    }
}

impl Context {
    /// A hand-over comes to nothing.
    fn note_stays(&mut self, to: Option<NodeId>, wishes: Vec<RequestId>, reason: Stays) {
        self.event(Event::HandOverFailed { to, reason });
        for id in wishes {
            self.output(Output::Answer(id, Outcome::Stays(reason)));
        }
    }
}

impl Succession {
    /// This node has led and gives way: what becomes of its hand-over is seen when another leads.
    pub(crate) fn note_gone(&mut self, leading: &Leading) {
        self.handed_over = leading.handing.current.as_ref().map(|handing| HandedOver {
            to: handing.to.node,
            wishes: handing.wishes.clone(),
            began: handing.began,
        });
    }

    /// Another node leads, or, with no ballot, no leader was heard of for long.
    pub(crate) fn note_successor(&mut self, cx: &mut Context, ballot: Option<Ballot>) {
        let Some(HandedOver { to, wishes, began }) = self.handed_over.take() else {
            return;
        };
        let took: Duration = cx.now.since(began);
        match ballot {
            Some(ballot) if ballot.leader == to => {
                cx.event(Event::HandedOver { to, took });
                for id in wishes {
                    cx.output(Output::Answer(id, Outcome::HandedOver(to)));
                }
            }
            Some(_) => cx.note_stays(Some(to), wishes, Stays::Overtaken),
            None => cx.note_stays(Some(to), wishes, Stays::TimedOut),
        }
    }
}

impl Reign<'_> {
    /// Joins the hand-over under way, begins one, or refuses.
    fn take_wish(&mut self, id: RequestId, to: Option<NodeId>) {
        if let Some(handing) = &mut self.leading.handing.current
            && to.is_none_or(|to| to == handing.to.node)
        {
            // That is under way.
            handing.wishes.push(id);
            return;
        }
        let verdict = match to {
            _ if self.leading.handing.is_under_way() => Err(Stays::Busy),
            Some(node) => self.leading.may_succeed(self.cx, node),
            None if !self.leading.could_elect_another(self.cx) => Err(Stays::NoQuorum),
            None => self.leading.best_successor(self.cx, u32::MAX).ok_or(Stays::NoneFit),
        };
        match verdict {
            Ok(successor) => self.begin_hand_over(successor, vec![id]),
            Err(reason) => self.cx.note_stays(to, vec![id], reason),
        }
    }

    pub(crate) fn begin_hand_over(&mut self, to: MemberId, wishes: Vec<RequestId>) {
        let lent = self.lending.lent_for(self.cx).unwrap_or_default();
        let (now, until) = (self.cx.now, self.cx.now + lent + self.cx.silence());
        self.leading.handing.current = Some(HandOver {
            to,
            wishes,
            began: now,
            until,
            stage: Stage::Nearing,
        });
        self.cx.event(Event::HandingOver { to: to.node });
        // Its answer says how far it is.
        self.send_heartbeats();
        self.settle_hand_over();
    }

    /// E4: goes on with a hand-over as soon as the next step can be done.
    pub(crate) fn settle_hand_over(&mut self) {
        let Some(handing) = &self.leading.handing.current else {
            return;
        };
        let (to, stage) = (handing.to, handing.stage);
        let Some(follower) = self.leading.followers.get(to) else {
            return self.stay(Stays::NoSuchMember);
        };
        if follower.contact.reluctance().is_none() {
            return self.stay(Stays::Unfit);
        }
        // D13: writes go on until the read leases have ended.
        let lends = self.lending.lent_for(self.cx).is_some() && !mutated(Mutant::HandedOverLending);
        match stage {
            Stage::Nearing if follower.is_near(self.cx) && !lends => self.stop_proposing(),
            Stage::Draining if self.leading.is_idle() => self.release(),
            _ => {}
        }
    }

    fn stop_proposing(&mut self) {
        let until = self.cx.now + self.cx.silence();
        let idle = self.leading.is_idle();
        if let Some(handing) = &mut self.leading.handing.current {
            handing.until = until;
            handing.stage = Stage::Draining;
        }
        if idle {
            self.release();
        }
    }

    /// E4: gives the leases back, and asks the successor to stand. From here on nothing is read under a lease of an earlier
    /// heartbeat, whatever becomes of the hand-over: acceptors may promise the successor's ballot at any time.
    pub(crate) fn release(&mut self) {
        if !self.leading.could_elect_another(self.cx) {
            return self.stay(Stays::NoQuorum);
        }
        let until = self.cx.now + self.cx.silence();
        let (ballot, round) = (self.leading.ballot(), self.leading.beat.round());
        self.leading.handing.given_back = round;
        let Some(handing) = &mut self.leading.handing.current else {
            return;
        };
        handing.until = until;
        handing.stage = Stage::Released(Release { ballot, round });
        self.leading.ask_successor(self.cx);
    }

    /// A hand-over comes to nothing: the leader goes on.
    fn stay(&mut self, reason: Stays) {
        let Some(handing) = self.leading.handing.current.take() else {
            return;
        };
        self.leading.handing.preferred.since = None;
        self.leading.handing.preferred.failures += 1;
        self.cx.note_stays(Some(handing.to.node), handing.wishes, reason);
        // Leases are asked for again.
        self.send_heartbeats();
    }

    /// With the leader's own beat: gives up, asks again, or begins by itself.
    pub(crate) fn tick_hand_over(&mut self) {
        match &self.leading.handing.current {
            Some(handing) if handing.until <= self.cx.now => {
                let nearing = handing.stage == Stage::Nearing;
                self.stay(if nearing { Stays::Behind } else { Stays::TimedOut });
            }
            Some(_) => self.leading.ask_successor(self.cx),
            None => self.consider_handing_back(),
        }
    }

    /// E2, E4: hands over to a less reluctant node that is near, once some such node has been fit for long enough.
    fn consider_handing_back(&mut self) {
        let Some(rest) = self.cx.options.hand_back else { return };
        if self.cx.options.reluctance == 0 {
            return;
        }
        let candidates = self.leading.successors(self.cx, self.cx.options.reluctance);
        let near = candidates
            .iter()
            .filter(|candidate| !candidate.far && !candidate.on_leave);
        let (fit, best) = (!candidates.is_empty(), near.min().map(|candidate| candidate.member));
        let now = self.cx.now;
        let preferred = &mut self.leading.handing.preferred;
        if !fit {
            preferred.since = None;
            return;
        }
        let since = *preferred.since.get_or_insert(now);
        let rested = now.since(since) >= rest * (1 << preferred.failures.min(MOST_WIDENED));
        if let Some(best) = best.filter(|_| rested) {
            self.begin_hand_over(best, Vec::new());
        }
    }
}

impl Replica {
    /// An operator, or a node that stops, wants another node to lead: a certain one, or the best.
    pub(crate) fn on_wish(&mut self, id: RequestId, to: Option<NodeId>) {
        match self.reign() {
            Some(mut reign) => reign.take_wish(id, to),
            None => self.cx.note_stays(to, vec![id], Stays::NotLeader),
        }
    }

    /// The leader asks this node to take its place.
    pub(crate) fn on_hand_over(&mut self, from: MemberId, release: Release, chosen: Slot) {
        let ballot = release.ballot;
        if ballot < self.acceptor.promised() {
            return self.reject(from, ballot);
        }
        self.follow(from, ballot);
        self.note_commit(ballot, chosen);
        self.succession.called = Some((release, chosen));
        self.settle_call();
    }

    /// Stands as successor once everything is here that the leader has seen chosen: until then that one can go on.
    pub(crate) fn settle_call(&mut self) {
        let Some((release, chosen)) = self.succession.called else {
            return;
        };
        if self.election.followed() != Some(release.ballot) {
            self.succession.called = None;
        } else if self.cx.log.chosen() >= chosen
            && matches!(self.role, Role::Follower)
            && self.could_stand()
            && !self.cx.is_stalled()
        {
            self.succession.called = None;
            // Without canvassing: the leader itself wants it.
            self.stand(Some(release));
        }
    }

    /// The next leader, if this node hands over.
    pub(crate) fn handing_over_to(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leading(leading) => leading.handing.current.as_ref().map(|handing| handing.to.node),
            _ => self.succession.handed_over.as_ref().map(|handed| handed.to),
        }
    }
}
