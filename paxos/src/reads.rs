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
use crate::effect::{Outcome, Output, RejectionReason, RequestId};
use crate::election::Role;
use crate::event::{Event, ReadSource};
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
use crate::queries::LeaderQuery;
use crate::replica::Replica;
use crate::time::Time;

#[derive(Clone, Copy, Hash, Debug)]
struct PendingRead {
    id: RequestId,
    deadline: Time,
}

/// Reads that were sent to the leader in one `ReadIndex` request.
#[derive(Clone, Hash, Debug)]
struct ReadBatch {
    ballot: Ballot,
    sent: Time,
    reads: Vec<PendingRead>,
}

/// The reads of this node's clients.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct ReadTracker {
    /// The reads that have not been sent to a leader yet.
    waiting: Vec<PendingRead>,
    /// The reads sent to another node, by batch number.
    asked: BTreeMap<u64, ReadBatch>,
    batches: u64,
    /// D14: the sent batches that a read lease also covers, as pairs of prefix and batch number. Once the prefix is
    /// applied, the batch is served without the leader's response.
    leased: BTreeSet<(Slot, u64)>,
    /// The confirmed reads, by the prefix that must be applied before they are served.
    ready: BTreeMap<Slot, Vec<PendingRead>>,
    /// The total number of unanswered reads.
    pending: usize,
}

impl ReadTracker {
    pub(crate) fn is_idle(&self) -> bool {
        self.pending == 0
    }

    /// At a follower: serves the waiting reads under its read lease for the prefix `leased` (D14), or sends them to the
    /// leader.
    fn take(&mut self, cx: &mut Context, leased: Option<Slot>, leader: Option<(Ballot, MemberId)>) {
        if self.waiting.is_empty() {
            return;
        }
        if leased.is_some_and(|prefix| prefix <= cx.log.applied() || mutated(Mutant::BorrowedUnapplied)) {
            self.report_source(cx, ReadSource::Itself);
            let reads = core::mem::take(&mut self.waiting);
            self.ready(cx, cx.log.applied(), reads);
        } else if let Some((ballot, leader)) = leader {
            self.report_source(cx, leased.map_or(ReadSource::Leader, |_| ReadSource::ItselfLater));
            self.send_read_index(cx, ballot, leader);
            self.leased.extend(leased.map(|prefix| (prefix, self.batches)));
        }
    }

    /// D14: applies a valid read lease for `prefix`, so that no read which has already arrived waits for a higher slot.
    pub(crate) fn lower_leased_prefix(&mut self, cx: &mut Context, prefix: Slot) {
        let higher = self.leased.split_off(&(prefix.next(), 0));
        self.leased.extend(higher.into_iter().map(|(_, batch)| (prefix, batch)));
        self.answer_ready_reads(cx);
    }

    fn report_source(&self, cx: &mut Context, by: ReadSource) {
        if cx.write_within.is_some() {
            let reads = self.waiting.len();
            cx.event(Event::ReadsTaken { reads, by });
        }
    }

    /// D6: sends one `ReadIndex` request for all waiting reads.
    fn send_read_index(&mut self, cx: &mut Context, ballot: Ballot, leader: MemberId) {
        self.batches += 1;
        let (boot, batch, sent) = (cx.options.boot, self.batches, cx.now);
        let reads = core::mem::take(&mut self.waiting);
        self.asked.insert(batch, ReadBatch { ballot, sent, reads });
        cx.send(leader, Message::ReadIndex(message::ReadIndex { boot, batch }));
    }

    pub(crate) fn on_read_index_reply(&mut self, cx: &mut Context, reply: message::ReadIndexReply) {
        let message::ReadIndexReply { boot, batch, result } = reply;
        if boot != cx.options.boot {
            return;
        }
        if result == Err(RejectionReason::NotLeader) {
            // This may be a late response from an earlier leader. The request stays pending, and is retransmitted
            // later.
            return;
        }
        let Some(ReadBatch { reads, .. }) = self.asked.remove(&batch) else {
            return;
        };
        match result {
            Ok(prefix) => {
                let mut prefix = prefix;
                wrong!(PrefixNotAwaited => prefix = Slot::ZERO);
                self.ready(cx, prefix, reads);
            }
            Err(refusal) => self.reject_reads(cx, reads, refusal),
        }
    }

    /// Queues reads to be served once `prefix` is applied.
    fn ready(&mut self, cx: &mut Context, prefix: Slot, reads: Vec<PendingRead>) {
        self.ready.entry(prefix).or_default().extend(reads);
        self.answer_ready_reads(cx);
    }

    pub(crate) fn answer_ready_reads(&mut self, cx: &mut Context) {
        let applied = cx.log.applied();
        while let Some(&(prefix, batch)) = self.leased.first().filter(|(prefix, _)| *prefix <= applied) {
            self.leased.pop_first();
            if let Some(ReadBatch { reads, .. }) = self.asked.remove(&batch) {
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

    fn reject_reads(&mut self, cx: &mut Context, reads: Vec<PendingRead>, reason: RejectionReason) {
        for read in reads {
            self.pending -= 1;
            cx.output(Output::Answer(read.id, Outcome::Refused(reason)));
        }
    }

    /// Rejects the reads whose deadline has passed, except those that wait for a confirmation round at this node.
    fn expire(&mut self, cx: &mut Context, reason: RejectionReason) {
        let now = cx.now;
        let late = |read: &mut PendingRead| read.deadline <= now;
        let mut expired: Vec<PendingRead> = self.waiting.extract_if(.., late).collect();
        for reads in self.ready.values_mut() {
            expired.extend(reads.extract_if(.., late));
        }
        self.ready.retain(|_, reads| !reads.is_empty());
        for asked in self.asked.values_mut() {
            expired.extend(asked.reads.extract_if(.., late));
        }
        self.asked.retain(|_, asked| !asked.reads.is_empty());
        self.leased.retain(|(_, batch)| self.asked.contains_key(batch));
        self.reject_reads(cx, expired, reason);
    }
}

/// A request that waits for a confirmation round.
#[derive(Clone, Hash, Debug)]
enum RoundWaiter {
    Own(Vec<PendingRead>),
    Peer {
        peer: MemberId,
        boot: u64,
        batch: u64,
    },
    /// A query, which is passed to the node once it is confirmed (K2).
    Question(LeaderQuery),
}

/// A confirmation round in progress.
#[derive(Clone, Hash, Debug)]
struct ReadRound {
    number: u64,
    /// The prefix that the round's reads must see.
    prefix: Slot,
    /// The epoch of the first open slot when the round started.
    epoch: Epoch,
    waiters: Vec<RoundWaiter>,
}

/// A leader's rounds of confirmation.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct ReadRounds {
    /// The requests that have arrived since the last round started.
    waiting: Vec<RoundWaiter>,
    open: VecDeque<ReadRound>,
    last: Option<Time>,
}

impl ReadRounds {
    fn into_waiters(self) -> impl Iterator<Item = RoundWaiter> {
        let open = self.open.into_iter().flat_map(|round| round.waiters);
        open.chain(self.waiting)
    }

    /// Returns when the next round may begin, or `Time::NEVER` if no request waits for one.
    pub(crate) fn deadline(&self, interval: Duration) -> Time {
        match self.last {
            _ if self.waiting.is_empty() => Time::NEVER,
            Some(last) if !self.open.is_empty() => last + interval,
            _ => Time::ZERO,
        }
    }

    /// Removes and returns this node's own reads whose deadline has passed.
    fn take_expired(&mut self, now: Time) -> Vec<PendingRead> {
        let mut expired = Vec::new();
        let open = self.open.iter_mut().flat_map(|round| &mut round.waiters);
        for asker in open.chain(&mut self.waiting) {
            if let RoundWaiter::Own(reads) = asker {
                expired.extend(reads.extract_if(.., |read| read.deadline <= now));
            }
        }
        expired
    }
}

impl Context {
    fn answer_peer(&mut self, peer: MemberId, boot: u64, batch: u64, result: Result<Slot, RejectionReason>) {
        self.send(
            peer,
            Message::ReadIndexReply(message::ReadIndexReply { boot, batch, result }),
        );
    }
}

impl LeaderState {
    /// D1, D2, D5: returns the prefix that a read must see, if the leader holds a lease.
    fn leased_prefix(&self, cx: &Context) -> Option<Slot> {
        let holds = self.knows_horizon() && self.holds_lease(cx, cx.now);
        holds.then(|| cx.log.chosen().max(self.max_visible()))
    }

    /// Queues a peer's reads, or a query, for the next round.
    fn await_round(&mut self, cx: &Context, asker: RoundWaiter) -> Result<(), RejectionReason> {
        if !self.is_healthy() {
            return Err(RejectionReason::NoQuorum);
        }
        if self.rounds.waiting.len() >= cx.options.max_queued {
            return Err(RejectionReason::Overloaded);
        }
        self.rounds.waiting.push(asker);
        Ok(())
    }
}

impl LeaderContext<'_> {
    /// Serves the leader's own reads under its lease, or queues them for the next round.
    fn take_reads(&mut self) {
        if self.reads.waiting.is_empty() {
            return;
        }
        let prefix = self.leading.leased_prefix(self.cx);
        self.reads
            .report_source(self.cx, prefix.map_or(ReadSource::Leader, |_| ReadSource::Itself));
        let own = core::mem::take(&mut self.reads.waiting);
        if mutated(Mutant::ReadUnconfirmed) {
            self.reads.ready(self.cx, self.cx.log.chosen(), own);
        } else if let Some(prefix) = prefix {
            self.reads.ready(self.cx, prefix, own);
        } else if self.leading.is_healthy() {
            self.leading.rounds.waiting.push(RoundWaiter::Own(own));
        } else {
            self.reads.reject_reads(self.cx, own, RejectionReason::NoQuorum);
        }
    }

    /// D1: starts a confirmation round for the waiting reads. The round must start after the reads have arrived.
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
        let mut prefix = chosen.max(self.leading.max_visible());
        wrong!(HorizonIgnored => prefix = chosen);
        self.leading.rounds.last = Some(now);
        let mut number = self.leading.heartbeat.round() + 1;
        let early = self.leading.heartbeat.round() > 0 && mutated(Mutant::RoundBeforeRead);
        wrong!(RoundBeforeRead if early => number = self.leading.heartbeat.round());
        self.leading.rounds.open.push_back(ReadRound {
            number,
            prefix,
            epoch,
            waiters: askers,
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
                        .matching(|follower| follower.has_answered(round.number));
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
        let mut done: Vec<ReadRound> = self.leading.rounds.open.drain(..done).collect();
        // R1: the configuration changed during these rounds, and members that are no longer polled may have elected
        // another leader. Repeat the rounds with the current members.
        let overtaken = done.extract_if(.., |round| round.epoch < epoch && !mutated(Mutant::RoundOutlived));
        self.leading
            .rounds
            .waiting
            .extend(overtaken.flat_map(|round| round.waiters));
        for ReadRound { prefix, waiters, .. } in done {
            for asker in waiters {
                match asker {
                    RoundWaiter::Own(reads) => self.reads.ready(self.cx, prefix, reads),
                    RoundWaiter::Peer { peer, boot, batch } => self.cx.answer_peer(peer, boot, batch, Ok(prefix)),
                    RoundWaiter::Question(question) => self.queries.confirm(self.cx, prefix, question),
                }
            }
        }
    }

    /// K2: confirms leadership for a query, under the lease or with the next round. The answer need not reflect events
    /// after the query's arrival.
    pub(crate) fn confirm_query(&mut self, question: LeaderQuery) -> Result<(), RejectionReason> {
        if let Some(prefix) = self.leading.leased_prefix(self.cx) {
            self.queries.confirm(self.cx, prefix, question);
            return Ok(());
        }
        wrong!(AnswerUnconfirmed => { self.queries.confirm(self.cx, self.cx.log.chosen(), question); return Ok(()) });
        self.leading.await_round(self.cx, RoundWaiter::Question(question))
    }

    /// E3: rejects all reads and queries that wait for a round, both local ones and those of peers.
    pub(crate) fn reject_waiting_reads(&mut self, reason: RejectionReason) {
        let rounds = core::mem::take(&mut self.leading.rounds);
        for asker in rounds.into_waiters() {
            match asker {
                RoundWaiter::Own(reads) => self.reads.reject_reads(self.cx, reads, reason),
                RoundWaiter::Peer { peer, boot, batch } => self.cx.answer_peer(peer, boot, batch, Err(reason)),
                RoundWaiter::Question(question) => self.queries.respond(self.cx, question.inquirer, Err(reason)),
            }
        }
    }
}

impl Replica {
    /// Queues a read from a client of this node.
    pub(crate) fn on_read(&mut self, id: RequestId, deadline: Time) {
        if self.reads.pending >= self.cx.options.max_queued {
            self.cx
                .output(Output::Answer(id, Outcome::Refused(RejectionReason::Overloaded)));
            return;
        }
        self.reads.pending += 1;
        self.reads.waiting.push(PendingRead { id, deadline });
        self.proposals.schedule_expiry_check(&self.cx);
    }

    /// Passes the waiting reads to this node's next round if it leads, and otherwise to the leader.
    pub(crate) fn advance_reads(&mut self) {
        self.advance_queries();
        if let Some(mut leader_cx) = self.leader_context() {
            leader_cx.take_reads();
            leader_cx.open_round();
        } else {
            let borrowed = self.read_leases.held(self.cx.now);
            self.reads.take(&mut self.cx, borrowed, self.election.leader());
        }
    }

    /// D6: handles a follower's request for the prefix that its reads must see.
    pub(crate) fn on_read_index(&mut self, peer: MemberId, boot: u64, batch: u64) {
        let Some(leading) = self.role.leading_mut() else {
            return self.cx.answer_peer(peer, boot, batch, Err(RejectionReason::NotLeader));
        };
        if let Some(prefix) = leading.leased_prefix(&self.cx) {
            self.cx.answer_peer(peer, boot, batch, Ok(prefix));
        } else if let Err(refusal) = leading.await_round(&self.cx, RoundWaiter::Peer { peer, boot, batch }) {
            self.cx.answer_peer(peer, boot, batch, Err(refusal));
        }
    }

    /// At the end of a leadership term, releases the unconfirmed reads so that they are retried at the next leader.
    /// Retrying a read is harmless.
    pub(crate) fn abort_rounds(&mut self, rounds: ReadRounds) {
        for asker in rounds.into_waiters() {
            match asker {
                RoundWaiter::Own(reads) => self.reads.waiting.extend(reads),
                RoundWaiter::Peer { peer, boot, batch } => {
                    self.cx.answer_peer(peer, boot, batch, Err(RejectionReason::NotLeader))
                }
                RoundWaiter::Question(question) => {
                    self.queries
                        .respond(&mut self.cx, question.inquirer, Err(RejectionReason::NotLeader))
                }
            }
        }
        self.proposals.schedule_expiry_check(&self.cx);
    }

    /// Rejects expired reads, and retransmits requests that are unanswered or were sent to an earlier leader.
    pub(crate) fn tick_reads(&mut self, reason: RejectionReason) {
        self.reads.expire(&mut self.cx, reason);
        self.queries.expire(&mut self.cx, reason);
        self.resend_read_index(self.cx.effective_timeout());
        if let Some(leading) = self.role.leading_mut() {
            let expired = leading.rounds.take_expired(self.cx.now);
            self.reads.reject_reads(&mut self.cx, expired, reason);
        }
    }

    /// N1: retransmits every unanswered request to the leader.
    pub(crate) fn resend_reads(&mut self) {
        self.queries.mark_unsent();
        self.resend_read_index(Duration::ZERO);
    }

    /// Retransmits requests that have been unanswered for `timeout`, or were sent to an earlier leader. A request keeps
    /// its number, because a late response is equally valid: its round started after the reads had arrived.
    fn resend_read_index(&mut self, timeout: Duration) {
        if matches!(self.role, Role::Leader(_)) {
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
            if asked.ballot != ballot || now.since(asked.sent) >= timeout {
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
