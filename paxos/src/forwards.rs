//! Forwarding of commands from the client's node to the leader (rules X2, N1, N4).
//!
//! Each message has a number. The leader handles each number once, by accepting or rejecting its commands, so the
//! origin can retransmit a message whenever it may have been lost.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use quorum::NodeId;

use crate::ballot::Ballot;
use crate::context::Context;
use crate::effect::{Outcome, Output, RejectionReason, RequestId, UnknownOutcome};
use crate::election::Role;
use crate::message::{self, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::outstanding::QueuedRequest;
use crate::proposals::ProposalTracker;
use crate::queue::QueuedCommand;
use crate::replica::Replica;
use crate::time::Time;
use crate::value::Command;
use crate::wire::Message;

/// The maximum number of missing message numbers that are remembered in case their messages arrive late. Older missing
/// numbers are treated as already handled.
const MAX_MISSED: u64 = 1024;

/// How long a forwarded command may wait in the leader's queue.
pub(crate) const FORWARDED_TIMEOUT: Duration = Duration::from_secs(5);

/// X7: how long the commands of a member that was silent wait for its withdrawals. When a partition heals, both arrive
/// at the same moment, but in different streams.
const WITHDRAWAL_WAIT: Duration = Duration::from_millis(50);

/// X7: a message that waits for withdrawals. To the rest of the protocol, it is still in the network.
#[derive(Clone, Hash, Debug)]
struct DelayedForward {
    until: Time,
    from: MemberId,
    ballot: Ballot,
    number: u64,
    commands: Vec<Command>,
}

fn encoded_len(commands: &[Command]) -> usize {
    commands.iter().map(Command::encoded_len).sum()
}

/// Numbers the messages that this process forwards, and deduplicates those that it receives.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct ForwardTracker {
    sent: u64,
    /// The handled message numbers of each sending process.
    seen: BTreeMap<(NodeId, u64), SeenNumbers>,
    delayed: VecDeque<DelayedForward>,
    delayed_bytes: usize,
}

impl ForwardTracker {
    /// Returns the number for a new message to the leader.
    pub(crate) fn next_number(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    pub(crate) fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }
}

/// The message numbers of one sending process that this node has handled.
#[derive(Clone, Hash, Debug, Default)]
struct SeenNumbers {
    highest: u64,
    /// N4: lower numbers that have not arrived yet. Their connection may have closed, and later numbers may have
    /// arrived over a new one.
    missed: BTreeSet<u64>,
}

impl SeenNumbers {
    /// Returns whether this number was already handled.
    fn contains(&self, number: u64) -> bool {
        number <= self.highest && !self.missed.contains(&number)
    }

    /// Marks this number as handled. Returns whether it is new.
    fn insert(&mut self, number: u64) -> bool {
        if number <= self.highest {
            return self.missed.remove(&number);
        }

        let first = (self.highest + 1).max(number.saturating_sub(MAX_MISSED));
        self.missed.extend(first..number);
        while self.missed.len() as u64 > MAX_MISSED {
            self.missed.pop_first();
        }
        self.highest = number;
        wrong!(OvertakenForgotten => self.missed.clear());
        true
    }
}

impl Context {
    fn send_forward(&mut self, leader: MemberId, ballot: Ballot, number: u64, commands: Vec<Command>) {
        self.send(
            leader,
            Message::Forward(message::Forward {
                ballot,
                number,
                commands,
            }),
        );
    }

    /// Notifies `origin` that the leader of `ballot` will certainly not propose these commands.
    pub(crate) fn send_forward_refused(
        &mut self,
        origin: MemberId,
        ballot: Ballot,
        boot: u64,
        reason: RejectionReason,
        sequences: Vec<u64>,
    ) {
        self.send(
            origin,
            Message::ForwardRefused(message::ForwardRefused {
                ballot,
                boot,
                reason,
                sequences,
            }),
        );
    }
}

impl ProposalTracker {
    /// Forwards all queued commands to the leader.
    pub(crate) fn forward_commands(&mut self, cx: &mut Context, ballot: Ballot, leader: MemberId) {
        while !self.queue.is_empty() {
            let taken = self.queue.take(cx.options.max_batch_bytes);
            let number = self.forwards.next_number();
            self.outstanding.track_commands(cx, ballot, Some(number), &taken);
            let commands = taken.into_iter().map(QueuedCommand::into_command).collect();
            cx.send_forward(leader, ballot, number, commands);
        }
    }
}

impl Replica {
    /// N1: retransmits, under their original numbers, the outstanding requests that were forwarded under the leader's
    /// ballot.
    pub(crate) fn resend_forwards(&mut self) {
        let Some((ballot, leader)) = self.election.leader() else {
            return;
        };

        let mut commands: BTreeMap<u64, Vec<Command>> = BTreeMap::new();
        let mut changes = BTreeMap::new();
        for (number, request) in self.proposals.outstanding.forwarded(ballot, self.cx.now) {
            match request {
                QueuedRequest::Command(queued) => commands.entry(number).or_default().push(queued.command().clone()),
                QueuedRequest::Change(queued) => {
                    changes.insert(number, queued.clone());
                }
            }
        }

        for (number, queued) in changes {
            self.cx.send_change(leader, ballot, number, queued);
        }
        for (number, commands) in commands {
            self.cx.send_forward(leader, ballot, number, commands);
        }
    }

    /// X2: returns whether this process should handle a message forwarded under `ballot`, and marks the message as
    /// handled.
    pub(crate) fn claim_forward(&mut self, origin: NodeId, boot: u64, ballot: Ballot, number: u64) -> bool {
        let earlier = !self.election.is_from_this_process(ballot) && !mutated(Mutant::EarlierProcessRefuses);
        if ballot.leader != self.cx.me().node || earlier {
            // The ballot belongs to another node, or to an earlier process of this node. That process may have accepted
            // the message, so a rejection could be wrong.
            return false;
        }
        if origin == self.cx.me().node && !mutated(Mutant::OwnNodeForwards) {
            // X2: the sender is another incarnation of this node, whose requests would be mistaken for this process's
            // own. It retries them at the next leader (R8).
            return false;
        }

        let seen = self.proposals.forwards.seen.entry((origin, boot)).or_default();
        // A duplicate is ignored: accepting its commands could execute them twice, and rejecting them would be wrong if
        // the original was accepted. The sender eventually times out and reports the outcome as unknown.
        seen.insert(number) || mutated(Mutant::ForwardTakenTwice) || mutated(Mutant::RepeatRefused)
    }

    /// Returns the reason to reject a message forwarded under `ballot`, or `None` to accept it. `full` tells whether
    /// the queue is full.
    pub(crate) fn forward_rejection(&self, ballot: Ballot, full: bool) -> Option<RejectionReason> {
        match &self.role {
            Role::Leader(leading) if leading.ballot() == ballot => match (leading.is_healthy(), full) {
                (false, _) => Some(RejectionReason::NoQuorum),
                (true, true) => Some(RejectionReason::Overloaded),
                (true, false) => None,
            },
            _ => Some(RejectionReason::NotLeader),
        }
    }

    /// Handles the commands that a peer has forwarded, after a delay if they may be old (X7).
    pub(crate) fn on_forward(&mut self, from: MemberId, forward: message::Forward) {
        let message::Forward {
            ballot,
            number,
            commands,
        } = forward;

        let leading = self.role.leading().filter(|leading| leading.is_healthy());
        let follower = leading.and_then(|leading| leading.followers.get(from));
        let was_silent =
            follower.is_some_and(|follower| follower.silent_for(self.cx.now) > self.cx.effective_timeout());
        let forwards = &mut self.proposals.forwards;
        if !was_silent || commands.is_empty() || forwards.delayed_bytes >= self.cx.options.max_queued_bytes {
            return self.queue_forwarded(from, ballot, number, commands);
        }

        forwards.delayed_bytes += encoded_len(&commands);
        forwards.delayed.push_back(DelayedForward {
            until: self.cx.now + WITHDRAWAL_WAIT,
            from,
            ballot,
            number,
            commands,
        });
        self.proposals.schedule_expiry_check(&self.cx);
    }

    /// X7: handles the messages that have waited long enough.
    pub(crate) fn tick_delayed_forwards(&mut self) {
        let now = self.cx.now;
        while let Some(due) = self.proposals.forwards.delayed.pop_front_if(|next| next.until <= now) {
            self.proposals.forwards.delayed_bytes -= encoded_len(&due.commands);
            self.queue_forwarded(due.from, due.ballot, due.number, due.commands);
        }

        let ForwardTracker {
            delayed, delayed_bytes, ..
        } = &self.proposals.forwards;
        assert!(
            !delayed.is_empty() || *delayed_bytes == 0,
            "{delayed_bytes} bytes are counted, but no message is delayed"
        );
    }

    /// Queues or rejects the commands of one message.
    fn queue_forwarded(&mut self, from: MemberId, ballot: Ballot, number: u64, mut commands: Vec<Command>) {
        let Some(boot) = commands.first().map(|command| command.id.boot) else {
            return;
        };
        if commands
            .iter()
            .any(|command| command.id.origin != from.node || command.id.boot != boot)
        {
            return;
        }

        let seen = self.proposals.forwards.seen.get(&(from.node, boot));
        let repeated = seen.is_some_and(|seen| seen.contains(number));
        if !self.claim_forward(from.node, boot, ballot, number) {
            return;
        }

        let full = self.proposals.queue_is_full(&self.cx, encoded_len(&commands));
        let reason = match self.forward_rejection(ballot, full) {
            None if repeated && mutated(Mutant::RepeatRefused) => Some(RejectionReason::NotLeader),
            reason => reason,
        };
        if let Some(reason) = reason {
            let sequences = commands.iter().map(|command| command.id.sequence).collect();
            return self.cx.send_forward_refused(from, ballot, boot, reason, sequences);
        }

        let deadline = self.cx.now + FORWARDED_TIMEOUT;
        commands.retain(|command| !self.proposals.withdrawals.contains(command.id));
        for command in commands {
            self.proposals
                .queue
                .push(QueuedCommand::new(command, self.cx.now, deadline));
        }
        self.proposals.schedule_expiry_check(&self.cx);
    }

    /// Handles commands that the leader of `ballot` certainly did not propose. If they are retries, an earlier leader
    /// may still have proposed them (X2).
    pub(crate) fn on_forward_refused(&mut self, refused: message::ForwardRefused) {
        let message::ForwardRefused {
            ballot,
            boot,
            reason,
            sequences,
        } = refused;
        if boot != self.cx.options.boot {
            return;
        }

        if reason == RejectionReason::NotLeader {
            self.election.forget_leader(ballot);
        }

        // Iterate in reverse, so that requests pushed to the front of the queue keep their order.
        for sequence in sequences.iter().rev() {
            let Some(sent) = self.proposals.outstanding.take_back(*sequence, ballot) else {
                continue;
            };

            let may_retry = reason == RejectionReason::NotLeader && !sent.is_abandoned(self.cx.now);
            let request = sent.into_request();
            if may_retry {
                self.proposals.requeue(&self.cx, request);
            } else if request.may_be_proposed() {
                // X2: an earlier leader may have proposed the command, so a rejection could be false.
                let outcome = Outcome::Unknown(UnknownOutcome::LeaderChanged);
                self.cx.output(Output::Answer(RequestId(*sequence), outcome));
            } else {
                self.cx
                    .output(Output::Answer(RequestId(*sequence), Outcome::Refused(reason)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_is_handled_once_in_any_order() {
        let mut judged = SeenNumbers::default();
        let order = [3, 1, 3, 2, 1, 7, 5, 6, 6, 4, 7];
        let first: Vec<u64> = order.into_iter().filter(|number| judged.insert(*number)).collect();
        assert_eq!(first, [3, 1, 2, 7, 5, 6, 4]);
        assert!((1..=7).all(|number| judged.contains(number)) && !judged.contains(8));
    }

    #[test]
    fn numbers_far_below_the_newest_count_as_seen() {
        let mut judged = SeenNumbers::default();
        assert!(judged.insert(1_000_000));
        assert!(!judged.insert(1_000_000 - MAX_MISSED - 1));
        assert!(judged.insert(1_000_000 - MAX_MISSED));
        assert!(judged.insert(2_000_000));
        assert!(judged.missed.len() as u64 <= MAX_MISSED);
        assert!(!judged.insert(999_999), "it was dropped for newer ones");
    }
}
