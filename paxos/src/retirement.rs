//! Retires an old configuration, and removes the leader and members that the new one excludes (rules R6 and R8).
//!
//! An excluded leader could lead safely, but steps down because it will soon be shut down.
//!
//! A leader that knows only a retired configuration finds that out from the responses to its heartbeats, and steps down
//! if it is more than one window behind. The leader notifies removed members when they may stop. A member that misses
//! the notice gets it from any node that it contacts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorum::{Configuration, Epoch, Phase, QuorumSystem};

use crate::ballot::Slot;
use crate::configurations::may_lead;
use crate::context::Context;
use crate::departure::Departures;
use crate::effect::RejectionReason;
use crate::event::Event;
use crate::follower::FollowerProgress;
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::message::{self, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::reconfiguration::Reconfiguration;
use crate::replica::{Replica, members};
use crate::wire::Message;

/// For how many heartbeat rounds the leader notifies a removed member. A member that misses every notice finds out by
/// probing its peers.
const RETIRED_NOTICE_ROUNDS: u32 = 8;

/// The leader's state for removing members.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct PendingRemovals {
    /// The removed members to notify, each with the number of remaining notices.
    notices: BTreeMap<MemberId, u32>,
    /// R8: whether this leader, which may not lead in the newest configuration, has already attempted a leadership
    /// transfer.
    transfer_attempted: bool,
}

impl Context {
    /// R6: retires every configuration before the newest one. Returns the removed members.
    fn retire(&mut self) -> Vec<MemberId> {
        let mut left = self.configurations.member_ids();
        self.configurations.retire();
        left.retain(|member| !self.configurations.knows(*member));

        // A node whose disk was replaced stays reachable on the same path.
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

    /// R8: returns whether the newest configuration excludes this leader from leading.
    fn is_excluded(&self) -> bool {
        !may_lead(self.configurations.newest(), self.me()) && !mutated(Mutant::LeftOutLeads)
    }
}

impl Reconfiguration {
    /// Returns whether this node was removed from the configuration, but not yet notified that it may stop.
    pub(crate) fn is_leaving(&self, cx: &Context) -> bool {
        let me = cx.me();
        cx.is_newest_in_force()
            && !self.is_removed()
            && !cx.configurations.knows_newest(me)
            && cx.configurations.newest().epoch() > cx.options.genesis.epoch()
            && cx
                .options
                .introduced
                .as_ref()
                .is_none_or(|introduced| introduced.epoch() <= cx.configurations.newest().epoch())
    }
}

impl LeaderState {
    /// R6: notifies the removed members again that they may stop.
    pub(crate) fn resend_retired(&mut self, cx: &mut Context) {
        let epoch = cx.configurations.newest().epoch();
        let removal_notices = &mut self.removals.notices;
        removal_notices.retain(|_, left| {
            *left -= 1;
            *left > 0
        });

        for member in removal_notices.keys().copied().collect::<Vec<_>>() {
            cx.send(member, Message::Retired(message::Retired { epoch }));
        }
    }
}

impl LeaderContext<'_> {
    /// R6: returns whether a phase-2 quorum of the newest configuration has durably recorded all earlier slots as
    /// chosen.
    fn is_old_log_durable(&self) -> bool {
        let from = self.cx.configurations.newest_from();
        let newest = self.cx.configurations.newest();
        let holds = |prefix: Slot| prefix.next() >= from;
        let kept_by = |member: MemberId, follower: &FollowerProgress| {
            wrong!(RetiredUnkept => return follower.chosen());
            self.watermarks.remembered(member).chosen
        };

        let keepers = self
            .leading
            .followers
            .iter()
            .filter(|(member, follower)| holds(kept_by(*member, follower)));
        let own = holds(self.watermarks.own().chosen).then_some(self.cx.me());
        let keepers = members(newest, keepers.map(|(member, _)| member).chain(own));
        newest.is_quorum(Phase::Two, keepers) || mutated(Mutant::RetiredWhenChosen)
    }

    /// R6: notifies the removed members that they may stop, and the others that the old configuration is retired.
    fn notify_removed(&mut self, left: Vec<MemberId>) {
        let me = self.cx.me();
        let epoch = self.cx.configurations.newest().epoch();
        self.leading.followers.forget(&left);
        self.leading.departures = Departures::default();

        let others: Vec<MemberId> = left.into_iter().filter(|member| *member != me).collect();
        self.leading
            .removals
            .notices
            .extend(others.iter().map(|member| (*member, RETIRED_NOTICE_ROUNDS)));
        for member in others {
            self.cx.send(member, Message::Retired(message::Retired { epoch }));
        }
        self.send_heartbeats();
    }

    /// R8: makes one attempt to transfer leadership if this leader is excluded and another member could lead. Returns
    /// whether a transfer is in progress.
    fn transfer_if_excluded(&mut self) -> bool {
        if !self.cx.is_excluded() {
            return false;
        }
        let successor = self.best_successor();
        if self.leading.transfer.is_in_progress() {
            return true;
        }

        let tried = core::mem::replace(&mut self.leading.removals.transfer_attempted, true);
        match successor {
            Some(successor) if !tried => {
                self.begin_forced_transfer(successor);
                true
            }
            _ => false,
        }
    }
}

impl Replica {
    /// R6: handles the leader's report that every configuration before `oldest` is retired.
    pub(crate) fn retire_before(&mut self, oldest: Epoch) {
        if self.cx.configurations.has_unretired() && self.cx.configurations.newest().epoch() <= oldest {
            self.cx.retire();
        }
    }

    /// R6: handles the notice that a configuration without this node is in force.
    pub(crate) fn on_retired(&mut self, epoch: Epoch) {
        let newest = self.cx.configurations.newest().epoch();
        let introduced = self.cx.options.introduced.as_ref().map(Configuration::epoch);

        // The sender may not have learned the change that adds this node yet.
        let mut joins_later = introduced.is_some_and(|introduced| introduced > epoch);
        wrong!(JoiningNodeRetired if newest == epoch => joins_later = false);
        let needed =
            joins_later || newest > epoch || (newest == epoch && self.cx.configurations.knows_newest(self.cx.me()));
        if needed || !self.reconfiguration.mark_removed(epoch) {
            return;
        }

        self.cx.event(Event::MayStop { epoch });
        // This node will learn no more slots, so end all requests instead of letting them wait.
        self.proposals.reject_own(&mut self.cx, RejectionReason::NoLeader);
        self.proposals.abandon_outstanding(&mut self.cx);
    }

    /// A8, R6: handles a message from a non-member, and notifies the sender if its configuration is known to be
    /// retired.
    pub(crate) fn respond_to_non_member(&mut self, from: MemberId, epoch: Epoch) {
        let newest = self.cx.configurations.newest().epoch();
        let retired = !self.cx.configurations.has_unretired()
            && self.cx.is_newest_in_force()
            && epoch <= newest
            && newest > self.cx.options.genesis.epoch();
        if retired && from.node != self.cx.me().node {
            self.cx.send(from, Message::Retired(message::Retired { epoch: newest }));
        }
    }

    /// R6: retires the old configuration once all its slots are chosen and a phase-2 quorum of the new one has recorded
    /// that durably. R8: a leader that may not lead in the new configuration leaves the retirement to its successor, if
    /// there is one.
    pub(crate) fn advance_retirement(&mut self) {
        let early = || self.cx.configurations.has_unretired() && mutated(Mutant::RetiredWhenChosen);
        let due = self.cx.is_newest_in_force() || early();
        let Some(mut leader_cx) = self.leader_context() else {
            return;
        };
        if !due || leader_cx.transfer_if_excluded() {
            return;
        }

        let may_retire = leader_cx.cx.configurations.has_unretired() && leader_cx.is_old_log_durable();
        if may_retire && (mutated(Mutant::RetiredWhenChosen) || !leader_cx.awaits_drain()) {
            self.retire_as_leader();
        }
        self.resign_if_excluded();
    }

    fn retire_as_leader(&mut self) {
        let me = self.cx.me();
        let left = self.cx.retire();
        let epoch = self.cx.configurations.newest().epoch();

        if left.contains(&me) {
            self.on_retired(epoch);
        }
        if let Some(mut leader_cx) = self.leader_context() {
            leader_cx.notify_removed(left);
        }
    }

    /// R8: an excluded leader that could not transfer leadership steps down, so that the others hold an election.
    fn resign_if_excluded(&mut self) {
        if !self.cx.is_excluded() {
            return;
        }
        let epoch = self.cx.configurations.newest().epoch();
        self.cx.event(Event::LeftOut { epoch });
        self.resign();
    }
}
