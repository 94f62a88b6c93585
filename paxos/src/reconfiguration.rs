//! Changes the members and the quorum system without stopping the log (rules R3 to R5 and R7; `admission` and
//! `retirement` have the rest).
//!
//! Safety follows from `configurations`, which assigns each slot one configuration, and from the rule that a leader
//! proposes in a slot only with promises from that slot's configuration (L3 ii). This module checks whether a change
//! may be proposed, runs phase 1 with the new configuration under the current ballot, and fills the window.
//!
//! R5: when a change is checked, its new members are assumed to be able to promise, even if they have not started yet.
//! If the current configuration has no reachable phase-1 quorum either, unreachable members that have already promised
//! count too.

use alloc::boxed::Box;
use alloc::vec::Vec;

use quorum::{Configuration, Epoch, Member, NodeId, NodeSet, Phase, QuorumSystem};

use crate::ballot::Slot;
use crate::change::{ChangeRejection, ConfigChange, RiskWaivers};
use crate::configurations::{Configurations, may_lead};
use crate::context::Context;
use crate::effect::{Outcome, Output, Record, RejectionReason, RequestId};
use crate::election::{Election, Role};
use crate::event::Event;
use crate::follower::FollowerProgress;
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated, wrong};
use crate::phase_one::PhaseOne;
use crate::replica::{Replica, members};
use crate::time::Time;
use crate::value::Value;

/// The progress of configuration changes, tracked in every role.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Reconfiguration {
    /// The slot of the first change whose configuration is not written to the journal yet.
    unrecorded: Option<Slot>,
    /// The newest epoch reported as in force.
    in_force: u64,
    /// The changes up to this slot were already processed by earlier processes.
    replayed: Slot,
    /// R6: the epoch that removed this node, once the node has been notified.
    may_stop: Option<u64>,
}

impl Reconfiguration {
    /// Creates the state from the configurations and the chosen prefix recovered from disk.
    pub(crate) fn new(configurations: &Configurations, genesis: Epoch, chosen: Slot) -> Reconfiguration {
        let last_change = Slot(configurations.newest_from().0.saturating_sub(configurations.alpha()));
        Reconfiguration {
            // A configuration that came with a snapshot is not in the journal, so every start records the newest one.
            unrecorded: (configurations.newest().epoch() > genesis).then_some(last_change),
            in_force: configurations.oldest().epoch().0,
            replayed: chosen.max(last_change),
            may_stop: None,
        }
    }

    pub(crate) fn may_stop(&self) -> Option<Epoch> {
        self.may_stop.map(Epoch)
    }

    /// R6: records that the configuration of `epoch` excludes this node. Returns whether that is new.
    pub(crate) fn mark_removed(&mut self, epoch: Epoch) -> bool {
        let is_new = self.may_stop < Some(epoch.0);
        self.may_stop = self.may_stop.max(Some(epoch.0));
        is_new
    }

    /// A7, C4: returns the last slot that may be trimmed. The slot of a change stays until the journal has recorded its
    /// configuration. That record needs disk space, so the earlier slots must not wait for it.
    pub(crate) fn trim_limit(&self) -> Slot {
        wrong!(TrimAwaitsSpace if self.unrecorded.is_some() => return Slot::ZERO);
        match self.unrecorded {
            Some(change) => Slot(change.0.saturating_sub(1)),
            None => Slot(u64::MAX),
        }
    }

    /// Returns whether this node may campaign: as far as it knows, it may lead in a configuration that governs an open
    /// slot.
    pub(crate) fn may_campaign(&self, cx: &Context) -> bool {
        self.may_stop.is_none() && cx.configurations.may_lead(cx.log.chosen(), cx.me())
    }

    /// R6: returns whether this node was removed from the cluster, so that clients must use another node.
    pub(crate) fn is_removed(&self) -> bool {
        self.may_stop.is_some()
    }
}

/// R3: the slots in which a leader may propose.
#[derive(Clone, Hash, Debug)]
pub(crate) struct ProposableSlots {
    /// The last slot in which the leader may propose. It is `u64::MAX` if a phase-1 quorum of every known configuration
    /// has promised.
    last: Slot,
    /// The epoch of the newest open configuration. A configuration is open once a phase-1 quorum of it has promised.
    epoch: Epoch,
    /// When promises were last requested from the members of a configuration that is not open.
    asked: Time,
}

impl ProposableSlots {
    /// Creates the state for a new leader, from the promises that it has collected.
    pub(crate) fn new(cx: &Context, phase_one: &PhaseOne) -> ProposableSlots {
        let (last, epoch) = ProposableSlots::open_to(cx, phase_one, Epoch(0));
        ProposableSlots {
            last,
            epoch,
            asked: cx.now,
        }
    }

    /// Returns the last slot in which the leader may propose.
    pub(crate) fn last(&self) -> Slot {
        self.last
    }

    /// Returns the epoch of the newest configuration in whose slots the leader may propose.
    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns whether a phase-1 quorum has promised in every known configuration that governs an open slot.
    pub(crate) fn are_all_open(&self) -> bool {
        self.last == Slot(u64::MAX)
    }

    /// L3 ii: returns the last slot in which a leader with these promises may propose, and the newest open epoch. Each
    /// configuration opens separately (R3). Those up to `opened` are already open.
    fn open_to(cx: &Context, phase_one: &PhaseOne, mut opened: Epoch) -> (Slot, Epoch) {
        let is_ahead = |member: &MemberId| phase_one.reports_decided(*member, cx.log.chosen().next());
        let waits =
            mutated(Mutant::LatePromiseAwaited) && opened > Epoch(0) && phase_one.promised().iter().any(is_ahead);

        // The quorums of two configurations need not intersect, so the promises of one say nothing about the votes in
        // another.
        for (first, configuration) in cx.configurations.governing(cx.log.chosen()) {
            let epoch = configuration.epoch();
            let promised = || {
                phase_one.has_quorum(configuration, first) || (opened > Epoch(0) && mutated(Mutant::NewcomersUnasked))
            };
            if epoch > opened && (waits || !promised()) {
                return (Slot(first.0 - 1), opened);
            }
            opened = opened.max(epoch);
        }

        (Slot(u64::MAX), opened)
    }
}

impl Context {
    /// Returns whether the newest configuration is in force, which it is once all slots of earlier configurations are
    /// chosen.
    pub(crate) fn is_newest_in_force(&self) -> bool {
        self.log.chosen().next() >= self.configurations.newest_from()
    }

    /// Returns the configuration from a joining node's join document, until the node has learned it from the log.
    pub(crate) fn join_configuration(&self) -> Option<&Configuration> {
        let newest = self.configurations.newest().epoch();
        let introduced = self.options.introduced.as_ref();
        introduced.filter(|introduced| introduced.epoch() > newest)
    }

    /// R4: returns a no-op for `slot`, if a chosen change needs the slot to be filled before it takes effect.
    pub(crate) fn next_filler(&self, slot: Slot) -> Option<(Slot, Value)> {
        let is_needed = slot < self.configurations.newest_from() && !mutated(Mutant::WindowUnfilled);
        is_needed.then_some((slot, Value::Noop))
    }
}

impl LeaderState {
    /// R3: blocks proposals in the slots of a newly chosen configuration, until a phase-1 quorum of its members has
    /// promised.
    fn on_more_members(&mut self, cx: &Context) {
        self.followers.sync_with_peers(cx);
        let before = Slot(cx.configurations.newest_from().0 - 1);
        self.open_slots.last = self.open_slots.last.min(before);
    }

    /// R3: returns the members whose promises must be requested now, each with the first slot to cover.
    fn unpromised(&mut self, cx: &Context) -> Vec<(MemberId, Slot)> {
        let mut asked = Vec::new();
        if self.open_slots.are_all_open() || mutated(Mutant::NewcomersLeftAlone) {
            return asked;
        }

        self.open_slots.asked = cx.now;
        for (first, configuration) in cx.configurations.governing(cx.log.chosen()) {
            if configuration.epoch() <= self.open_slots.epoch {
                continue;
            }

            let members = configuration.members().iter().map(MemberId::of);
            for member in members.clone() {
                self.phase_one.discard_if_ahead(member, first);
            }
            let absent: Vec<MemberId> = members
                .filter(|member| !self.phase_one.promised().contains(member))
                .collect();
            for member in &absent {
                self.phase_one.add_newcomer(*member, first);
            }
            asked.extend(self.phase_one.missing(absent));
        }
        asked
    }

    /// R3: opens every configuration for which a phase-1 quorum has promised, once the slots that this quorum
    /// reported as decided are learned (L7).
    pub(crate) fn open_configurations(&mut self, cx: &mut Context, election: &mut Election) {
        if self.open_slots.are_all_open() {
            return;
        }

        let (last, epoch) = ProposableSlots::open_to(cx, &self.phase_one, self.open_slots.epoch);
        if epoch <= self.open_slots.epoch {
            return;
        }

        // This leader has proposed nothing in the slots that open now.
        let chosen = cx.log.chosen();
        let decided = if chosen > self.open_slots.last {
            chosen
        } else {
            Slot::ZERO
        };
        self.open_slots.last = last;
        self.open_slots.epoch = epoch;

        let horizon = self.adopt(cx, decided);
        election.set_own_horizon(self.ballot(), horizon);
        cx.event(Event::ConfigurationOpened { epoch });
    }

    /// R5: rejects `next` if it could not form both quorums now. Its phase-2 quorum must consist of voters that are
    /// connected and at most one window behind, and its phase-1 quorum of voters that can promise (R3). One of the
    /// former must be able to lead. Otherwise nothing could be chosen after the change, so the change could not
    /// be undone.
    fn check_caught_up(&self, cx: &Context, next: &Configuration) -> Option<ChangeRejection> {
        let now = cx.now;
        let timeout = cx.effective_timeout();
        // Require an actual response, because every member counts as recently heard at the start of a term.
        let is_reachable = |follower: &FollowerProgress| follower.has_answered(1) && follower.silent_for(now) < timeout;
        let is_caught_up = |follower: &FollowerProgress| is_reachable(follower) && follower.is_caught_up(cx);
        let followers = |fit: &dyn Fn(&FollowerProgress) -> bool| -> Vec<MemberId> {
            self.followers.matching(fit).chain([cx.me()]).collect()
        };
        let caught_up = members(next, followers(&is_caught_up)) & next.universe();

        // Count new members as able to promise, because a node with a new disk may start only after the change.
        let new = next.members().iter().map(MemberId::of);
        let new = new.filter(|member| !cx.configurations.knows_newest(*member));
        let mut electing = followers(&is_reachable);
        if may_lead(next, cx.me()) && !cx.have_quorum(Phase::One, &electing) {
            // No other node could be elected under the current configuration either. This node stays leader, so it is
            // enough that it has the promises which it needs to propose under the new configuration.
            electing.extend(self.phase_one.promised());
        }
        let electing = members(next, electing.into_iter().chain(new)) & next.universe();

        let lacking = [(Phase::Two, caught_up), (Phase::One, electing)]
            .into_iter()
            .find(|(phase, voters)| !next.is_quorum(*phase, *voters));

        // A member that may not lead yet cannot report whether it is able to.
        let is_unfit = |member: &MemberId| {
            let declines = |follower: &FollowerProgress| follower.contact.reluctance().is_none();
            may_lead(cx.configurations.newest(), *member) && self.followers.get(*member).is_some_and(declines)
        };
        let has_leader = followers(&is_caught_up)
            .iter()
            .any(|member| may_lead(next, *member) && !is_unfit(member));
        let is_leaderless = !has_leader && !mutated(Mutant::LeaderlessChangeAccepted);

        let available = match lacking {
            Some((_, voters)) => voters,
            None if is_leaderless => caught_up,
            None => return None,
        };
        wrong!(BehindAccepted if !is_leaderless => return None);
        Some(ChangeRejection::Behind {
            caught_up: available.len() as u8,
            voters: next.universe().len() as u8,
        })
    }
}

impl LeaderContext<'_> {
    /// Returns the next valid queued change to propose in `slot`, and rejects any invalid changes queued before it.
    pub(crate) fn next_change(&mut self, slot: Slot) -> Option<Value> {
        let ballot = self.leading.ballot();
        loop {
            let (change, waivers) = self.proposals.next_queued_change(self.cx, ballot)?;
            match self.find_rejection(slot, &change, waivers) {
                None => return Some(Value::Reconfigure(Box::new(change))),
                Some(rejection) => {
                    self.proposals
                        .reject_change(self.cx, ballot, &change, RejectionReason::Change(rejection))
                }
            }
        }
    }

    /// R2, R5, R7, R9: returns the reason not to propose a change in `slot`, if there is one.
    fn find_rejection(&self, slot: Slot, change: &ConfigChange, waivers: RiskWaivers) -> Option<ChangeRejection> {
        match self.cx.configurations.validate_change(slot, change) {
            Err(ChangeRejection::Pending { .. }) if mutated(Mutant::PendingIgnored) => return None,
            Err(rejection) => return Some(rejection),
            Ok(_) => {}
        }

        if let Some(node) = self.watermarks.find_returning_member(self.cx, &change.configuration) {
            return Some(ChangeRejection::EarlierLife { node });
        }

        // R6: nodes keep only two configurations, so another change would drop one whose members may still be needed.
        let newest = self.cx.configurations.newest();
        if self.cx.configurations.has_unretired()
            || self.leading.is_changing()
            || !self.leading.open_slots.are_all_open()
        {
            return Some(ChangeRejection::Unsettled { newest: newest.epoch() });
        }

        let next = &change.configuration;
        let behind = if waivers.behind {
            None
        } else {
            self.leading.check_caught_up(self.cx, next)
        };
        // R7: a risk that the current configuration already has needs no waiver, because the change does not add it.
        let single_disk_quorum =
            || single_disk_quorum(next).filter(|_| !waivers.one_disk && single_disk_quorum(newest).is_none());
        let single_zone_quorum =
            || single_zone_quorum(next).filter(|_| !waivers.one_zone && single_zone_quorum(newest).is_none());
        wrong!(FrailAccepted if behind.is_none() && (single_disk_quorum().is_some() || single_zone_quorum().is_some()) => return None);
        behind
            .or_else(|| single_disk_quorum().map(|node| ChangeRejection::OneDisk { node }))
            .or_else(|| single_zone_quorum().map(|node| ChangeRejection::OneZone { node }))
    }
}

impl Replica {
    /// R2: handles a change chosen in `slot`, which the chosen prefix has just reached.
    pub(crate) fn on_change_chosen(&mut self, slot: Slot, change: &ConfigChange) {
        let result = self.apply_change(slot, change);
        let epoch = change.configuration.epoch();

        match result {
            Ok(from) => {
                self.cx.event(Event::ChangeChosen { epoch, slot, from });
                self.reconfiguration.unrecorded.get_or_insert(slot);
                self.on_new_configuration();
            }
            // Report nothing for changes that are replayed at process start.
            Err(_) if slot <= self.reconfiguration.replayed => {}
            Err(objection) => self.cx.event(Event::ChangeVoid { slot, objection }),
        }

        if change.id.origin == self.cx.me().node && change.id.boot == self.cx.options.boot {
            let outcome = match result {
                Ok(from) => Outcome::Reconfigured { epoch, slot, from },
                Err(rejection) => Outcome::Refused(RejectionReason::Change(rejection)),
            };
            if self.proposals.forget_outstanding(change.id.sequence) {
                self.cx.output(Output::Answer(RequestId(change.id.sequence), outcome));
            }
        }
    }

    /// R1, R2: applies a change chosen in `slot` if it is valid, and returns the first slot that it governs.
    fn apply_change(&mut self, slot: Slot, change: &ConfigChange) -> Result<Slot, ChangeRejection> {
        let newest = self.cx.configurations.newest().epoch();
        wrong!(ChangeJudgedLocally if self.cx.configurations.has_unretired() => return Err(ChangeRejection::Unsettled { newest }));
        let from = match self.cx.configurations.validate_change(slot, change) {
            Ok(_) if mutated(Mutant::InForceAtOnce) => slot.next(),
            Err(ChangeRejection::Pending { .. }) if mutated(Mutant::PendingIgnored) => {
                slot.plus(self.cx.configurations.alpha())
            }
            result => result?,
        };

        self.cx.configurations.put(from, change.configuration.clone());
        Ok(from)
    }

    /// Contacts the members of a newly chosen configuration.
    fn on_new_configuration(&mut self) {
        if self.cx.configurations.knows_newest(self.cx.me()) {
            self.reconfiguration.may_stop = None;
        }

        match &mut self.role {
            Role::Leader(leading) => {
                leading.on_more_members(&self.cx);
                leading.open_configurations(&mut self.cx, &mut self.election);
                self.request_new_promises();
            }
            Role::Candidate(_) => self.prepare_newcomers(),
            Role::Follower | Role::PreCandidate(_) => {}
        }
    }

    /// Writes the configurations to the journal if they have changed and the disk has space.
    pub(crate) fn record_configurations(&mut self) {
        if self.cx.has_space() && self.reconfiguration.unrecorded.take().is_some() {
            let record = Record::Configurations(self.cx.configurations.clone());
            self.write(Vec::from([record]), Vec::new());
        }
    }

    /// Persists a new configuration, and reports when it has come into force.
    pub(crate) fn advance_reconfiguration(&mut self) {
        self.record_configurations();

        let newest = self.cx.configurations.newest().epoch();
        let is_in_force = self.cx.is_newest_in_force();
        if is_in_force && self.reconfiguration.in_force < newest.0 {
            self.reconfiguration.in_force = newest.0;
            self.cx.event(Event::InForce { epoch: newest });
        }

        let is_unrecorded = self.learner.recorded().next() < self.cx.configurations.newest_from();
        if is_in_force && is_unrecorded && self.cx.has_space() && self.watermarks.is_trusted(&self.cx) {
            // R6: persist that the old configuration's slots are chosen, so that this disk can recover them without a
            // peer.
            let record = self.learner.chosen_record(self.cx.log.chosen());
            self.write(record.into_iter().collect(), Vec::new());
        }

        self.advance_retirement();
    }

    /// Returns the peers that this node may need to reach, with their addresses. They are the members of all
    /// configurations that are not retired, and for a joining node also those of its join configuration. For a member
    /// of several configurations, the newest entry is used.
    #[must_use]
    pub fn contacts(&self) -> Vec<Member> {
        let mut contacts: Vec<Member> = Vec::new();
        let known = self.cx.configurations.entries().iter().rev();
        let known = known.map(|(_, configuration)| configuration);
        let configurations = self.cx.join_configuration().into_iter().chain(known);
        for member in configurations.flat_map(Configuration::members) {
            let id = MemberId::of(member);
            if contacts.iter().all(|known| MemberId::of(known) != id) {
                contacts.push(member.clone());
            }
        }
        contacts
    }

    /// R3: requests promises of the current ballot from the members of a configuration that is not open yet.
    pub(crate) fn request_new_promises(&mut self) {
        let Some(leading) = self.role.leading_mut() else { return };
        let ballot = leading.ballot();
        let release = leading.phase_one.release();
        for (to, from) in leading.unpromised(&self.cx) {
            if to == self.cx.me() {
                self.on_prepare(to, ballot, from, release);
            } else {
                self.send_prepare(to, ballot, from, release);
            }
        }
    }

    /// Retransmits `Prepare`s to the members of a new configuration (R3), and `Retired` to removed members (R6).
    pub(crate) fn tick_reconfiguration(&mut self) {
        let now = self.cx.now;
        let timeout = self.cx.effective_timeout();
        if let Role::Leader(leading) = &self.role
            // E3: each `Prepare` delays its receiver's own campaign (E2), which a leader without a quorum must not do.
            && (leading.is_healthy() || mutated(Mutant::UnhealthyLeaderPrepares))
            && now.since(leading.open_slots.asked) >= timeout
        {
            self.request_new_promises();
        }

        if let Some(leading) = self.role.leading_mut() {
            leading.resend_retired(&mut self.cx);
        }
        self.advance_retirement();
    }
}

impl RiskWaivers {
    /// R7: returns the waivers that an administrator must give to accept the risks of `configuration`.
    #[must_use]
    pub fn required_by(configuration: &Configuration) -> RiskWaivers {
        RiskWaivers {
            behind: false,
            one_disk: single_disk_quorum(configuration).is_some(),
            one_zone: single_zone_quorum(configuration).is_some(),
        }
    }
}

/// R7: returns a member that would be a phase-2 quorum by itself, if there is one.
fn single_disk_quorum(configuration: &Configuration) -> Option<NodeId> {
    let mut alone = configuration
        .universe()
        .iter()
        .filter(|index| configuration.is_quorum(Phase::Two, NodeSet::single(*index)));
    alone
        .next()
        .map(|index| configuration.members()[usize::from(index)].node)
}

/// R7: returns a member of a zone that contains a whole phase-2 quorum, if there is such a zone.
fn single_zone_quorum(configuration: &Configuration) -> Option<NodeId> {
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
