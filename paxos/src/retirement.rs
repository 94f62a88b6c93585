//! Retires an old configuration, and removes the leader and members that the new one excludes (rules R6 and R8).
//!
//! An excluded leader could lead safely, but steps down because it will soon be shut down.
//!
//! A leader that knows only a retired configuration learns of that from its heartbeat responses, and steps down if it
//! is more than one window behind. The leader notifies removed members when they may stop. A member that misses the
//! notice learns it from any node that it contacts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorum::{Configuration, Epoch, Phase, QuorumSystem};

use crate::ballot::Slot;
use crate::configurations::may_lead;
use crate::context::Context;
use crate::effect::Refusal;
use crate::event::Event;
use crate::follower::Follower;
use crate::leader::Leading;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
use crate::reconfiguration::Reconfiguration;
use crate::reign::Reign;
use crate::replica::{Replica, members};

/// For how many heartbeat rounds the leader notifies a removed member. A member that misses every notice finds out by
/// probing its peers.
const FAREWELLS: u32 = 8;

/// The leader's state for removing members.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Leaving {
    /// The removed members to notify, each with the number of remaining notices.
    farewells: BTreeMap<MemberId, u32>,
    /// R8: whether this leader has already attempted a transfer because it is excluded.
    offered: bool,
}

impl Context {
    /// R6: retires every configuration before the newest one. Returns the removed members.
    fn retire(&mut self) -> Vec<MemberId> {
        let mut left = self.configurations.member_ids();
        self.configurations.retire();
        left.retain(|member| !self.configurations.knows(*member));
        for gone in &left {
            if self.configurations.newest().member(gone.node).is_none() {
                self.paths.forget(gone.node);
            }
        }
        let epoch = self.configurations.newest().epoch();
        self.event(Event::ConfigurationRetired {
            epoch,
            left: left.clone(),
        });
        left
    }

    /// R8: returns whether this node, which leads, may not lead in the newest configuration.
    fn is_left_out(&self) -> bool {
        !may_lead(self.configurations.newest(), self.me()) && !mutated(Mutant::LeftOutLeads)
    }
}

impl Reconfiguration {
    /// Returns whether this node was removed from the configuration, but not yet notified that it may stop.
    pub(crate) fn is_leaving(&self, cx: &Context) -> bool {
        let me = cx.me();
        cx.is_complete()
            && !self.is_dismissed()
            && !cx.configurations.knows_newest(me)
            && cx.configurations.newest().epoch() > cx.options.genesis.epoch()
            && cx
                .options
                .introduced
                .as_ref()
                .is_none_or(|introduced| introduced.epoch() <= cx.configurations.newest().epoch())
    }
}

impl Leading {
    /// R6: notifies the removed members again that they may stop.
    pub(crate) fn say_farewell(&mut self, cx: &mut Context) {
        let epoch = cx.configurations.newest().epoch();
        let farewells = &mut self.leaving.farewells;
        farewells.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
        for member in farewells.keys().copied().collect::<Vec<_>>() {
            cx.send(member, Message::Retired(message::Retired { epoch }));
        }
    }
}

impl Reign<'_> {
    /// R6: returns whether a phase-2 quorum of the newest configuration has durably recorded all earlier slots as
    /// chosen.
    fn is_kept(&self) -> bool {
        let (from, newest) = (self.cx.configurations.newest_from(), self.cx.configurations.newest());
        let holds = |prefix: Slot| prefix.next() >= from;
        let kept_by = |member: MemberId, follower: &Follower| {
            wrong!(RetiredUnkept => return follower.chosen());
            self.extents.remembered(member).chosen
        };
        let keepers = self
            .leading
            .followers
            .iter()
            .filter(|(member, follower)| holds(kept_by(*member, follower)));
        let own = holds(self.extents.own().chosen).then_some(self.cx.me());
        let keepers = members(newest, keepers.map(|(member, _)| member).chain(own));
        newest.is_quorum(Phase::Two, keepers) || mutated(Mutant::RetiredWhenChosen)
    }

    /// R6: notifies the removed members that they may stop, and the others that the old configuration is retired.
    fn dismiss(&mut self, left: Vec<MemberId>) {
        let (me, epoch) = (self.cx.me(), self.cx.configurations.newest().epoch());
        self.leading.followers.forget(&left);
        let others: Vec<MemberId> = left.into_iter().filter(|member| *member != me).collect();
        self.leading
            .leaving
            .farewells
            .extend(others.iter().map(|member| (*member, FAREWELLS)));
        for member in others {
            self.cx.send(member, Message::Retired(message::Retired { epoch }));
        }
        self.send_heartbeats();
    }

    /// R8: makes one attempt to transfer leadership if this leader is excluded and another member could lead. Returns
    /// whether a transfer is in progress.
    fn gives_way(&mut self) -> bool {
        if !self.cx.is_left_out() {
            return false;
        }
        let successor = self.leading.best_successor(self.cx, u32::MAX);
        if self.leading.handing.is_under_way() {
            return true;
        }
        let tried = core::mem::replace(&mut self.leading.leaving.offered, true);
        match successor {
            Some(successor) if !tried => {
                self.begin_hand_over(successor, Vec::new());
                true
            }
            _ => false,
        }
    }
}

impl Replica {
    /// R6: handles the leader's report that every configuration before `oldest` is retired.
    pub(crate) fn note_oldest(&mut self, oldest: Epoch) {
        if self.cx.configurations.are_two() && self.cx.configurations.newest().epoch() <= oldest {
            self.cx.retire();
        }
    }

    /// R6: handles the notice that a configuration without this node is in force.
    pub(crate) fn on_retired(&mut self, epoch: Epoch) {
        let newest = self.cx.configurations.newest().epoch();
        let introduced = self.cx.options.introduced.as_ref().map(Configuration::epoch);
        let needed = if newest < epoch {
            introduced.is_some_and(|introduced| introduced > epoch)
        } else {
            newest > epoch || self.cx.configurations.knows_newest(self.cx.me())
        };
        if needed || !self.reconfiguration.dismiss(epoch) {
            return;
        }
        self.cx.event(Event::MayStop { epoch });
        // This node will learn no more slots, so end all requests instead of letting them wait.
        self.proposals.refuse_own(&mut self.cx, Refusal::NoLeader);
        self.proposals.doubt_outstanding(&mut self.cx);
    }

    /// A8, R6: handles a message from a non-member, and notifies the sender if its configuration is known to be
    /// retired.
    pub(crate) fn answer_stranger(&mut self, from: MemberId, epoch: Epoch) {
        let newest = self.cx.configurations.newest().epoch();
        let retired = !self.cx.configurations.are_two()
            && self.cx.is_complete()
            && epoch <= newest
            && newest > self.cx.options.genesis.epoch();
        if retired && from.node != self.cx.me().node {
            self.cx.send(from, Message::Retired(message::Retired { epoch: newest }));
        }
    }

    /// R6: retires the old configuration once all its slots are chosen and a phase-2 quorum of the new one has recorded
    /// that durably. R8: an excluded leader leaves this to its successor, if there is one.
    pub(crate) fn settle_retirement(&mut self) {
        let early = || self.cx.configurations.are_two() && mutated(Mutant::RetiredWhenChosen);
        let due = self.cx.is_complete() || early();
        let Some(mut reign) = self.reign() else { return };
        if !due || reign.gives_way() {
            return;
        }
        if reign.cx.configurations.are_two() && reign.is_kept() {
            self.retire_as_leader();
        }
        self.leave_if_left_out();
    }

    fn retire_as_leader(&mut self) {
        let me = self.cx.me();
        let left = self.cx.retire();
        let epoch = self.cx.configurations.newest().epoch();
        if left.contains(&me) {
            self.on_retired(epoch);
        }
        if let Some(mut reign) = self.reign() {
            reign.dismiss(left);
        }
    }

    /// R8: an excluded leader that could not transfer leadership steps down, so that the others hold an election.
    fn leave_if_left_out(&mut self) {
        if !self.cx.is_left_out() {
            return;
        }
        let epoch = self.cx.configurations.newest().epoch();
        self.cx.event(Event::LeftOut { epoch });
        self.hand_in();
    }
}
