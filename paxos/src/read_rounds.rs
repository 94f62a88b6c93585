//! The leader's confirmation of reads (rules D1, D2, D17).
//!
//! The leader starts a heartbeat round after a read arrives, to confirm that a phase-2 quorum has promised nothing
//! above its ballot. Every phase-1 quorum intersects that quorum, so no newer leader had chosen anything when the read
//! arrived. A leader lease avoids the round (`lease`), and endorsements shorten it for a distant reader (`endorsement`).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use quorum::{Epoch, NodeSet, Phase};

use crate::ballot::Slot;
use crate::context::Context;
use crate::effect::RejectionReason;
use crate::event::ReadSource;
use crate::follower::Followers;
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::message::{self, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::queries::{LeaderQuery, QueryOrigin, QueryTracker};
use crate::reads::PendingRead;
use crate::replica::{Replica, members};
use crate::time::Time;
use crate::wire::Message;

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

impl ReadRound {
    /// R1: returns whether the configuration has changed during the round. Members that are no longer polled may then
    /// have elected another leader, so the round must be repeated with the current members.
    fn is_outlived(&self, cx: &Context) -> bool {
        self.epoch < cx.configurations.of(cx.log.chosen().next()).epoch() && !mutated(Mutant::RoundOutlived)
    }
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
    pub(crate) fn take_expired(&mut self, now: Time) -> Vec<PendingRead> {
        let mut expired = Vec::new();
        let open = self.open.iter_mut().flat_map(|round| &mut round.waiters);
        for waiter in open.chain(&mut self.waiting) {
            if let RoundWaiter::Own(reads) = waiter {
                expired.extend(reads.extract_if(.., |read| read.is_expired(now)));
            }
        }
        expired
    }
}

impl Context {
    /// D1, D17: returns whether the leader, the members that have answered `round` or a later one, and `endorsers` form
    /// a phase-2 quorum of every governing configuration.
    fn is_confirmed<I>(&self, followers: &Followers, round: u64, endorsers: impl Fn() -> I) -> bool
    where
        I: Iterator<Item = MemberId>,
    {
        self.configurations
            .all_have_quorum(self.log.chosen(), Phase::Two, |configuration| {
                let answered = followers.matching(|follower| follower.has_answered(round));
                let members = members(configuration, answered.chain([self.me()]).chain(endorsers()));
                let voters = configuration.members().len();
                wrong!(HeadsCounted if members.len() > voters / 2 => return NodeSet::first(voters as u8));
                members
            })
    }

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
        // A lease excludes later leaders only. What earlier leaders have chosen is bounded by the horizon.
        if !self.knows_horizon() || !self.holds_lease(cx, cx.now) {
            return None;
        }
        Some(cx.log.chosen().max(self.max_visible()))
    }

    /// D17: answers the requests whose endorsements complete a quorum before their round does.
    fn answer_endorsed(&mut self, cx: &mut Context, queries: &mut QueryTracker) {
        if !self.endorsements.take_needs_check() {
            return;
        }

        // A process's later requests have no more confirmations than its earlier ones, so they need no check.
        let mut unconfirmed: Vec<(MemberId, u64)> = Vec::new();
        for round in &mut self.rounds.open {
            if round.is_outlived(cx) {
                continue;
            }
            round.waiters.retain(|waiter| match *waiter {
                RoundWaiter::Peer { peer, boot, batch } if !unconfirmed.contains(&(peer, boot)) => {
                    let endorsers = || self.endorsements.endorsers(peer, boot, batch);
                    let is_confirmed = cx.is_confirmed(&self.followers, round.number, endorsers);
                    if is_confirmed {
                        cx.answer_peer(peer, boot, batch, Ok(round.prefix));
                    } else {
                        unconfirmed.push((peer, boot));
                    }
                    !is_confirmed
                }
                RoundWaiter::Question(ref question) => {
                    let QueryOrigin { member, boot, number } = question.inquirer;
                    let endorsers = || self.endorsements.endorsers(member, boot, number);
                    let is_confirmed = cx.is_confirmed(&self.followers, round.number, endorsers);
                    if is_confirmed {
                        queries.confirm(cx, round.prefix, question.clone());
                    }
                    !is_confirmed
                }
                _ => true,
            });
        }
    }

    /// Queues a peer's reads, or a query, for the next round.
    fn await_round(&mut self, cx: &Context, waiter: RoundWaiter) -> Result<(), RejectionReason> {
        if !self.is_healthy() {
            return Err(RejectionReason::NoQuorum);
        }
        if self.rounds.waiting.len() >= cx.options.max_queued {
            return Err(RejectionReason::Overloaded);
        }

        self.rounds.waiting.push(waiter);
        Ok(())
    }
}

impl LeaderContext<'_> {
    /// Starts and completes the confirmation of the reads that have arrived.
    pub(crate) fn advance_rounds(&mut self) {
        self.take_reads();
        self.open_round();
        self.leading.answer_endorsed(self.cx, self.queries);
    }

    /// Serves the leader's own reads under its lease, or queues them for the next round.
    fn take_reads(&mut self) {
        if !self.reads.has_waiting() {
            return;
        }

        let prefix = self.leading.leased_prefix(self.cx);
        let source = if prefix.is_some() {
            ReadSource::Itself
        } else {
            ReadSource::Leader
        };
        let own = self.reads.take_waiting(self.cx, source);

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

    /// D1: starts a confirmation round for the waiting reads. The round must start after the reads have arrived: since
    /// an earlier round, another leader may have been elected and have acknowledged a write.
    fn open_round(&mut self) {
        // D2: without the horizon, the round's prefix could miss a write that an earlier leader has acknowledged.
        if !self.leading.knows_horizon() && !mutated(Mutant::HorizonIgnored) {
            return;
        }

        let now = self.cx.now;
        let interval = self.cx.options.batch_interval;
        let chosen = self.cx.log.chosen();
        let epoch = self.cx.configurations.of(chosen.next()).epoch();
        if self.leading.rounds.waiting.is_empty() || now < self.leading.rounds.deadline(interval) {
            return;
        }

        let waiters = core::mem::take(&mut self.leading.rounds.waiting);
        // D2: reads must wait for the slots that phase 1 recovered, and for those that a witness may know to be chosen
        // (C5).
        let mut prefix = chosen.max(self.leading.max_visible());
        wrong!(HorizonIgnored => prefix = chosen);

        self.leading.rounds.last = Some(now);
        let mut number = self.leading.heartbeat.round() + 1;
        let early = self.leading.heartbeat.round() > 0 && mutated(Mutant::RoundBeforeRead);
        wrong!(RoundBeforeRead if early => number = self.leading.heartbeat.round());
        if let Some(last) = self.leading.rounds.open.back() {
            assert!(
                last.number <= number,
                "D1: round {number} opens after round {}",
                last.number
            );
        }
        self.leading.rounds.open.push_back(ReadRound {
            number,
            prefix,
            epoch,
            waiters,
        });

        if early {
            return self.confirm_rounds();
        }
        self.send_heartbeats();
        self.confirm_rounds();
    }

    /// D1: answers the requests of the rounds that a quorum has acknowledged.
    pub(crate) fn confirm_rounds(&mut self) {
        let LeaderState {
            rounds,
            followers,
            endorsements,
            ..
        } = &mut *self.leading;
        endorsements.request_check();

        let is_confirmed = |round: &&ReadRound| {
            self.cx
                .is_confirmed(followers, round.number, || endorsements.counted_by_mutant())
        };
        let done = rounds.open.iter().take_while(is_confirmed).count();
        let mut done: Vec<ReadRound> = rounds.open.drain(..done).collect();
        let outdated = done.extract_if(.., |round| round.is_outlived(self.cx));
        rounds.waiting.extend(outdated.flat_map(|round| round.waiters));

        for ReadRound { prefix, waiters, .. } in done {
            for waiter in waiters {
                match waiter {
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
        for waiter in rounds.into_waiters() {
            match waiter {
                RoundWaiter::Own(reads) => self.reads.reject_reads(self.cx, reads, reason),
                RoundWaiter::Peer { peer, boot, batch } => self.cx.answer_peer(peer, boot, batch, Err(reason)),
                RoundWaiter::Question(question) => self.queries.respond(self.cx, question.inquirer, Err(reason)),
            }
        }
    }
}

impl Replica {
    /// D6: handles a follower's request for the prefix that its reads must see.
    pub(crate) fn on_read_index(&mut self, peer: MemberId, boot: u64, batch: u64) {
        let Some(leading) = self.role.leading_mut() else {
            return self.cx.answer_peer(peer, boot, batch, Err(RejectionReason::NotLeader));
        };

        leading.far_clients.record_read(&self.cx, peer);
        if let Some(prefix) = leading.leased_prefix(&self.cx) {
            self.cx.answer_peer(peer, boot, batch, Ok(prefix));
        } else if let Err(reason) = leading.await_round(&self.cx, RoundWaiter::Peer { peer, boot, batch }) {
            self.cx.answer_peer(peer, boot, batch, Err(reason));
        }
    }

    /// At the end of a leadership term, releases the unconfirmed reads so that they are retried at the next leader.
    /// Retrying a read is harmless.
    pub(crate) fn abort_rounds(&mut self, rounds: ReadRounds) {
        for waiter in rounds.into_waiters() {
            match waiter {
                RoundWaiter::Own(reads) => self.reads.retry(reads),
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
}
