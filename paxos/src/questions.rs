//! Questions that only a leader can answer, because the answer is in no log (K2).
//!
//! A node asks on behalf of its clients. The leader confirms, with a round that begins after the question arrived (D1, or D5
//! under a lease), that no other node led at that moment, waits until it has applied every slot that was chosen by then, and only then
//! gives the question to its node. The core does not read the question.
//!
//! A question without an answer is repeated, under its number, to the then leader. So it may be answered twice, and must
//! tolerate that.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::effect::{Outcome, Output, Refusal, RequestId};
use crate::message::{self, MemberId, Message};
use crate::replica::Replica;
use crate::time::Time;

/// The receiver of the answer to a question.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Inquirer {
    /// The node that asks.
    pub member: MemberId,
    /// Its process.
    pub boot: u64,
    /// Its number for the question.
    pub number: u64,
}

/// A question as it reaches the node that leads.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Question {
    /// The origin.
    pub inquirer: Inquirer,
    /// The ballot under which this node leads, and led when the question arrived.
    pub ballot: Ballot,
    /// When it arrived here.
    pub arrived: Time,
    /// The question.
    pub text: Bytes,
}

/// A question of this node's clients.
#[derive(Clone, Hash, Debug)]
struct Asked {
    text: Bytes,
    deadline: Time,
    /// Under which ballot its leader was asked, and when.
    put: Option<(Ballot, Time)>,
}

/// Questions from and to this node.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Questions {
    asked: BTreeMap<u64, Asked>,
    /// Confirmed for a prefix that is not applied here yet.
    ready: BTreeMap<Slot, Vec<Question>>,
}

impl Questions {
    pub(crate) fn is_idle(&self) -> bool {
        self.asked.is_empty()
    }

    /// N1: what the leader was asked may not have reached it: it is asked again.
    pub(crate) fn forget_put(&mut self) {
        self.asked.values_mut().for_each(|asked| asked.put = None);
    }

    /// The questions that the leader of `ballot` has not been asked within `patience`. They count as put from now on.
    fn due(&mut self, cx: &Context, ballot: Ballot, patience: Duration) -> Vec<(u64, Bytes)> {
        let mut due = Vec::new();
        for (number, asked) in &mut self.asked {
            let waits = |(under, at)| under == ballot && cx.now.since(at) < patience;
            if !asked.put.is_some_and(waits) {
                asked.put = Some((ballot, cx.now));
                due.push((*number, asked.text.clone()));
            }
        }
        due
    }

    /// No other node led when the question arrived: the node may answer it once `prefix` is applied.
    pub(crate) fn pose(&mut self, cx: &mut Context, prefix: Slot, question: Question) {
        self.ready.entry(prefix).or_default().push(question);
        self.pose_ready(cx);
    }

    pub(crate) fn pose_ready(&mut self, cx: &mut Context) {
        while let Some(entry) = self.ready.first_entry()
            && *entry.key() <= cx.log.applied()
        {
            for question in entry.remove() {
                cx.output(Output::Question(question));
            }
        }
    }

    /// The node has an answer, or the core knows that there will be none.
    pub(crate) fn on_told_by_node(&mut self, cx: &mut Context, inquirer: Inquirer, result: Result<Bytes, Refusal>) {
        let Inquirer { member, boot, number } = inquirer;
        if member == cx.me() {
            self.on_told(cx, boot, number, result);
        } else {
            cx.send(member, Message::Told(message::Told { boot, number, result }));
        }
    }

    pub(crate) fn on_told(&mut self, cx: &mut Context, boot: u64, number: u64, result: Result<Bytes, Refusal>) {
        // A leader that leads no more: the question stands, and is put again in its time.
        if boot != cx.options.boot || result == Err(Refusal::NotLeader) {
            return;
        }
        if self.asked.remove(&number).is_some() {
            let outcome = match result {
                Ok(answer) => Outcome::Told(answer),
                Err(refusal) => Outcome::Refused(refusal),
            };
            cx.output(Output::Answer(RequestId(number), outcome));
        }
    }

    /// Gives up questions whose time has passed.
    pub(crate) fn tick_questions(&mut self, cx: &mut Context, reason: Refusal) {
        let now = cx.now;
        let late = self.asked.extract_if(.., |_, asked| asked.deadline <= now);
        let late: Vec<u64> = late.map(|(number, _)| number).collect();
        for number in late {
            cx.output(Output::Answer(RequestId(number), Outcome::Refused(reason)));
        }
    }
}

impl Replica {
    /// A client of this node wants to know something that the leader knows.
    pub(crate) fn on_inquiry(&mut self, id: RequestId, text: Bytes, deadline: Time) {
        if self.questions.asked.len() >= self.cx.options.max_queued {
            return self
                .cx
                .output(Output::Answer(id, Outcome::Refused(Refusal::Overloaded)));
        }
        let put = None;
        self.questions.asked.insert(id.0, Asked { text, deadline, put });
        self.proposals.schedule_sweep(&self.cx);
    }

    /// Puts questions to the leader: new ones, those that were put to an earlier leader, and those not answered for long.
    pub(crate) fn settle_questions(&mut self) {
        if self.questions.is_idle() {
            return;
        }
        let (me, boot) = (self.cx.me(), self.cx.options.boot);
        if let Some(leading) = self.role.leading() {
            for (number, question) in self.questions.due(&self.cx, leading.ballot(), Duration::MAX) {
                self.on_ask(me, boot, number, question);
            }
        } else if let Some((ballot, leader)) = self.election.leader() {
            for (number, question) in self.questions.due(&self.cx, ballot, self.cx.silence()) {
                self.cx
                    .send(leader, Message::Ask(message::Ask { boot, number, question }));
            }
        }
    }

    /// K2: a node asks the leader.
    pub(crate) fn on_ask(&mut self, from: MemberId, boot: u64, number: u64, text: Bytes) {
        let inquirer = Inquirer {
            member: from,
            boot,
            number,
        };
        let Some(mut reign) = self.reign() else {
            return self
                .questions
                .on_told_by_node(&mut self.cx, inquirer, Err(Refusal::NotLeader));
        };
        let question = Question {
            inquirer,
            ballot: reign.leading.ballot(),
            arrived: reign.cx.now,
            text,
        };
        if let Err(refusal) = reign.confirm_question(question) {
            self.questions.on_told_by_node(&mut self.cx, inquirer, Err(refusal));
        }
    }
}
