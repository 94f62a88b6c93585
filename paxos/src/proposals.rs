//! The life cycle of commands: queueing, forwarding to the leader, batching, retries and timeouts (rules L6, E3, X1,
//! X2).
//!
//! The client's node keeps a command until it knows the outcome. When the leader changes, a command with an unknown
//! outcome is sent to the next leader under the same ID, and the state machine executes it once even if it is chosen in
//! several slots (X1). Before such a retry, a command is either proposed in one slot of one ballot or rejected, so a
//! rejection proves that it had no effect. After a retry it can no longer be rejected: it either completes or ends with
//! an unknown outcome (X2).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::NodeId;

use crate::ballot::Ballot;
use crate::cancellation::Withdrawals;
use crate::change_requests::ChangeQueue;
use crate::context::Context;
use crate::effect::{Outcome, Output, RejectionReason, RequestId, UnknownOutcome};
use crate::election::Role;
use crate::forwards::ForwardTracker;
use crate::leader_context::LeaderContext;
use crate::mutant::{Mutant, mutated};
use crate::outstanding::{OutstandingRequests, QueuedRequest, SentRequest};
use crate::queue::{CommandQueue, QueuedCommand};
use crate::replica::Replica;
use crate::time::Time;
use crate::value::{Batch, Command, CommandId, Value};

/// How often deadlines are checked while any request is waiting.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The commands that this node is responsible for.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct ProposalTracker {
    pub(crate) queue: CommandQueue,
    pub(crate) changes: ChangeQueue,
    pub(crate) outstanding: OutstandingRequests,
    pub(crate) forwards: ForwardTracker,
    pub(crate) withdrawals: Withdrawals,
    /// Every outstanding request of a lower ballot has been retried or abandoned.
    retried_below: Ballot,
    next_expiry_check: Option<Time>,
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

impl ProposalTracker {
    /// Returns how many commands wait to be proposed or forwarded.
    pub(crate) fn queued(&self) -> usize {
        self.queue.len()
    }

    /// X8: returns whether a client of this node waits for a queued or outstanding request.
    pub(crate) fn has_waiting_client(&self, cx: &Context) -> bool {
        self.queue.has_command_from(cx.me().node) || self.outstanding.has_waiting_client(cx.now)
    }

    pub(crate) fn queue_is_full(&self, cx: &Context, more: usize) -> bool {
        let queue = &self.queue;
        let commands = queue.len() + self.outstanding.len();
        commands >= cx.options.max_queued || queue.bytes() + more > cx.options.max_queued_bytes
    }

    pub(crate) fn schedule_expiry_check(&mut self, cx: &Context) {
        if self.next_expiry_check.is_none() {
            self.next_expiry_check = Some(cx.now + EXPIRY_CHECK_INTERVAL);
        }
    }

    /// Returns whether the commands that wait are enough for a batch of full size.
    pub(crate) fn fills_batch(&self, cx: &Context) -> bool {
        self.queue.bytes() >= cx.options.max_batch_bytes
    }

    /// X2: reports every outstanding request as having an unknown outcome, because this node will never learn it.
    pub(crate) fn abandon_outstanding(&mut self, cx: &mut Context) {
        self.give_up(cx, UnknownOutcome::LeaderChanged, |_| true);
    }

    /// X2: reports the matching outstanding requests as having an unknown outcome, and withdraws them (X7).
    fn give_up(&mut self, cx: &mut Context, reason: UnknownOutcome, which: impl FnMut(&SentRequest) -> bool) {
        let mut forwarded = Vec::new();
        for (sequence, sent) in self.outstanding.take_where(which) {
            forwarded.extend(sent.withdrawal_target().map(|leader| (sequence, leader)));
            cx.output(Output::Answer(RequestId(sequence), Outcome::Unknown(reason)));
        }
        cx.send_withdrawals(&forwarded);
    }

    /// X7: drops the queued requests that their nodes have withdrawn.
    fn drop_withdrawn(&mut self) {
        if self.withdrawals.take_has_new() {
            self.queue.retain(|queued| !self.withdrawals.contains(queued.id()));
            self.changes.retain(|queued| !self.withdrawals.contains(queued.id()));
        }
    }

    /// Dequeues the commands for the leader's next proposal, and packs them into a value.
    pub(crate) fn next_batch(&mut self, cx: &Context, ballot: Ballot) -> Value {
        let taken = self.queue.take(cx.options.max_batch_bytes);
        self.outstanding.track_commands(cx, ballot, None, &taken);
        Value::Commands(Batch::pack(taken.iter().map(QueuedCommand::command)))
    }

    /// Completes this node's commands in an entry that is passed to the applier, which responds to their clients.
    pub(crate) fn on_dispatched(&mut self, cx: &Context, value: &Value) {
        let Value::Commands(batch) = value else { return };
        if self.outstanding.is_empty() && !self.queue.has_retries() {
            return;
        }

        let ids = batch.iter().map(|command| command.id);
        for id in ids.filter(|id| *id == cx.command_id(id.sequence)) {
            if !self.outstanding.complete(id.sequence, cx.now) && self.queue.has_retries() {
                // The command was queued for a retry, which is no longer needed.
                self.queue.retain(|queued| queued.id() != id);
            }
        }
    }

    /// Queues a request for a retry, ahead of later ones. This is safe only if the request was never proposed, or if
    /// the state machine will detect the duplicate (X1).
    pub(crate) fn requeue(&mut self, cx: &Context, request: QueuedRequest) {
        match request {
            QueuedRequest::Command(queued) => self.queue.push_front(queued),
            QueuedRequest::Change(queued) => self.changes.push_front(queued),
        }
        self.schedule_expiry_check(cx);
    }

    /// At the end of a leadership term, rejects the queued requests that peers had forwarded. This node's own requests
    /// stay queued.
    pub(crate) fn reject_forwarded(&mut self, cx: &mut Context, ballot: Ballot) {
        self.reject_queued(cx, ballot, RejectionReason::NotLeader, false);
    }

    /// E5: rejects this node's own queued requests. Retries that may already be in the log wait for their deadline
    /// instead (X2).
    pub(crate) fn reject_own(&mut self, cx: &mut Context, reason: RejectionReason) {
        let me = cx.me().node;
        let mut own = Vec::new();
        self.queue.retain(|queued| {
            let keep = queued.id().origin != me || queued.may_be_proposed();
            if !keep {
                own.push(queued.id().sequence);
            }
            keep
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

    fn reject_queued(&mut self, cx: &mut Context, ballot: Ballot, reason: RejectionReason, own_too: bool) {
        let me = cx.me().node;
        let mut foreign: BTreeMap<(NodeId, u64), Vec<u64>> = BTreeMap::new();
        let mut own = Vec::new();
        let mut keep = |CommandId { origin, boot, sequence }| {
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
        self.queue
            .retain(|queued| queued.may_be_proposed() || keep(queued.id()));
        self.changes.retain(|queued| keep(queued.id()));

        for sequence in own {
            cx.output(Output::Answer(RequestId(sequence), Outcome::Refused(reason)));
        }

        let peers = cx.peers();
        for ((origin, boot), sequences) in foreign {
            // Send the rejection to every incarnation of the node that is a member. Only the process that sent the
            // request acts on it.
            for peer in peers.iter().filter(|peer| peer.node == origin) {
                cx.send_forward_refused(*peer, ballot, boot, reason, sequences.clone());
            }
        }
    }

    pub(crate) fn expiry_deadline(&self) -> Time {
        self.next_expiry_check.unwrap_or(Time::NEVER)
    }
}

impl LeaderContext<'_> {
    /// E3: rejects all waiting requests, because nothing can be chosen without a phase-2 quorum.
    pub(crate) fn reject_waiting(&mut self) {
        self.proposals
            .reject_queued(self.cx, self.leading.ballot(), RejectionReason::NoQuorum, true);
        self.reject_waiting_reads(RejectionReason::NoQuorum);
    }
}

impl Replica {
    /// Queues or rejects a command from a client of this node.
    pub(crate) fn on_propose(&mut self, id: RequestId, payload: Bytes, deadline: Time) {
        let command = Command {
            id: self.cx.command_id(id.0),
            payload,
        };
        let rejection = if !self.cx.has_space() {
            // E5: the client gets its response when this node applies the command, which requires a journal record.
            Some(RejectionReason::NoSpace)
        } else if self.reconfiguration.is_removed() || self.reconfiguration.is_leaving(&self.cx) {
            // X8: a departing node may already have reported that it has drained.
            Some(RejectionReason::NoLeader)
        } else if command.encoded_len() > self.cx.options.largest_command() {
            Some(RejectionReason::TooLarge)
        } else if self.role.is_leader_without_quorum() {
            Some(RejectionReason::NoQuorum)
        } else if self.proposals.queue_is_full(&self.cx, command.encoded_len())
            || self.proposals.outstanding.is_overloaded(&self.cx)
        {
            Some(RejectionReason::Overloaded)
        } else if deadline <= self.cx.now && !mutated(Mutant::LateTaken) {
            // X3: the client has timed out, and may have retried at another node.
            Some(self.timeout_reason())
        } else {
            None
        };

        if let Some(reason) = rejection {
            return self.cx.output(Output::Answer(id, Outcome::Refused(reason)));
        }

        self.proposals
            .queue
            .push(QueuedCommand::new(command, self.cx.now, deadline));
        self.proposals.schedule_expiry_check(&self.cx);
    }

    /// Forwards the queued requests if another node leads. A leader empties its own queue by proposing.
    pub(crate) fn advance_proposals(&mut self) {
        self.proposals.drop_withdrawn();
        self.retry_older_ballots();

        if matches!(self.role, Role::Leader(_)) {
            return;
        }
        let Some((ballot, leader)) = self.election.leader() else {
            return;
        };

        // X2: a delayed message can make this node follow an older ballot again. Its leader may have proposed the first
        // copy of a retry, and could reject the second. So retries wait for a later leader, or for their deadline.
        let held = if ballot < self.proposals.retried_below {
            self.proposals.queue.take_retries()
        } else {
            Vec::new()
        };

        self.proposals.forward_changes(&mut self.cx, ballot, leader);
        self.proposals.forward_commands(&mut self.cx, ballot, leader);
        for retry in held.into_iter().rev() {
            self.proposals.queue.push_front(retry);
        }
    }

    /// L6: handles requests sent under older ballots that the new leader's phase 1 did not recover. Their outcome is
    /// unknown, because a later leader may still recover them. Commands are retried (X1) unless their client has gone
    /// (X6). A configuration change is left to the administrator to repeat.
    fn retry_older_ballots(&mut self) {
        // X1: until the recovered slots are dispatched, any outstanding command may still complete in one of them.
        let Some(ballot) = self.election.recovered(&self.cx) else {
            return;
        };
        if ballot <= self.proposals.retried_below {
            return;
        }

        self.proposals.retried_below = ballot;
        let older = self.proposals.outstanding.take_where(|sent| sent.ballot() < ballot);
        // Iterate in reverse, so that requests pushed to the front of the queue keep their order.
        for (sequence, sent) in older.into_iter().rev() {
            if mutated(Mutant::DoubtRefused) {
                let outcome = Outcome::Refused(RejectionReason::NotLeader);
                self.cx.output(Output::Answer(RequestId(sequence), outcome));
            } else if !sent.is_abandoned(self.cx.now)
                && let QueuedRequest::Command(queued) = sent.into_request()
            {
                self.proposals
                    .requeue(&self.cx, QueuedRequest::Command(queued.into_retry()));
            } else {
                let outcome = Outcome::Unknown(UnknownOutcome::LeaderChanged);
                self.cx.output(Output::Answer(RequestId(sequence), outcome));
            }
        }
    }

    /// Drops the queued requests that `is_over` selects by their IDs and deadlines. A request that never left this
    /// node is rejected; otherwise its outcome is unknown (X2).
    pub(crate) fn drop_queued(&mut self, is_over: impl Fn(CommandId, Time) -> bool) {
        let me = self.cx.me().node;
        let reason = self.timeout_reason();
        let mut expired = Vec::new();
        let mut keep = |deadline: Time, id: CommandId, may_be_proposed: bool| {
            let keep = !is_over(id, deadline);
            if !keep && id.origin == me {
                let outcome = if may_be_proposed {
                    Outcome::Unknown(UnknownOutcome::TimedOut)
                } else {
                    Outcome::Refused(reason)
                };
                expired.push((id.sequence, outcome));
            }
            keep
        };

        self.proposals
            .queue
            .retain(|queued| keep(queued.deadline(), queued.id(), queued.may_be_proposed()));
        self.proposals
            .changes
            .retain(|queued| keep(queued.deadline(), queued.id(), false));

        for (sequence, outcome) in expired {
            self.cx.output(Output::Answer(RequestId(sequence), outcome));
        }
    }

    /// Responds to requests whose deadline has passed.
    pub(crate) fn tick_expiry(&mut self) {
        let now = self.cx.now;
        if now < self.proposals.expiry_deadline() {
            return;
        }

        self.tick_delayed_forwards();
        self.drop_queued(|_, deadline| deadline <= now);
        self.proposals
            .give_up(&mut self.cx, UnknownOutcome::TimedOut, |sent| sent.deadline() <= now);
        self.tick_reads(self.timeout_reason());

        let has_none_queued = self.proposals.queue.is_empty()
            && self.proposals.changes.is_empty()
            && !self.proposals.forwards.has_delayed();
        let idle =
            has_none_queued && self.proposals.outstanding.is_empty() && self.reads.is_idle() && self.queries.is_idle();
        self.proposals.next_expiry_check = if idle { None } else { Some(now + EXPIRY_CHECK_INTERVAL) };
    }

    /// Returns the rejection for a request that timed out in the queue.
    fn timeout_reason(&self) -> RejectionReason {
        match (&self.role, self.election.followed()) {
            (Role::Leader(leading), _) if leading.is_healthy() => RejectionReason::Overloaded,
            (Role::Leader(_), _) => RejectionReason::NoQuorum,
            (_, None) => RejectionReason::NoLeader,
            (_, Some(_)) if !self.election.leader_is_healthy() => RejectionReason::NoQuorum,
            (_, Some(_)) => RejectionReason::NoLeader,
        }
    }
}
