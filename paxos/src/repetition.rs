//! What is said again, and when (rules N1 to N4).
//!
//! While a connection lives, it delivers everything, in order, however long that takes. A repetition by the clock would wait behind the
//! original, and take the place of something new on a link that is slow already. So the transport says when something may have
//! been lost ([`Input::Broken`](crate::Input::Broken)), and only then is everything repeated that has no answer yet.
//!
//! A peer may also pass over what it receives: its disk is full or busy, or it is too far behind. It does not say so. A leader notices
//! because answers come in order, and asks once in a while where nothing is answered at all.
//!
//! The transport reports a loss when messages get through again. The end of either connection matters, because votes use the one that their
//! sender has dialled.

use alloc::vec::Vec;

use crate::ballot::Slot;
use crate::context::Context;
use crate::leader::Leading;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
use crate::replica::Replica;
use crate::time::Time;

/// The votes that a leader awaits from one member.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Voting {
    /// When it last answered an `Accept`, or was reminded.
    last: Time,
    /// When it was last sent something again.
    repeated: Time,
    /// The highest slot that it has answered since.
    answered: Slot,
}

impl Voting {
    /// For a node that has not been asked yet.
    pub(crate) fn new(now: Time) -> Voting {
        Voting {
            last: now,
            repeated: now,
            answered: Slot::ZERO,
        }
    }

    /// It has answered the `Accept` of that slot.
    pub(crate) fn note(&mut self, slot: Slot, now: Time) {
        self.last = now;
        self.answered = self.answered.max(slot);
    }
}

impl Leading {
    /// With each beat of a leader: sends again what members have passed over.
    pub(crate) fn remind_members(&mut self, cx: &mut Context) {
        let (now, patience, silence) = (cx.now, cx.patience(), cx.silence());
        for member in cx.peers() {
            let unanswered = self.unanswered(cx, member);
            let (Some((first, proposed)), Some((last, _))) = (unanswered.first(), unanswered.last()) else {
                continue;
            };
            let Some(voting) = self.followers.get(member).map(|follower| follower.voting) else {
                continue;
            };
            // N2: it has answered a later slot, so it has seen these and passed over them.
            let passed_over = voting.answered > *first && !mutated(Mutant::PassedOverForgotten);
            // N3: it may have passed over everything. The first is what all others wait for; the answer to the last tells of the rest.
            // A full memory (E6) may refuse the last, but not the end of the lowest gap.
            let silent = now.since(voting.last.max(*proposed)) >= silence && !mutated(Mutant::SilenceEndured);
            if passed_over && now.since(voting.repeated) >= patience {
                let before = unanswered.iter().map(|(slot, _)| *slot);
                let before = before.take_while(|slot| *slot < voting.answered).collect();
                self.repeat_accepts(cx, member, before);
            } else if silent {
                let gap = unanswered.windows(2).take_while(|pair| pair[0].0.next() == pair[1].0);
                let mut ends = alloc::vec![*first, first.plus(gap.count() as u64), *last];
                ends.dedup();
                self.repeat_accepts(cx, member, ends);
            }
        }
    }

    /// Sends a member directly all that it has not answered.
    pub(crate) fn repeat_to(&mut self, cx: &mut Context, member: MemberId) {
        let unanswered = self.unanswered(cx, member).into_iter().map(|(slot, _)| slot).collect();
        self.repeat_accepts(cx, member, unanswered);
    }

    /// N6: what went through `peer` to others may be lost as well.
    fn repeat_through(&mut self, cx: &mut Context, peer: quorum::NodeId) {
        for (_, others) in self.routes(cx).into_iter().filter(|(head, _)| head.node == peer) {
            others.into_iter().for_each(|member| self.repeat_to(cx, member));
        }
    }

    /// L4: the same values.
    fn repeat_accepts(&mut self, cx: &mut Context, to: MemberId, slots: Vec<Slot>) {
        let now = cx.now;
        if let Some(follower) = self.followers.get_mut(to) {
            follower.voting = Voting::new(now);
        }
        for slot in slots {
            self.send_accept(cx, to, slot);
        }
    }

    /// Sends what this leader has proposed in a slot.
    fn send_accept(&self, cx: &mut Context, to: MemberId, slot: Slot) {
        let ballot = self.ballot();
        let value = cx.log.value(slot).expect("a proposal in flight is in the log");
        let mut value = value.clone();
        wrong!(TwoValues => value = crate::value::Value::Noop);
        let chosen = cx.log.chosen();
        cx.send(
            to,
            Message::Accept(message::Accept {
                ballot,
                slot,
                value,
                chosen,
            }),
        );
    }
}

impl Replica {
    /// N1: what this node and `peer` have sent each other may be lost. What has no answer is sent again, in the old order and under
    /// the old numbers.
    pub(crate) fn on_broken(&mut self, peer: quorum::NodeId) {
        wrong!(BreakIgnored => return);
        self.cx.paths.note_break(self.cx.now);
        let members = self.cx.peers();
        for member in members.into_iter().filter(|member| member.node == peer) {
            if let Some(leading) = self.role.leading_mut() {
                leading.repeat_to(&mut self.cx, member);
            }
            self.repeat_prepare(member);
        }
        if let Some(leading) = self.role.leading_mut() {
            leading.repeat_through(&mut self.cx, peer);
        }
        self.ask_newcomers();
        if self.election.leader().is_some_and(|(_, leader)| leader.node == peer) {
            self.repeat_forwards();
            self.repeat_reads();
        }
        self.repeat_fetch(peer);
        self.snapshots.repeat_pieces(&mut self.cx, peer);
    }
}
