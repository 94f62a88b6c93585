//! Changing members and quorum system while the log goes on (rules R3 to R5 and R7; `admission` and `retirement` have the rest).
//!
//! Its safety comes from `configurations` (the configuration of each slot) and from the leader's rule that it
//! proposes in a slot only under the promises of that slot's configuration (L3 ii). This file has the conditions for a proposal of a change,
//! phase 1 with a new configuration under the ballot that leads already, and filling the window.
//!
//! R5: new members count towards the phase-1 quorum before they have started. If the present configuration has no reachable one either, members
//! that have promised count, too.

use alloc::boxed::Box;
use alloc::vec::Vec;

use quorum::{Configuration, Epoch, Member, NodeId, NodeSet, Phase, QuorumSystem};

use crate::ballot::Slot;
use crate::change::{Change, Objection, Waivers};
use crate::configurations::may_lead;
use crate::context::Context;
use crate::effect::{Outcome, Output, Record, Refusal, RequestId};
use crate::election::{Election, Role};
use crate::event::Event;
use crate::follower::Follower;
use crate::leader::Leading;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated, wrong};
use crate::phase_one::PhaseOne;
use crate::reign::Reign;
use crate::replica::{Replica, members};
use crate::time::Time;
use crate::value::Value;

/// The changes in progress, known in every role.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Reconfiguration {
    /// The newest configuration that the journal was told.
    recorded: u64,
    /// The newest configuration of which it was said that it is in force.
    in_force: u64,
    /// Changes up to here were judged by earlier processes.
    judged: Slot,
    /// R6: the configuration that does without this node, if it was told so.
    may_stop: Option<u64>,
}

impl Reconfiguration {
    /// For a process that finds on its disk the configuration of that epoch, and a chosen prefix.
    pub(crate) fn new(recorded: Epoch, in_force: Epoch, judged: Slot) -> Reconfiguration {
        Reconfiguration {
            recorded: recorded.0,
            in_force: in_force.0,
            judged,
            may_stop: None,
        }
    }

    pub(crate) fn may_stop(&self) -> Option<Epoch> {
        self.may_stop.map(Epoch)
    }

    /// R6: the configuration of that epoch does without this node. Returns whether that is news.
    pub(crate) fn dismiss(&mut self, epoch: Epoch) -> bool {
        let news = self.may_stop < Some(epoch.0);
        self.may_stop = self.may_stop.max(Some(epoch.0));
        news
    }

    /// Whether the journal has not been told yet of a change that was chosen. It must not forget its slot before (A7).
    pub(crate) fn awaits_record(&self, cx: &Context) -> bool {
        self.recorded < cx.configurations.newest().epoch().0
    }

    /// Whether this node may stand for election: it is one that may lead in a configuration that governs an open slot, as far as it knows.
    pub(crate) fn may_stand(&self, cx: &Context) -> bool {
        self.may_stop.is_none() && cx.configurations.may_lead(cx.log.chosen(), cx.me())
    }

    /// R6: whether clients have to ask another node, because the cluster does without this one.
    pub(crate) fn is_dismissed(&self) -> bool {
        self.may_stop.is_some()
    }
}

/// R3: the slots in which a leader may propose.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Opening {
    /// Slots up to here are open; all there are, if a phase-1 quorum of every known configuration has promised.
    last: Slot,
    /// The newest configuration that is open.
    epoch: Epoch,
    /// When the members of one that is not were last asked for their promises.
    asked: Time,
}

impl Opening {
    /// For a leader that begins with these promises.
    pub(crate) fn new(cx: &Context, phase_one: &PhaseOne) -> Opening {
        let (last, epoch) = Opening::open_to(cx, phase_one, Epoch(0));
        Opening {
            last,
            epoch,
            asked: cx.now,
        }
    }

    /// The last slot that is open.
    pub(crate) fn last(&self) -> Slot {
        self.last
    }

    /// The newest configuration that is open.
    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Whether every known configuration that governs an open slot has promised.
    pub(crate) fn is_whole(&self) -> bool {
        self.last == Slot(u64::MAX)
    }

    /// L3 ii: how far a leader with these promises may propose, and the newest configuration that is open then: each one's slots
    /// open on their own (R3). Those up to `opened` are open already.
    fn open_to(cx: &Context, phase_one: &PhaseOne, mut opened: Epoch) -> (Slot, Epoch) {
        let undecided = phase_one.decided() <= cx.log.chosen() || mutated(Mutant::DecidedIgnored);
        for (first, configuration) in cx.configurations.governing(cx.log.chosen()) {
            let epoch = configuration.epoch();
            let promised = || {
                phase_one.has_quorum(configuration, first) || (opened > Epoch(0) && mutated(Mutant::NewcomersUnasked))
            };
            if epoch > opened && !(undecided && promised()) {
                return (Slot(first.0 - 1), opened);
            }
            opened = opened.max(epoch);
        }
        (Slot(u64::MAX), opened)
    }
}

impl Context {
    /// Whether every slot before the first of the newest configuration is chosen.
    pub(crate) fn is_complete(&self) -> bool {
        self.log.chosen().next() >= self.configurations.newest_from()
    }

    /// The configuration of a newcomer's join document, until it knows a later one.
    pub(crate) fn newcomers_guide(&self) -> Option<&Configuration> {
        let newest = self.configurations.newest().epoch();
        let introduced = self.options.introduced.as_ref();
        introduced.filter(|introduced| introduced.epoch() > newest)
    }

    /// R4: a no-op for `slot`, if a chosen change waits for the slots before its first to be chosen.
    pub(crate) fn next_filler(&self, slot: Slot) -> Option<(Slot, Value)> {
        let wanting = slot < self.configurations.newest_from() && !mutated(Mutant::WindowUnfilled);
        wanting.then_some((slot, Value::Noop))
    }
}

impl Leading {
    /// R3: the slots of the newest configuration are not open unless its members have promised as members of the old ones.
    fn on_more_members(&mut self, cx: &Context) {
        self.followers.meet_peers(cx);
        let before = Slot(cx.configurations.newest_from().0 - 1);
        self.opening.last = self.opening.last.min(before);
    }

    /// R3: the members to ask for their promises now, each with the first slot to ask about.
    fn unpromised(&mut self, cx: &Context) -> Vec<(MemberId, Slot)> {
        let mut asked = Vec::new();
        if self.opening.is_whole() || mutated(Mutant::NewcomersLeftAlone) {
            return asked;
        }
        self.opening.asked = cx.now;
        for (first, configuration) in cx.configurations.governing(cx.log.chosen()) {
            if configuration.epoch() <= self.opening.epoch {
                continue;
            }
            let members = configuration.members().iter().map(MemberId::of);
            let absent: Vec<MemberId> = members
                .filter(|member| !self.phase_one.promised().contains(member))
                .collect();
            for member in &absent {
                self.phase_one.ask_later(*member, first);
            }
            asked.extend(self.phase_one.missing(absent));
        }
        asked
    }

    /// R3: whatever configurations a phase-1 quorum has promised for by now are open, once all that was reported as decided is
    /// known here (L7).
    pub(crate) fn open_configurations(&mut self, cx: &mut Context, election: &mut Election) {
        if self.opening.is_whole() {
            return;
        }
        let (last, epoch) = Opening::open_to(cx, &self.phase_one, self.opening.epoch);
        if epoch <= self.opening.epoch {
            return;
        }
        (self.opening.last, self.opening.epoch) = (last, epoch);
        let horizon = self.adopt();
        election.note_own_horizon(self.ballot(), horizon);
        cx.event(Event::ConfigurationOpened { epoch });
    }

    /// R5: whether the connected voters that have caught up to within a window are too few for a phase-2 quorum, or those that can promise
    /// (R3) too few for a phase-1 quorum. Nothing could be chosen after the change, and it could not be undone.
    fn behind(&self, cx: &Context, next: &Configuration) -> Option<Objection> {
        let (now, silence) = (cx.now, cx.silence());
        // Every member counts as heard when a reign begins.
        let there = |follower: &Follower| follower.has_answered(1) && follower.silent_for(now) < silence;
        let near = |follower: &Follower| there(follower) && follower.is_near(cx);
        let followers =
            |fit: &dyn Fn(&Follower) -> bool| -> Vec<MemberId> { self.followers.those(fit).chain([cx.me()]).collect() };
        let caught_up = members(next, followers(&near)) & next.universe();
        // A new disk may start only after the change.
        let new = next.members().iter().map(MemberId::of);
        let new = new.filter(|member| !cx.configurations.knows_newest(*member));
        let mut electing = followers(&there);
        if may_lead(next, cx.me()) && !cx.have_quorum(Phase::One, &electing) {
            // Now, too, no other node could be elected. It is enough that the slots open, for this node goes on.
            electing.extend(self.phase_one.promised());
        }
        let electing = members(next, electing.into_iter().chain(new)) & next.universe();
        let short = [(Phase::Two, caught_up), (Phase::One, electing)]
            .into_iter()
            .find(|(phase, there)| !next.is_quorum(*phase, *there));
        let short = short.filter(|_| !mutated(Mutant::BehindAccepted));
        short.map(|(_, there)| Objection::Behind {
            caught_up: there.len() as u8,
            voters: next.universe().len() as u8,
        })
    }
}

impl Reign<'_> {
    /// The next change that waits to be proposed, for `slot`; those that cannot be made are refused.
    pub(crate) fn next_change(&mut self, slot: Slot) -> Option<Value> {
        let ballot = self.leading.ballot();
        loop {
            let (change, waivers) = self.proposals.next_queued_change(self.cx, ballot)?;
            match self.object(slot, &change, waivers) {
                None => return Some(Value::Reconfigure(Box::new(change))),
                Some(objection) => self
                    .proposals
                    .refuse_change(self.cx, ballot, &change, Refusal::Change(objection)),
            }
        }
    }

    /// R2, R5, R7, R9: what there is to say against proposing a change in `slot`.
    fn object(&self, slot: Slot, change: &Change, waivers: Waivers) -> Option<Objection> {
        match self.cx.configurations.consider(slot, change) {
            Err(Objection::Pending { .. }) if mutated(Mutant::PendingIgnored) => return None,
            Err(objection) => return Some(objection),
            Ok(_) => {}
        }
        if let Some(node) = self.extents.returning(self.cx, &change.configuration) {
            return Some(Objection::EarlierLife { node });
        }
        let newest = self.cx.configurations.newest();
        if self.cx.configurations.are_two() || self.leading.is_changing() || !self.leading.opening.is_whole() {
            return Some(Objection::Unsettled { newest: newest.epoch() });
        }
        let next = &change.configuration;
        let behind = (!waivers.behind).then(|| self.leading.behind(self.cx, next)).flatten();
        let one_disk = || one_disk(next).filter(|_| !waivers.one_disk && one_disk(newest).is_none());
        let one_zone = || one_zone(next).filter(|_| !waivers.one_zone && one_zone(newest).is_none());
        wrong!(FrailAccepted if behind.is_none() && (one_disk().is_some() || one_zone().is_some()) => return None);
        behind
            .or_else(|| one_disk().map(|node| Objection::OneDisk { node }))
            .or_else(|| one_zone().map(|node| Objection::OneZone { node }))
    }
}

impl Replica {
    /// R2: a change is chosen in `slot`, which the chosen prefix has just reached.
    pub(crate) fn on_change_chosen(&mut self, slot: Slot, change: &Change) {
        let verdict = self.take_change(slot, change);
        let epoch = change.configuration.epoch();
        match verdict {
            Ok(from) => {
                self.cx.event(Event::ChangeChosen { epoch, slot, from });
                self.on_new_configuration();
            }
            // A process that starts plays what its disk knows of once more: that is no news.
            Err(_) if slot <= self.reconfiguration.judged => {}
            Err(objection) => self.cx.event(Event::ChangeVoid { slot, objection }),
        }
        if change.id.origin == self.cx.me().node && change.id.boot == self.cx.options.boot {
            let outcome = match verdict {
                Ok(from) => Outcome::Reconfigured { epoch, slot, from },
                Err(objection) => Outcome::Refused(Refusal::Change(objection)),
            };
            if self.proposals.forget_outstanding(change.id.sequence) {
                self.cx.output(Output::Answer(RequestId(change.id.sequence), outcome));
            }
        }
    }

    /// R1, R2: whether a change chosen in `slot` takes effect, and from which slot on.
    fn take_change(&mut self, slot: Slot, change: &Change) -> Result<Slot, Objection> {
        let newest = self.cx.configurations.newest().epoch();
        wrong!(ChangeJudgedLocally if self.cx.configurations.are_two() => return Err(Objection::Unsettled { newest }));
        let from = match self.cx.configurations.consider(slot, change) {
            Ok(_) if mutated(Mutant::InForceAtOnce) => slot.next(),
            Err(Objection::Pending { .. }) if mutated(Mutant::PendingIgnored) => {
                slot.plus(self.cx.configurations.alpha())
            }
            verdict => verdict?,
        };
        self.cx.configurations.put(from, change.configuration.clone());
        Ok(from)
    }

    /// There are new members to talk to, and perhaps to be led by.
    fn on_new_configuration(&mut self) {
        if self.cx.configurations.knows_newest(self.cx.me()) {
            self.reconfiguration.may_stop = None;
        }
        match &mut self.role {
            Role::Leading(leading) => {
                leading.on_more_members(&self.cx);
                leading.open_configurations(&mut self.cx, &mut self.election);
                self.ask_newcomers();
            }
            Role::Preparing(_) => self.prepare_newcomers(),
            Role::Follower | Role::Canvassing(_) => {}
        }
    }

    /// Records what must outlast a crash, and notes what the chosen prefix has brought about.
    pub(crate) fn settle_reconfiguration(&mut self) {
        let newest = self.cx.configurations.newest().epoch();
        if self.reconfiguration.recorded < newest.0 && self.cx.has_space() {
            self.reconfiguration.recorded = newest.0;
            self.write(
                Vec::from([Record::Configurations(self.cx.configurations.clone())]),
                Vec::new(),
            );
        }
        let complete = self.cx.is_complete();
        if complete && self.reconfiguration.in_force < newest.0 {
            self.reconfiguration.in_force = newest.0;
            self.cx.event(Event::InForce { epoch: newest });
        }
        let unkept = self.learner.recorded().next() < self.cx.configurations.newest_from();
        if complete && unkept && self.cx.has_space() && self.extents.is_trusted(&self.cx) {
            // R6: this disk must know by itself that the old configuration's slots are chosen.
            let record = self.learner.chosen_record(self.cx.log.chosen());
            self.write(record.into_iter().collect(), Vec::new());
        }
        self.settle_retirement();
    }

    /// The peers that this node may have to reach, with their addresses: the members of all configurations that are
    /// not retired, as the newest describes them, and for a newcomer those of the one that it was told of.
    #[must_use]
    pub fn contacts(&self) -> Vec<Member> {
        let mut contacts: Vec<Member> = Vec::new();
        let known = self
            .cx
            .configurations
            .entries()
            .iter()
            .rev()
            .map(|(_, configuration)| configuration);
        for member in self
            .cx
            .newcomers_guide()
            .into_iter()
            .chain(known)
            .flat_map(Configuration::members)
        {
            let id = MemberId::of(member);
            if contacts.iter().all(|known| MemberId::of(known) != id) {
                contacts.push(member.clone());
            }
        }
        contacts
    }

    /// R3: asks the members of a configuration that has not opened for the ballot that leads already.
    pub(crate) fn ask_newcomers(&mut self) {
        let Some(leading) = self.role.leading_mut() else { return };
        let (ballot, release) = (leading.ballot(), leading.phase_one.release());
        for (to, from) in leading.unpromised(&self.cx) {
            if to == self.cx.me() {
                self.on_prepare(to, ballot, from, release);
            } else {
                self.send_prepare(to, ballot, from, release);
            }
        }
    }

    /// Sees to what was lost: promises of a new configuration that are missing (R3), and farewells (R6).
    pub(crate) fn tick_reconfiguration(&mut self) {
        let (now, silence) = (self.cx.now, self.cx.silence());
        if let Role::Leading(leading) = &self.role
            && now.since(leading.opening.asked) >= silence
        {
            self.ask_newcomers();
        }
        if let Some(leading) = self.role.leading_mut() {
            leading.say_farewell(&mut self.cx);
        }
        self.settle_retirement();
    }
}

impl Waivers {
    /// The risks that a configuration takes (R7): its operator has accepted them.
    #[must_use]
    pub fn taken_by(configuration: &Configuration) -> Waivers {
        Waivers {
            behind: false,
            one_disk: one_disk(configuration).is_some(),
            one_zone: one_zone(configuration).is_some(),
        }
    }
}

/// R7: a member that would be a phase-2 quorum by itself.
fn one_disk(configuration: &Configuration) -> Option<NodeId> {
    let mut alone = configuration
        .universe()
        .iter()
        .filter(|index| configuration.is_quorum(Phase::Two, NodeSet::single(*index)));
    alone
        .next()
        .map(|index| configuration.members()[usize::from(index)].node)
}

/// R7: a member whose zone would hold a phase-2 quorum.
fn one_zone(configuration: &Configuration) -> Option<NodeId> {
    let members = configuration.members();
    let zone = |of: &Member| -> NodeSet {
        let same = |index: &u8| {
            let member = &members[usize::from(*index)];
            (&member.region, &member.zone) == (&of.region, &of.zone)
        };
        configuration.universe().iter().filter(same).collect()
    };
    let mut held = members
        .iter()
        .filter(|member| configuration.is_quorum(Phase::Two, zone(member)));
    held.next().map(|member| member.node)
}
