//! Linearizable reads (rules D1, D2, D6, D14).
//!
//! The leader starts a heartbeat round after a read arrives, to confirm that a phase-2 quorum has promised nothing
//! above its ballot. Every phase-1 quorum intersects that quorum, so no newer leader had chosen anything when the read
//! arrived. A follower requests the confirmed prefix from the leader, and waits until it has applied that prefix. A
//! leader lease avoids the round (`lease`), and a read lease also avoids the request (`local_reads`).

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use quorum::{Epoch, NodeSet, Phase};

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::effect::{Outcome, Output, Refusal, RequestId};
use crate::election::Role;
use crate::event::{Event, ServedBy};
use crate::leader::Leading;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
use crate::questions::Question;
use crate::reign::Reign;
use crate::replica::Replica;
use crate::time::Time;

#[derive(Clone, Copy, Hash, Debug)]
struct Waiting {
    id: RequestId,
    deadline: Time,
}

/// Reads that were sent to the leader in one `ReadIndex` request.
#[derive(Clone, Hash, Debug)]
struct Asked {
    ballot: Ballot,
    sent: Time,
    reads: Vec<Waiting>,
}

/// The reads of this node's clients.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Reads {
    /// The reads that have not been sent to a leader yet.
    waiting: Vec<Waiting>,
    /// The reads sent to another node, by batch number.
    asked: BTreeMap<u64, Asked>,
    batches: u64,
    /// D14: the sent batches that a read lease covers, each with the prefix after which it needs no response.
    borrowed: BTreeSet<(Slot, u64)>,
    /// The confirmed reads, by the prefix that must be applied before they are served.
    ready: BTreeMap<Slot, Vec<Waiting>>,
    /// The total number of unanswered reads.
    pending: usize,
}

impl Reads {
    pub(crate) fn is_idle(&self) -> bool {
        self.pending == 0
    }

    /// At a follower: serves the waiting reads under its read lease for the prefix `borrowed` (D14), or sends them to
    /// the leader.
    fn take(&mut self, cx: &mut Context, borrowed: Option<Slot>, leader: Option<(Ballot, MemberId)>) {
        if self.waiting.is_empty() {
            return;
        }
        if borrowed.is_some_and(|prefix| prefix <= cx.log.applied() || mutated(Mutant::BorrowedUnapplied)) {
            self.note_taken(cx, ServedBy::Itself);
            let reads = core::mem::take(&mut self.waiting);
            self.ready(cx, cx.log.applied(), reads);
        } else if let Some((ballot, leader)) = leader {
            self.note_taken(cx, borrowed.map_or(ServedBy::Leader, |_| ServedBy::ItselfLater));
            self.put_to(cx, ballot, leader);
            self.borrowed.extend(borrowed.map(|prefix| (prefix, self.batches)));
        }
    }

    /// D14: applies a valid read lease for `prefix`, so that no read which has already arrived waits for a higher slot.
    pub(crate) fn lower_borrowed(&mut self, cx: &mut Context, prefix: Slot) {
        let higher = self.borrowed.split_off(&(prefix.next(), 0));
        self.borrowed
            .extend(higher.into_iter().map(|(_, batch)| (prefix, batch)));
        self.answer_ready_reads(cx);
    }

    fn note_taken(&self, cx: &mut Context, by: ServedBy) {
        if cx.write_within.is_some() {
            let reads = self.waiting.len();
            cx.event(Event::ReadsTaken { reads, by });
        }
    }

    /// D6: sends one `ReadIndex` request for all waiting reads.
    fn put_to(&mut self, cx: &mut Context, ballot: Ballot, leader: MemberId) {
        self.batches += 1;
        let (boot, batch, sent) = (cx.options.boot, self.batches, cx.now);
        let reads = core::mem::take(&mut self.waiting);
        self.asked.insert(batch, Asked { ballot, sent, reads });
        cx.send(leader, Message::ReadIndex(message::ReadIndex { boot, batch }));
    }

    pub(crate) fn on_read_index_reply(&mut self, cx: &mut Context, reply: message::ReadIndexReply) {
        let message::ReadIndexReply { boot, batch, result } = reply;
        if boot != cx.options.boot {
            return;
        }
        if result == Err(Refusal::NotLeader) {
            // This may be a late response from an earlier leader. The request stays pending, and is retransmitted
            // later.
            return;
        }
        let Some(Asked { reads, .. }) = self.asked.remove(&batch) else {
            return;
        };
        match result {
            Ok(prefix) => {
                let mut prefix = prefix;
                wrong!(PrefixNotAwaited => prefix = Slot::ZERO);
                self.ready(cx, prefix, reads);
            }
            Err(refusal) => self.refuse_reads(cx, reads, refusal),
        }
    }

    /// Queues reads to be served once `prefix` is applied.
    fn ready(&mut self, cx: &mut Context, prefix: Slot, reads: Vec<Waiting>) {
        self.ready.entry(prefix).or_default().extend(reads);
        self.answer_ready_reads(cx);
    }

    pub(crate) fn answer_ready_reads(&mut self, cx: &mut Context) {
        let applied = cx.log.applied();
        while let Some(&(prefix, batch)) = self.borrowed.first().filter(|(prefix, _)| *prefix <= applied) {
            self.borrowed.pop_first();
            if let Some(Asked { reads, .. }) = self.asked.remove(&batch) {
                self.ready.entry(prefix).or_default().extend(reads);
            }
        }
        while let Some(entry) = self.ready.first_entry() {
            if *entry.key() > applied && !(*entry.key() <= cx.log.chosen() && mutated(Mutant::ReadBeforeApplied)) {
                return;
            }
            for read in entry.remove() {
                self.pending -= 1;
                cx.output(Output::Answer(read.id, Outcome::Read(applied)));
            }
        }
    }

    fn refuse_reads(&mut self, cx: &mut Context, reads: Vec<Waiting>, reason: Refusal) {
        for read in reads {
            self.pending -= 1;
            cx.output(Output::Answer(read.id, Outcome::Refused(reason)));
        }
    }

    /// Rejects the reads whose deadline has passed, except those in this node's own rounds.
    fn expire(&mut self, cx: &mut Context, reason: Refusal) {
        let now = cx.now;
        let late = |read: &mut Waiting| read.deadline <= now;
        let mut expired: Vec<Waiting> = self.waiting.extract_if(.., late).collect();
        for reads in self.ready.values_mut() {
            expired.extend(reads.extract_if(.., late));
        }
        self.ready.retain(|_, reads| !reads.is_empty());
        for asked in self.asked.values_mut() {
            expired.extend(asked.reads.extract_if(.., late));
        }
        self.asked.retain(|_, asked| !asked.reads.is_empty());
        self.borrowed.retain(|(_, batch)| self.asked.contains_key(batch));
        self.refuse_reads(cx, expired, reason);
    }
}

/// A request that waits for a confirmation round.
#[derive(Clone, Hash, Debug)]
enum Asker {
    Own(Vec<Waiting>),
    Peer {
        peer: MemberId,
        boot: u64,
        batch: u64,
    },
    /// A query, which is passed to the node once it is confirmed (K2).
    Question(Question),
}

/// A confirmation round in progress.
#[derive(Clone, Hash, Debug)]
struct Round {
    number: u64,
    /// The prefix that the round's reads must see.
    prefix: Slot,
    /// The epoch of the first open slot when the round started.
    epoch: Epoch,
    askers: Vec<Asker>,
}

/// A leader's rounds of confirmation.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Rounds {
    /// The requests that have arrived since the last round started.
    waiting: Vec<Asker>,
    open: VecDeque<Round>,
    last: Option<Time>,
}

impl Rounds {
    fn into_askers(self) -> impl Iterator<Item = Asker> {
        let open = self.open.into_iter().flat_map(|round| round.askers);
        open.chain(self.waiting)
    }

    /// When the next round may begin, if a read waits for it.
    pub(crate) fn deadline(&self, interval: Duration) -> Time {
        match self.last {
            _ if self.waiting.is_empty() => Time::NEVER,
            Some(last) if !self.open.is_empty() => last + interval,
            _ => Time::ZERO,
        }
    }

    /// Removes and returns this node's own reads whose deadline has passed.
    fn take_expired(&mut self, now: Time) -> Vec<Waiting> {
        let mut expired = Vec::new();
        let open = self.open.iter_mut().flat_map(|round| &mut round.askers);
        for asker in open.chain(&mut self.waiting) {
            if let Asker::Own(reads) = asker {
                expired.extend(reads.extract_if(.., |read| read.deadline <= now));
            }
        }
        expired
    }
}

impl Context {
    fn answer_peer(&mut self, peer: MemberId, boot: u64, batch: u64, result: Result<Slot, Refusal>) {
        self.send(
            peer,
            Message::ReadIndexReply(message::ReadIndexReply { boot, batch, result }),
        );
    }
}

impl Leading {
    /// D1, D2, D5: returns the prefix that a read must see, if the leader holds a lease.
    fn leased_prefix(&self, cx: &Context) -> Option<Slot> {
        let holds = self.knows_horizon() && self.is_leased(cx, cx.now);
        holds.then(|| cx.log.chosen().max(self.visible()))
    }

    /// Queues a peer's reads, or a query, for the next round.
    fn await_round(&mut self, cx: &Context, asker: Asker) -> Result<(), Refusal> {
        if !self.is_healthy() {
            return Err(Refusal::NoQuorum);
        }
        if self.rounds.waiting.len() >= cx.options.max_queued {
            return Err(Refusal::Overloaded);
        }
        self.rounds.waiting.push(asker);
        Ok(())
    }
}

impl Reign<'_> {
    /// Serves the leader's own reads under its lease, or queues them for the next round.
    fn take_reads(&mut self) {
        if self.reads.waiting.is_empty() {
            return;
        }
        let prefix = self.leading.leased_prefix(self.cx);
        self.reads
            .note_taken(self.cx, prefix.map_or(ServedBy::Leader, |_| ServedBy::Itself));
        let own = core::mem::take(&mut self.reads.waiting);
        if mutated(Mutant::ReadUnconfirmed) {
            self.reads.ready(self.cx, self.cx.log.chosen(), own);
        } else if let Some(prefix) = prefix {
            self.reads.ready(self.cx, prefix, own);
        } else if self.leading.is_healthy() {
            self.leading.rounds.waiting.push(Asker::Own(own));
        } else {
            self.reads.refuse_reads(self.cx, own, Refusal::NoQuorum);
        }
    }

    /// D1: begins a round for the reads that have arrived, so that its confirmations are later than they are.
    fn open_round(&mut self) {
        if !self.leading.knows_horizon() && !mutated(Mutant::HorizonIgnored) {
            return;
        }
        let (now, interval, chosen) = (self.cx.now, self.cx.options.batch_interval, self.cx.log.chosen());
        let epoch = self.cx.configurations.of(chosen.next()).epoch();
        if self.leading.rounds.waiting.is_empty() || now < self.leading.rounds.deadline(interval) {
            return;
        }
        let askers = core::mem::take(&mut self.leading.rounds.waiting);
        // D2: reads must wait for the slots that phase 1 recovered, and for those that a witness may know to be chosen
        // (C5).
        let mut prefix = chosen.max(self.leading.visible());
        wrong!(HorizonIgnored => prefix = chosen);
        self.leading.rounds.last = Some(now);
        let mut number = self.leading.beat.round() + 1;
        let early = self.leading.beat.round() > 0 && mutated(Mutant::RoundBeforeRead);
        wrong!(RoundBeforeRead if early => number = self.leading.beat.round());
        self.leading.rounds.open.push_back(Round {
            number,
            prefix,
            epoch,
            askers,
        });
        if early {
            return self.confirm_rounds();
        }
        self.send_heartbeats();
        self.confirm_rounds();
    }

    /// D1: a round is confirmed when a phase-2 quorum of every governing configuration has answered it or a later one.
    pub(crate) fn confirm_rounds(&mut self) {
        let me = self.cx.me();
        let Some(oldest) = self.leading.rounds.open.front() else {
            return;
        };
        let mut confirmed = oldest.number - 1;
        for round in &self.leading.rounds.open {
            let answered = self
                .cx
                .configurations
                .all_have_quorum(self.cx.log.chosen(), Phase::Two, |configuration| {
                    let answered = self
                        .leading
                        .followers
                        .those(|follower| follower.has_answered(round.number));
                    let members = crate::replica::members(configuration, answered.chain([me]));
                    let voters = configuration.members().len();
                    wrong!(HeadsCounted if members.len() > voters / 2 => return NodeSet::first(voters as u8));
                    members
                });
            if !answered {
                break;
            }
            confirmed = round.number;
        }
        let epoch = self.cx.configurations.of(self.cx.log.chosen().next()).epoch();
        let done = self
            .leading
            .rounds
            .open
            .partition_point(|round| round.number <= confirmed);
        let mut done: Vec<Round> = self.leading.rounds.open.drain(..done).collect();
        // R1: the configuration changed during these rounds, and members that are no longer polled may have elected
        // another leader. Repeat the rounds with the current members.
        let overtaken = done.extract_if(.., |round| round.epoch < epoch && !mutated(Mutant::RoundOutlived));
        self.leading
            .rounds
            .waiting
            .extend(overtaken.flat_map(|round| round.askers));
        for Round { prefix, askers, .. } in done {
            for asker in askers {
                match asker {
                    Asker::Own(reads) => self.reads.ready(self.cx, prefix, reads),
                    Asker::Peer { peer, boot, batch } => self.cx.answer_peer(peer, boot, batch, Ok(prefix)),
                    Asker::Question(question) => self.questions.pose(self.cx, prefix, question),
                }
            }
        }
    }

    /// K2: confirms leadership for a query, under the lease or with the next round. The answer need not reflect
    /// anything later.
    pub(crate) fn confirm_question(&mut self, question: Question) -> Result<(), Refusal> {
        if let Some(prefix) = self.leading.leased_prefix(self.cx) {
            self.questions.pose(self.cx, prefix, question);
            return Ok(());
        }
        wrong!(AnswerUnconfirmed => { self.questions.pose(self.cx, self.cx.log.chosen(), question); return Ok(()) });
        self.leading.await_round(self.cx, Asker::Question(question))
    }

    /// E3: rejects all reads and queries that wait for a round, both local ones and those of peers.
    pub(crate) fn refuse_waiting_reads(&mut self, reason: Refusal) {
        let rounds = core::mem::take(&mut self.leading.rounds);
        for asker in rounds.into_askers() {
            match asker {
                Asker::Own(reads) => self.reads.refuse_reads(self.cx, reads, reason),
                Asker::Peer { peer, boot, batch } => self.cx.answer_peer(peer, boot, batch, Err(reason)),
                Asker::Question(question) => self.questions.on_told_by_node(self.cx, question.inquirer, Err(reason)),
            }
        }
    }
}

impl Replica {
    /// Queues a read from a client of this node.
    pub(crate) fn on_read(&mut self, id: RequestId, deadline: Time) {
        if self.reads.pending >= self.cx.options.max_queued {
            self.cx
                .output(Output::Answer(id, Outcome::Refused(Refusal::Overloaded)));
            return;
        }
        self.reads.pending += 1;
        self.reads.waiting.push(Waiting { id, deadline });
        self.proposals.schedule_sweep(&self.cx);
    }

    /// Passes the waiting reads to this node's next round if it leads, and otherwise to the leader.
    pub(crate) fn settle_reads(&mut self) {
        self.settle_questions();
        if let Some(mut reign) = self.reign() {
            reign.take_reads();
            reign.open_round();
        } else {
            let borrowed = self.lending.borrowed(self.cx.now);
            self.reads.take(&mut self.cx, borrowed, self.election.leader());
        }
    }

    /// D6: handles a follower's request for the prefix that its reads must see.
    pub(crate) fn on_read_index(&mut self, peer: MemberId, boot: u64, batch: u64) {
        let Some(leading) = self.role.leading_mut() else {
            return self.cx.answer_peer(peer, boot, batch, Err(Refusal::NotLeader));
        };
        if let Some(prefix) = leading.leased_prefix(&self.cx) {
            self.cx.answer_peer(peer, boot, batch, Ok(prefix));
        } else if let Err(refusal) = leading.await_round(&self.cx, Asker::Peer { peer, boot, batch }) {
            self.cx.answer_peer(peer, boot, batch, Err(refusal));
        }
    }

    /// At the end of a leadership term, returns the unconfirmed reads for a retry at the next leader. Retrying a read
    /// is harmless.
    pub(crate) fn return_rounds(&mut self, rounds: Rounds) {
        for asker in rounds.into_askers() {
            match asker {
                Asker::Own(reads) => self.reads.waiting.extend(reads),
                Asker::Peer { peer, boot, batch } => self.cx.answer_peer(peer, boot, batch, Err(Refusal::NotLeader)),
                Asker::Question(question) => {
                    self.questions
                        .on_told_by_node(&mut self.cx, question.inquirer, Err(Refusal::NotLeader))
                }
            }
        }
        self.proposals.schedule_sweep(&self.cx);
    }

    /// Rejects expired reads, and retransmits requests that are unanswered or were sent to an earlier leader.
    pub(crate) fn tick_reads(&mut self, reason: Refusal) {
        self.reads.expire(&mut self.cx, reason);
        self.questions.tick_questions(&mut self.cx, reason);
        self.ask_again(self.cx.silence());
        if let Some(leading) = self.role.leading_mut() {
            let expired = leading.rounds.take_expired(self.cx.now);
            self.reads.refuse_reads(&mut self.cx, expired, reason);
        }
    }

    /// N1: retransmits every unanswered request to the leader.
    pub(crate) fn repeat_reads(&mut self) {
        self.questions.forget_put();
        self.ask_again(Duration::ZERO);
    }

    /// Retransmits requests that have been unanswered for `timeout`, or were sent to an earlier leader. A request keeps
    /// its number, because a late response is equally valid: its round started after the reads had arrived.
    fn ask_again(&mut self, patience: Duration) {
        if matches!(self.role, Role::Leading(_)) {
            for (_, asked) in core::mem::take(&mut self.reads.asked) {
                self.reads.waiting.extend(asked.reads);
            }
            return;
        }
        let Some((ballot, leader)) = self.election.leader() else {
            return;
        };
        let (now, boot) = (self.cx.now, self.cx.options.boot);
        let mut again = Vec::new();
        for (batch, asked) in &mut self.reads.asked {
            if asked.ballot != ballot || now.since(asked.sent) >= patience {
                (asked.ballot, asked.sent) = (ballot, now);
                again.push(*batch);
            }
        }
        for batch in again {
            self.cx
                .send(leader, Message::ReadIndex(message::ReadIndex { boot, batch }));
        }
    }
}
