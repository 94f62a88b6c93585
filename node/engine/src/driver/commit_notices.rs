//! Omits a `Commit` that the next proposal makes redundant.
//!
//! A client that writes back to back causes a `Commit` and then, within a millisecond, an `Accept` with the same chosen
//! prefix. Each wakes every follower. During such a sequence, the leader therefore delays the `Commit`s for members
//! that have no recent requests, and drops them if the `Accept` follows. To the protocol, this is a network delay.

use std::collections::BTreeMap;
use std::time::Duration;

use paxos::wire::{Envelope, Message};
use paxos::{Ballot, MemberId, Time, Value};
use quorum::NodeId;

/// The longest delay of a `Commit`.
const MAX_DELAY: Duration = Duration::from_millis(2);

/// `Commit`s are delayed only after this many in a row were followed by a proposal within [`MAX_DELAY`]. So a writer
/// that waits for a watch event from another member is delayed in less than one write of a hundred.
const MIN_SEQUENCE: u32 = 128;

/// A larger proposal replaces no `Commit`, because it takes noticeably longer to arrive.
const MAX_PROPOSAL_BYTES: usize = 16 << 10;

/// For how long after a request a member's `Commit`s are not delayed.
const ACTIVE_DURATION: Duration = Duration::from_secs(1);

/// The delayed `Commit`s of one log: at most one for each peer.
#[derive(Default)]
pub struct CommitNotices {
    delayed: Vec<Envelope>,
    /// The time of the first `Commit` since the last proposal.
    announced_at: Option<Time>,
    /// The number of consecutive announcements that a proposal has followed in time.
    sequence: u32,
    /// The members with recent requests, and the time of the last one.
    active: BTreeMap<NodeId, Time>,
}

/// A message that carries the leader's chosen prefix in order with its proposals.
struct Announcement<'m> {
    ballot: Ballot,
    proposal: Option<&'m Value>,
    relayed_to: &'m [MemberId],
}

impl Announcement<'_> {
    fn of(envelope: &Envelope, me: NodeId) -> Option<Announcement<'_>> {
        let (ballot, proposal, relayed_to) = match &envelope.message {
            Message::Commit(commit) => (commit.ballot, None, &[][..]),
            Message::Accept(accept) => (accept.ballot, Some(&accept.value), &[][..]),
            Message::Relay(relay) => (
                relay.ballot,
                relay.proposal.as_ref().map(|(_, value)| value),
                &relay.to[..],
            ),
            _ => return None,
        };
        (ballot.leader == me).then_some(Announcement {
            ballot,
            proposal,
            relayed_to,
        })
    }

    /// Returns whether this message makes the delayed `Commit` in `earlier` redundant. It must have the same ballot,
    /// because a chosen prefix decides only the votes of its own ballot (C1), and reach the same members (N6).
    fn replaces(&self, earlier: &Envelope, me: NodeId) -> bool {
        let Some(earlier) = Announcement::of(earlier, me) else {
            return false;
        };
        earlier.ballot == self.ballot
            && earlier.relayed_to == self.relayed_to
            && self.proposal.is_none_or(|value| value.size() <= MAX_PROPOSAL_BYTES)
    }
}

impl CommitNotices {
    /// Passes a message of the node `me` to `send`, unless it is a `Commit` that can wait.
    pub(super) fn send(&mut self, now: Time, me: NodeId, envelope: Envelope, mut send: impl FnMut(&Envelope)) {
        let Some(announcement) = Announcement::of(&envelope, me) else {
            // Any other message may refer to the chosen prefix.
            self.flush(&mut send);
            return send(&envelope);
        };

        for earlier in self.delayed.extract_if(.., |earlier| earlier.to == envelope.to) {
            if !announcement.replaces(&earlier, me) {
                send(&earlier);
            }
        }

        if announcement.proposal.is_some() {
            self.record_proposal(now);
            return send(&envelope);
        }

        // A member with clients needs the `Commit` before it can answer them.
        self.announced_at.get_or_insert(now);
        self.active.retain(|_, at| now.since(*at) < ACTIVE_DURATION);
        let mut receivers = announcement.relayed_to.iter().chain(std::iter::once(&envelope.to));
        if self.sequence < MIN_SEQUENCE || receivers.any(|member| self.active.contains_key(&member.node)) {
            return send(&envelope);
        }
        self.delayed.push(envelope);
    }

    fn record_proposal(&mut self, now: Time) {
        match self.announced_at.take() {
            Some(at) if now.since(at) < MAX_DELAY => self.sequence = self.sequence.saturating_add(1),
            Some(_) => self.sequence = 0,
            None => {}
        }
    }

    /// Records the sender of a request as a member with clients.
    pub(super) fn record_received(&mut self, now: Time, envelope: &Envelope) {
        if matches!(
            envelope.message,
            Message::Forward(_) | Message::ForwardChange(_) | Message::ReadIndex(_)
        ) {
            self.active.insert(envelope.from.node, now);
        }
    }

    /// Returns when [`CommitNotices::flush`] must be called. A `Commit` is due at once if the last proposal has taken
    /// another route.
    pub(super) fn deadline(&self) -> Option<Time> {
        (!self.delayed.is_empty()).then(|| self.announced_at.map_or(Time::ZERO, |at| at + MAX_DELAY))
    }

    /// Sends the delayed `Commit`s.
    pub(super) fn flush(&mut self, mut send: impl FnMut(&Envelope)) {
        self.delayed.drain(..).for_each(|envelope| send(&envelope));
    }
}

#[cfg(test)]
mod tests;
