//! This node's requests that were proposed or forwarded and have no outcome yet (rules X2, E7).
//!
//! Waiting for a leader does not count as overload, nor does the coalescing delay `write_within` (D15).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::NodeId;

use crate::ballot::Ballot;
use crate::change_requests::QueuedChange;
use crate::context::Context;
use crate::mutant::{Mutant, mutated};
use crate::queue::QueuedCommand;
use crate::time::Time;

/// A request as it was queued, kept for retransmission and retries.
#[derive(Clone, Hash, Debug)]
pub(crate) enum QueuedRequest {
    Command(QueuedCommand),
    Change(QueuedChange),
}

impl QueuedRequest {
    /// X2: returns whether an earlier leader may already have proposed the request.
    pub(crate) fn may_be_proposed(&self) -> bool {
        matches!(self, QueuedRequest::Command(queued) if queued.may_be_proposed())
    }
}

/// A request that was proposed or forwarded.
#[derive(Clone, Hash, Debug)]
pub(crate) struct SentRequest {
    request: QueuedRequest,
    ballot: Ballot,
    /// The number of the message that forwarded the request, or `None` if this node proposed it.
    forward: Option<u64>,
    /// When the client submitted the command or, for a change, when it was dequeued.
    since: Time,
    is_cancelled: bool,
}

impl SentRequest {
    /// Returns the ballot of the leader that received the request.
    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    pub(crate) fn deadline(&self) -> Time {
        match &self.request {
            QueuedRequest::Command(queued) => queued.deadline(),
            QueuedRequest::Change(queued) => queued.deadline(),
        }
    }

    /// X6: returns whether the client has gone, so that the request must not be sent again.
    pub(crate) fn is_abandoned(&self, now: Time) -> bool {
        (self.is_cancelled && !mutated(Mutant::CancelledResent)) || self.deadline() <= now
    }

    /// X7: returns the node to which the request was forwarded, unless it is already withdrawn.
    pub(crate) fn withdrawal_target(&self) -> Option<NodeId> {
        (self.forward.is_some() && !self.is_cancelled).then_some(self.ballot.leader)
    }

    pub(crate) fn into_request(self) -> QueuedRequest {
        self.request
    }
}

/// When a command completed, and how long its client had waited.
#[derive(Clone, Copy, Hash, Debug)]
struct CompletedCommand {
    at: Time,
    waited: Duration,
}

/// The requests whose outcome this node awaits, by their sequence numbers.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct OutstandingRequests {
    sent: BTreeMap<u64, SentRequest>,
    /// E7: this node's most recently completed command.
    last_done: Option<CompletedCommand>,
}

impl OutstandingRequests {
    pub(crate) fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.sent.len()
    }

    pub(crate) fn has_waiting_client(&self, now: Time) -> bool {
        self.sent.values().any(|sent| !sent.is_abandoned(now))
    }

    /// Tracks this node's own commands until their outcome is known.
    pub(crate) fn track_commands(
        &mut self,
        cx: &Context,
        ballot: Ballot,
        forward: Option<u64>,
        taken: &[QueuedCommand],
    ) {
        for queued in taken.iter().filter(|queued| queued.id().origin == cx.me().node) {
            let sent = SentRequest {
                request: QueuedRequest::Command(queued.clone()),
                ballot,
                forward,
                since: queued.since(),
                is_cancelled: false,
            };
            self.sent.insert(queued.id().sequence, sent);
        }
    }

    /// Tracks a change that originated at this node until its outcome is known.
    pub(crate) fn track_change(&mut self, cx: &Context, ballot: Ballot, forward: Option<u64>, queued: &QueuedChange) {
        if queued.id().origin == cx.me().node {
            let sent = SentRequest {
                request: QueuedRequest::Change(queued.clone()),
                ballot,
                forward,
                since: cx.now,
                is_cancelled: false,
            };
            self.sent.insert(queued.id().sequence, sent);
        }
    }

    /// Records that a command has completed. Returns whether it was outstanding.
    pub(crate) fn complete(&mut self, sequence: u64, now: Time) -> bool {
        let Some(sent) = self.sent.remove(&sequence) else {
            return false;
        };

        let waited = now.since(sent.since);
        self.last_done = Some(CompletedCommand { at: now, waited });
        true
    }

    /// Stops tracking a request whose outcome is known. Returns whether its client is still waiting.
    pub(crate) fn forget(&mut self, sequence: u64) -> bool {
        self.sent.remove(&sequence).is_some()
    }

    /// X6: marks a request as cancelled, and returns the node at which it must be withdrawn. The request stays
    /// outstanding, because an `Accept` may still need its payload (N9).
    pub(crate) fn cancel(&mut self, sequence: u64) -> Option<NodeId> {
        let sent = self.sent.get_mut(&sequence)?;
        let target = sent.withdrawal_target();
        sent.is_cancelled = true;
        target
    }

    /// Removes and returns a request that was sent under `ballot`, unless it has since been sent to another leader.
    pub(crate) fn take_back(&mut self, sequence: u64, ballot: Ballot) -> Option<SentRequest> {
        if self.sent.get(&sequence)?.ballot != ballot {
            return None;
        }
        self.sent.remove(&sequence)
    }

    /// Removes and returns the matching requests, in the order of their sequence numbers.
    pub(crate) fn take_where(&mut self, mut which: impl FnMut(&SentRequest) -> bool) -> Vec<(u64, SentRequest)> {
        self.sent.extract_if(.., |_, sent| which(sent)).collect()
    }

    /// N1: returns the requests that were forwarded under `ballot` and still have a client (X6), each with the number
    /// of its message.
    pub(crate) fn forwarded(&self, ballot: Ballot, now: Time) -> impl Iterator<Item = (u64, &QueuedRequest)> {
        let requests = self
            .sent
            .values()
            .filter(move |sent| sent.ballot == ballot && !sent.is_abandoned(now));
        requests.filter_map(|sent| Some((sent.forward?, &sent.request)))
    }

    /// N9: returns the payload of a command.
    pub(crate) fn payload(&self, sequence: u64) -> Option<Bytes> {
        match &self.sent.get(&sequence)?.request {
            QueuedRequest::Command(queued) => Some(queued.command().payload.clone()),
            QueuedRequest::Change(_) => None,
        }
    }

    /// E7: returns whether commands complete so slowly that accepting another would only delay all clients further. A
    /// single stuck command does not count while others complete quickly.
    pub(crate) fn is_overloaded(&self, cx: &Context) -> bool {
        let now = cx.now;
        let timeout = cx.effective_timeout();
        let is_late = |waited: Duration| waited >= timeout * 2 + cx.write_within.unwrap_or_default();

        let Some(last) = self.last_done.filter(|last| now.since(last.at) < timeout) else {
            return false;
        };

        let oldest = self.sent.first_key_value();
        if !oldest.is_some_and(|(_, oldest)| is_late(now.since(oldest.since))) {
            return false;
        }

        let overloaded = is_late(last.waited) || mutated(Mutant::StuckCounted);
        overloaded && !mutated(Mutant::OverloadTaken)
    }
}
