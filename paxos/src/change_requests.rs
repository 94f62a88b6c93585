//! Queueing and forwarding of configuration changes, and their outcomes (R2, X2).
//!
//! Changes are handled like commands. The node that received the administrator's request keeps the change until the
//! outcome is known, and forwards it only to the leader of one ballot. If that leader is deposed, the outcome is
//! unknown. Only the leader validates a change, because only the leader knows the members' progress.

use alloc::collections::VecDeque;

use quorum::Configuration;

use crate::ballot::Ballot;
use crate::change::{ConfigChange, RiskWaivers};
use crate::context::Context;
use crate::effect::{Outcome, Output, RejectionReason, RequestId};
use crate::forwards::FORWARDED_TIMEOUT;
use crate::message::{self, MemberId};
use crate::proposals::ProposalTracker;
use crate::replica::Replica;
use crate::time::Time;
use crate::value::CommandId;
use crate::wire::Message;

/// The maximum number of changes queued at one node. It is small, because only one change can be made at a time.
const MAX_QUEUED_CHANGES: usize = 8;

/// A change that waits to be proposed or forwarded.
#[derive(Clone, Debug)]
pub(crate) struct QueuedChange {
    change: ConfigChange,
    waivers: RiskWaivers,
    deadline: Time,
}

impl QueuedChange {
    pub(crate) fn id(&self) -> CommandId {
        self.change.id
    }

    pub(crate) fn deadline(&self) -> Time {
        self.deadline
    }
}

impl core::hash::Hash for QueuedChange {
    fn hash<H: core::hash::Hasher>(&self, into: &mut H) {
        let ConfigChange { id, configuration } = &self.change;
        (id, configuration.fingerprint(), self.waivers, self.deadline).hash(into);
    }
}

/// The changes of configuration that wait to be proposed or forwarded, oldest first.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct ChangeQueue(VecDeque<QueuedChange>);

impl ChangeQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn is_full(&self) -> bool {
        self.0.len() >= MAX_QUEUED_CHANGES
    }

    /// Queues a change for a retry, ahead of later ones.
    pub(crate) fn push_front(&mut self, queued: QueuedChange) {
        self.0.push_front(queued);
    }

    pub(crate) fn retain(&mut self, stays: impl FnMut(&QueuedChange) -> bool) {
        self.0.retain(stays);
    }
}

impl Context {
    pub(crate) fn send_change(&mut self, leader: MemberId, ballot: Ballot, number: u64, queued: QueuedChange) {
        let QueuedChange { change, waivers, .. } = queued;
        self.send(
            leader,
            Message::ForwardChange(message::ForwardChange {
                ballot,
                number,
                change,
                waivers,
            }),
        );
    }
}

impl ProposalTracker {
    /// Forwards this node's queued changes to the leader.
    pub(crate) fn forward_changes(&mut self, cx: &mut Context, ballot: Ballot, leader: MemberId) {
        while let Some(queued) = self.changes.0.pop_front() {
            if queued.change.id.origin != cx.me().node {
                continue;
            }

            let number = self.forwards.next_number();
            self.outstanding.track_change(cx, ballot, Some(number), &queued);
            cx.send_change(leader, ballot, number, queued);
        }
    }

    /// Dequeues the oldest change, which the leader must now propose or reject.
    pub(crate) fn next_queued_change(&mut self, cx: &Context, ballot: Ballot) -> Option<(ConfigChange, RiskWaivers)> {
        let queued = self.changes.0.pop_front()?;
        self.outstanding.track_change(cx, ballot, None, &queued);
        Some((queued.change, queued.waivers))
    }

    /// Stops tracking a request whose outcome is known. Returns whether its client is still waiting.
    pub(crate) fn forget_outstanding(&mut self, sequence: u64) -> bool {
        self.outstanding.forget(sequence)
    }

    /// Rejects a change that this leader will certainly not propose.
    pub(crate) fn reject_change(
        &mut self,
        cx: &mut Context,
        ballot: Ballot,
        change: &ConfigChange,
        reason: RejectionReason,
    ) {
        let CommandId { origin, boot, sequence } = change.id;
        if origin == cx.me().node {
            self.forget_outstanding(sequence);
            return cx.output(Output::Answer(RequestId(sequence), Outcome::Refused(reason)));
        }

        let peers = cx.peers();
        for peer in peers.into_iter().filter(|peer| peer.node == origin) {
            cx.send_forward_refused(peer, ballot, boot, reason, [sequence].into());
        }
    }
}

impl Replica {
    /// Queues a configuration change that an administrator has requested at this node.
    pub(crate) fn on_reconfigure(
        &mut self,
        id: RequestId,
        configuration: Configuration,
        waivers: RiskWaivers,
        deadline: Time,
    ) {
        let rejection = if !self.cx.has_space() {
            Some(RejectionReason::NoSpace)
        } else if self.role.is_leader_without_quorum() {
            Some(RejectionReason::NoQuorum)
        } else if self.proposals.changes.is_full() {
            Some(RejectionReason::Overloaded)
        } else {
            None
        };
        if let Some(rejection) = rejection {
            return self.cx.output(Output::Answer(id, Outcome::Refused(rejection)));
        }

        let id = self.cx.command_id(id.0);
        self.proposals.changes.0.push_back(QueuedChange {
            change: ConfigChange { id, configuration },
            waivers,
            deadline,
        });
        self.proposals.schedule_expiry_check(&self.cx);
    }

    /// Queues a configuration change that a peer has forwarded.
    pub(crate) fn on_forward_change(&mut self, from: MemberId, forward: message::ForwardChange) {
        let message::ForwardChange {
            ballot,
            number,
            change,
            waivers,
        } = forward;

        if change.id.origin != from.node || !self.claim_forward(from.node, change.id.boot, ballot, number) {
            return;
        }
        if self.proposals.withdrawals.contains(change.id) {
            return;
        }

        let full = self.proposals.changes.is_full();
        if let Some(reason) = self.forward_rejection(ballot, full) {
            let sequences = [change.id.sequence].into();
            return self
                .cx
                .send_forward_refused(from, ballot, change.id.boot, reason, sequences);
        }

        let deadline = self.cx.now + FORWARDED_TIMEOUT;
        self.proposals.changes.0.push_back(QueuedChange {
            change,
            waivers,
            deadline,
        });
        self.proposals.schedule_expiry_check(&self.cx);
    }
}
