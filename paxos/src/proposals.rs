//! The life cycle of commands: queueing, forwarding to the leader, batching, retries and timeouts (rules L6, E3, X1,
//! X2).
//!
//! The client's node keeps a command until it knows the outcome. When the leader changes, a command with an unknown
//! outcome is sent to the next leader under the same ID, and the state machine executes it once even if it is chosen in
//! several slots (X1). A command that was never retried this way was either proposed in one slot of one ballot or
//! rejected, so a rejection is certain. A retried command can only complete or end with an unknown outcome (X2).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::NodeId;

use crate::ballot::Ballot;
use crate::context::Context;
use crate::effect::{Doubt, Outcome, Output, Refusal, RequestId};
use crate::election::Role;
use crate::forwards::Forwards;
use crate::mutant::{Mutant, mutated};
use crate::operator::Changes;
use crate::outstanding::{Outstanding, Request, Sent};
use crate::queue::{Queue, Queued};
use crate::reign::Reign;
use crate::replica::Replica;
use crate::time::Time;
use crate::value::{Batch, Command, CommandId, Value};

/// How often deadlines are checked while any request is waiting.
const SWEEP: Duration = Duration::from_millis(50);

/// The commands that this node is responsible for.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Proposals {
    pub(crate) queue: Queue,
    pub(crate) changes: Changes,
    pub(crate) outstanding: Outstanding,
    pub(crate) forwards: Forwards,
    /// Every outstanding request of a lower ballot has been retried or abandoned.
    settled: Ballot,
    sweep_at: Option<Time>,
}

impl Context {
    /// Returns the ID of this process's request with this sequence number.
    pub(crate) fn command_id(&self, sequence: u64) -> CommandId {
        CommandId {
            origin: self.me().node,
            boot: self.options.boot,
            sequence,
        }
    }
}

impl Proposals {
    /// Returns how many commands wait to be proposed or forwarded.
    pub(crate) fn queued(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn queue_is_full(&self, cx: &Context, more: usize) -> bool {
        let queue = &self.queue;
        let commands = queue.len() + self.outstanding.len();
        commands >= cx.options.max_queued || queue.bytes() + more > cx.options.max_queued_bytes
    }

    pub(crate) fn schedule_sweep(&mut self, cx: &Context) {
        if self.sweep_at.is_none() {
            self.sweep_at = Some(cx.now + SWEEP);
        }
    }

    /// Returns whether the commands that wait are enough for a batch of full size.
    pub(crate) fn fills_batch(&self, cx: &Context) -> bool {
        self.queue.bytes() >= cx.options.max_batch_bytes
    }

    /// X2: reports every outstanding request as having an unknown outcome, because this node will never learn it.
    pub(crate) fn doubt_outstanding(&mut self, cx: &mut Context) {
        self.give_up(cx, Doubt::LeaderChanged, |_| true);
    }

    /// X2: reports the matching outstanding requests as having an unknown outcome.
    fn give_up(&mut self, cx: &mut Context, doubt: Doubt, which: impl FnMut(&Sent) -> bool) {
        for (sequence, _) in self.outstanding.take_where(which) {
            cx.output(Output::Answer(RequestId(sequence), Outcome::Unknown(doubt)));
        }
    }

    /// Returns the next batch of a leader.
    pub(crate) fn next_batch(&mut self, cx: &Context, ballot: Ballot) -> Value {
        let taken = self.queue.take(cx.options.max_batch_bytes);
        self.outstanding.keep_commands(cx, ballot, None, &taken);
        Value::Commands(Batch::pack(taken.iter().map(Queued::command)))
    }

    /// Completes this node's commands in an entry that is passed to the applier, which responds to their clients.
    pub(crate) fn note_handed(&mut self, cx: &Context, value: &Value) {
        let Value::Commands(batch) = value else { return };
        if self.outstanding.is_empty() && !self.queue.has_doubted() {
            return;
        }
        let ids = batch.iter().map(|command| command.id);
        for id in ids.filter(|id| *id == cx.command_id(id.sequence)) {
            if !self.outstanding.note_done(id.sequence, cx.now) && self.queue.has_doubted() {
                // The command was queued for a retry, which is no longer needed.
                self.queue.retain(|queued| queued.id() != id);
            }
        }
    }

    /// Queues a request for a retry, ahead of later ones. It must not have been proposed, or be deduplicated if it was
    /// (X1).
    pub(crate) fn ask_anew(&mut self, cx: &Context, request: Request) {
        match request {
            Request::Command(queued) => self.queue.push_front(queued),
            Request::Change(queued) => self.changes.push_front(queued),
        }
        self.schedule_sweep(cx);
    }

    /// At the end of a leadership term, rejects the queued requests that peers had forwarded. This node's own requests
    /// stay queued.
    pub(crate) fn return_foreign(&mut self, cx: &mut Context, ballot: Ballot) {
        self.refuse_queued(cx, ballot, Refusal::NotLeader, false);
    }

    /// E5: rejects this node's own queued requests. Retries that may already be in the log wait for their deadline
    /// instead (X2).
    pub(crate) fn refuse_own(&mut self, cx: &mut Context, reason: Refusal) {
        let me = cx.me().node;
        let mut own = Vec::new();
        self.queue.retain(|queued| {
            let stays = queued.id().origin != me || queued.is_doubted();
            if !stays {
                own.push(queued.id().sequence);
            }
            stays
        });
        self.changes.retain(|queued| {
            let foreign = queued.id().origin != me;
            if !foreign {
                own.push(queued.id().sequence);
            }
            foreign
        });
        for sequence in own {
            cx.output(Output::Answer(RequestId(sequence), Outcome::Refused(reason)));
        }
    }

    fn refuse_queued(&mut self, cx: &mut Context, ballot: Ballot, reason: Refusal, own_too: bool) {
        let me = cx.me().node;
        let mut foreign: BTreeMap<(NodeId, u64), Vec<u64>> = BTreeMap::new();
        let mut own = Vec::new();
        let mut stays = |CommandId { origin, boot, sequence }| {
            if origin != me {
                foreign.entry((origin, boot)).or_default().push(sequence);
                return false;
            }
            if own_too {
                own.push(sequence);
            }
            !own_too
        };
        // X2: a command that may already be in the log cannot be rejected. It waits for another leader or for its
        // deadline.
        self.queue.retain(|queued| queued.is_doubted() || stays(queued.id()));
        self.changes.retain(|queued| stays(queued.id()));
        for sequence in own {
            cx.output(Output::Answer(RequestId(sequence), Outcome::Refused(reason)));
        }
        let peers = cx.peers();
        for ((origin, boot), sequences) in foreign {
            // If two incarnations of a node are members, only the process that sent the request accepts the rejection.
            for peer in peers.iter().filter(|peer| peer.node == origin) {
                cx.send_forward_refused(*peer, ballot, boot, reason, sequences.clone());
            }
        }
    }

    pub(crate) fn expiry_deadline(&self) -> Time {
        self.sweep_at.unwrap_or(Time::NEVER)
    }
}

impl Reign<'_> {
    /// E3: rejects all waiting requests, because nothing can be chosen without a phase-2 quorum.
    pub(crate) fn refuse_everything(&mut self) {
        self.proposals
            .refuse_queued(self.cx, self.leading.ballot(), Refusal::NoQuorum, true);
        self.refuse_waiting_reads(Refusal::NoQuorum);
    }
}

impl Replica {
    /// Queues or rejects a command from a client of this node.
    pub(crate) fn on_propose(&mut self, id: RequestId, payload: Bytes, deadline: Time) {
        let command = Command {
            id: self.cx.command_id(id.0),
            payload,
        };
        let refusal = if !self.cx.has_space() {
            // E5: the client gets its response when this node applies the command, which requires a journal record.
            Some(Refusal::NoSpace)
        } else if self.reconfiguration.is_dismissed() {
            Some(Refusal::NoLeader)
        } else if command.encoded_len() > self.cx.options.max_batch_bytes {
            Some(Refusal::TooLarge)
        } else if self.role.is_ailing() {
            Some(Refusal::NoQuorum)
        } else if self.proposals.queue_is_full(&self.cx, command.encoded_len())
            || self.proposals.outstanding.is_overloaded(&self.cx)
        {
            Some(Refusal::Overloaded)
        } else if deadline <= self.cx.now && !mutated(Mutant::LateTaken) {
            // X3: the client has timed out, and may have retried at another node.
            Some(self.reason_for_waiting())
        } else {
            None
        };
        match refusal {
            Some(refusal) => self.cx.output(Output::Answer(id, Outcome::Refused(refusal))),
            None => {
                self.proposals.queue.push(Queued::new(command, self.cx.now, deadline));
                self.proposals.schedule_sweep(&self.cx);
            }
        }
    }

    /// Forwards the queued requests if another node leads. A leader empties its own queue by proposing.
    pub(crate) fn settle_proposals(&mut self) {
        self.doubt_older();
        if matches!(self.role, Role::Leading(_)) {
            return;
        }
        let Some((ballot, leader)) = self.election.leader() else {
            return;
        };
        self.proposals.forward_changes(&mut self.cx, ballot, leader);
        self.proposals.forward_commands(&mut self.cx, ballot, leader);
    }

    /// L6: handles requests sent under older ballots that the new leader's phase 1 did not recover. Their outcome is
    /// unknown, because a later leader may still recover them. Commands are retried (X1), but a configuration change is
    /// left to the administrator to repeat.
    fn doubt_older(&mut self) {
        let Some(ballot) = self
            .election
            .recovered(&self.cx)
            .filter(|ballot| *ballot > self.proposals.settled)
        else {
            return;
        };
        self.proposals.settled = ballot;
        let older = self.proposals.outstanding.take_where(|sent| sent.ballot() < ballot);
        // Iterate in reverse, so that requests pushed to the front of the queue keep their order.
        for (sequence, sent) in older.into_iter().rev() {
            if mutated(Mutant::DoubtRefused) {
                let outcome = Outcome::Refused(Refusal::NotLeader);
                self.cx.output(Output::Answer(RequestId(sequence), outcome));
            } else if let Request::Command(queued) = sent.into_request() {
                self.proposals.ask_anew(&self.cx, Request::Command(queued.in_doubt()));
            } else {
                let outcome = Outcome::Unknown(Doubt::LeaderChanged);
                self.cx.output(Output::Answer(RequestId(sequence), outcome));
            }
        }
    }

    /// Responds to requests whose deadline has passed. A request that never left this node is rejected; otherwise its
    /// outcome is unknown (X2).
    pub(crate) fn tick_expiry(&mut self) {
        if self.cx.now < self.proposals.expiry_deadline() {
            return;
        }
        let (now, me) = (self.cx.now, self.cx.me().node);
        let reason = self.reason_for_waiting();
        let mut expired = Vec::new();
        let mut stays = |deadline: Time, id: CommandId, doubted: bool| {
            let stays = deadline > now;
            if !stays && id.origin == me {
                let outcome = if doubted {
                    Outcome::Unknown(Doubt::TimedOut)
                } else {
                    Outcome::Refused(reason)
                };
                expired.push((id.sequence, outcome));
            }
            stays
        };
        self.proposals
            .queue
            .retain(|queued| stays(queued.deadline(), queued.id(), queued.is_doubted()));
        self.proposals
            .changes
            .retain(|queued| stays(queued.deadline(), queued.id(), false));
        for (sequence, outcome) in expired {
            self.cx.output(Output::Answer(RequestId(sequence), outcome));
        }
        self.proposals
            .give_up(&mut self.cx, Doubt::TimedOut, |sent| sent.deadline() <= now);
        self.tick_reads(reason);
        let unsent = self.proposals.queue.is_empty() && self.proposals.changes.is_empty();
        let idle = unsent && self.proposals.outstanding.is_empty() && self.reads.is_idle() && self.questions.is_idle();
        self.proposals.sweep_at = (!idle).then_some(now + SWEEP);
    }

    /// Returns the rejection for a request that timed out in the queue.
    fn reason_for_waiting(&self) -> Refusal {
        match (&self.role, self.election.followed()) {
            (Role::Leading(leading), _) if leading.is_healthy() => Refusal::Overloaded,
            (Role::Leading(_), _) => Refusal::NoQuorum,
            (_, None) => Refusal::NoLeader,
            (_, Some(_)) if !self.election.leader_is_healthy() => Refusal::NoQuorum,
            (_, Some(_)) => Refusal::NoLeader,
        }
    }
}
