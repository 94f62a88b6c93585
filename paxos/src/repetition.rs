//! What is said again, and when (rules N1 to N4).
//!
//! While a connection lives, it delivers everything, in order, however long that takes. A repetition by the clock would wait behind the
//! original, and take the place of something new on a link that is slow already. So the transport says when something may have
//! been lost ([`Input::Broken`](crate::Input::Broken)), and only then is everything repeated that has no answer yet.
//!
//! A peer may also pass over what it receives: its disk is full or busy, or it is too far behind. It does not say so. A leader notices
//! because answers come in order, and asks once in a while where nothing is answered at all.

use alloc::vec::Vec;

use crate::ballot::Slot;
use crate::configurations::index_of;
use crate::election::Role;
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

impl Replica {
    /// N1: what this node and `peer` have sent each other may be lost. What has no answer is sent again, in the old order and under
    /// the old numbers.
    pub(crate) fn on_broken(&mut self, peer: quorum::NodeId) {
        wrong!(BreakIgnored => return);
        self.paths.broken = self.now;
        let members = self.peers();
        for member in members.into_iter().filter(|member| member.node == peer) {
            self.repeat_to(member);
            self.repeat_prepare(member);
        }
        // N6: what went through that node to others may be lost as well.
        let through = self.routes().into_iter().filter(|(head, _)| head.node == peer);
        for (_, others) in through.collect::<Vec<_>>() {
            others.into_iter().for_each(|member| self.repeat_to(member));
        }
        self.ask_newcomers();
        if self.leader().is_some_and(|(_, leader)| leader.node == peer) {
            self.repeat_forwards();
            self.repeat_reads();
        }
        self.repeat_fetch(peer);
        self.repeat_pieces(peer);
    }

    /// The slots that are not chosen and that `peer`, a member of their configuration, has not answered, with the times at which they were
    /// proposed.
    fn unanswered(&self, peer: MemberId) -> Vec<(Slot, Time)> {
        let Role::Leading(leading) = &self.role else {
            return Vec::new();
        };
        let missing = leading.unchosen().filter(|(slot, proposal)| {
            let index = index_of(self.configurations.of(*slot), peer);
            index.is_some_and(|index| !proposal.acks.contains(index))
        });
        missing.map(|(slot, proposal)| (slot, proposal.proposed)).collect()
    }

    /// With each beat of a leader: sends again what members have passed over.
    pub(crate) fn remind_members(&mut self) {
        let (now, patience, silence) = (self.now, self.patience(), self.silence());
        for member in self.peers() {
            let unanswered = self.unanswered(member);
            let (Some((first, proposed)), Some((last, _))) = (unanswered.first(), unanswered.last()) else {
                continue;
            };
            let Some(voting) = self.follower(member).map(|follower| follower.voting) else {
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
                self.repeat_accepts(member, before);
            } else if silent {
                let gap = unanswered.windows(2).take_while(|pair| pair[0].0.next() == pair[1].0);
                let mut ends = alloc::vec![*first, first.plus(gap.count() as u64), *last];
                ends.dedup();
                self.repeat_accepts(member, ends);
            }
        }
    }

    /// Sends a member directly all that it has not answered.
    pub(crate) fn repeat_to(&mut self, member: MemberId) {
        let unanswered = self.unanswered(member).into_iter().map(|(slot, _)| slot).collect();
        self.repeat_accepts(member, unanswered);
    }

    /// L4: the same values.
    fn repeat_accepts(&mut self, to: MemberId, slots: Vec<Slot>) {
        let now = self.now;
        if let Some(follower) = self.follower_mut(to) {
            follower.voting = Voting::new(now);
        }
        for slot in slots {
            self.send_accept(to, slot);
        }
    }

    /// Sends what this leader has proposed in a slot.
    pub(crate) fn send_accept(&mut self, to: MemberId, slot: Slot) {
        let Role::Leading(leading) = &self.role else { return };
        let ballot = leading.ballot;
        let value = self.log.value(slot).expect("a proposal in flight is in the log");
        let mut value = value.clone();
        wrong!(TwoValues => value = crate::value::Value::Noop);
        let chosen = self.log.chosen();
        self.send(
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
