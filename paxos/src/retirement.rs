//! The end of an old configuration, and of a leader or member that the new one leaves out (rules R6 and R8).
//!
//! A leader that is left out could lead safely, but will be switched off soon.
//!
//! A leader that knows only a retired configuration learns this from the answers to its heartbeats, and gives way if it lacks more than a
//! window. The leader tells removed members when they may stop; one that missed this asks any node.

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

/// How often a leader tells a node that it is not needed any more, once for each of its heartbeats. A node that misses all of them
/// asks.
const FAREWELLS: u32 = 8;

/// A leader's knowledge of leaving members.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Leaving {
    /// Members to tell that they may stop, and how many times more.
    farewells: BTreeMap<MemberId, u32>,
    /// R8: this leader has tried to hand over because it is left out.
    offered: bool,
}

impl Context {
    /// R6: nothing before the newest configuration is needed any more. Returns the members that left.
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

    /// R8: whether this node, which leads, may not lead in the newest configuration.
    fn is_left_out(&self) -> bool {
        !may_lead(self.configurations.newest(), self.me()) && !mutated(Mutant::LeftOutLeads)
    }
}

impl Reconfiguration {
    /// Whether this node has been left out and was not told yet that it may stop.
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
    /// R6: tells removed members once more that they may stop.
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
    /// R6: whether a phase-2 quorum of the newest configuration has all slots before it on its disks, as chosen.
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

    /// R6: tells the members that have left that they may stop, and the others that the old configuration is retired.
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

    /// R8: hands over, once, if this leader is left out and another member could lead. Returns whether that is under way.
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
    /// R6: the leader says that everything before `oldest` is retired.
    pub(crate) fn note_oldest(&mut self, oldest: Epoch) {
        if self.cx.configurations.are_two() && self.cx.configurations.newest().epoch() <= oldest {
            self.cx.retire();
        }
    }

    /// R6: this node is told that a configuration without it has taken over.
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
        // Nothing more is chosen here, so no request waits for news that never come.
        self.proposals.refuse_own(&mut self.cx, Refusal::NoLeader);
        self.proposals.doubt_outstanding(&mut self.cx);
    }

    /// A8, R6: a message from a node that is not a member. If its configuration is known to be retired, it is told so.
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

    /// R6: retires the old configuration when every slot of it is chosen, and a phase-2 quorum of the new one has them on its
    /// disks as such. R8: a leader that is left out leaves this to its successor, if there is one.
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

    /// R8: a leader that is left out, and could not hand over, leaves the others to elect.
    fn leave_if_left_out(&mut self) {
        if !self.cx.is_left_out() {
            return;
        }
        let epoch = self.cx.configurations.newest().epoch();
        self.cx.event(Event::LeftOut { epoch });
        self.hand_in();
    }
}
