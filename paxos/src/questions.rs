//! Queries that only the leader can answer, because the answer is not in the log (K2).
//!
//! A node sends a query on behalf of its client. The leader confirms that no other node led when the query arrived,
//! with a round that starts afterwards (D1) or under its lease (D5). It waits until it has applied every slot that was
//! chosen by then, and only then passes the query to its node. The query is opaque to the core.
//!
//! An unanswered query is retransmitted to the current leader under the same number. So it may be answered twice, and
//! must be idempotent.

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

/// Identifies a query, and the process that awaits its answer.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Inquirer {
    /// The requesting member.
    pub member: MemberId,
    /// The boot ID of the requesting process.
    pub boot: u64,
    /// The number of the query within that process.
    pub number: u64,
}

/// A query, as passed to the leader's node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Question {
    /// The origin of the query.
    pub inquirer: Inquirer,
    /// The ballot under which this node leads, and led when the query arrived.
    pub ballot: Ballot,
    /// When the query arrived at this node.
    pub arrived: Time,
    /// The content of the query.
    pub text: Bytes,
}

/// An unanswered query from a client of this node.
#[derive(Clone, Hash, Debug)]
struct Asked {
    text: Bytes,
    deadline: Time,
    /// The ballot under which the query was last sent, and when.
    put: Option<(Ballot, Time)>,
}

/// The queries from and to this node.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Questions {
    asked: BTreeMap<u64, Asked>,
    /// The confirmed queries, by the prefix that must be applied before they are answered.
    ready: BTreeMap<Slot, Vec<Question>>,
}

impl Questions {
    pub(crate) fn is_idle(&self) -> bool {
        self.asked.is_empty()
    }

    /// N1: marks all queries for retransmission, because they may not have reached the leader.
    pub(crate) fn forget_put(&mut self) {
        self.asked.values_mut().for_each(|asked| asked.put = None);
    }

    /// Returns the queries that were not sent to the leader of `ballot` within `timeout`, and marks them as sent.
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

    /// Queues a query for which leadership is confirmed. The node may answer it once `prefix` is applied.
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

    /// Sends the node's answer, or the core's rejection, to the origin of a query.
    pub(crate) fn on_told_by_node(&mut self, cx: &mut Context, inquirer: Inquirer, result: Result<Bytes, Refusal>) {
        let Inquirer { member, boot, number } = inquirer;
        if member == cx.me() {
            self.on_told(cx, boot, number, result);
        } else {
            cx.send(member, Message::Told(message::Told { boot, number, result }));
        }
    }

    pub(crate) fn on_told(&mut self, cx: &mut Context, boot: u64, number: u64, result: Result<Bytes, Refusal>) {
        // Ignore `NotLeader`: the query stays pending and is retransmitted later.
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

    /// Rejects the queries whose deadline has passed.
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
    /// Queues a query from a client of this node.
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

    /// Sends queries to the leader: new ones, those sent to an earlier leader, and those that have been unanswered for
    /// too long.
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

    /// K2: handles a query addressed to the leader.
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
