//! The pre-vote before a leadership transfer (rule E11).
//!
//! ```text
//! leader ── Request ─▶ successor ── Poll ─▶ every member
//!        ◀─ Report ───           ◀─ Vote ── after a write to its disk
//! ```
//!
//! Each vote takes the path of a real one: through the member's disk, and over its link to the successor. Only the
//! leader keeps state. It counts the votes under its own configurations, and continues to propose meanwhile.
//!
//! The steps are `Canvass` and `CanvassReply` messages with a tag in `attempt`.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use quorum::Phase;

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::message::{CanvassReply, MemberId, TransferStep};
use crate::mutant::{Mutant, mutated, wrong};
use crate::replica::Replica;
use crate::time::Time;
use crate::wire::Message;

/// The votes that the leader has collected for its successor.
#[derive(Clone, Hash, Debug)]
pub(super) struct SuccessorVotes {
    /// The `attempt` of the request, which differs between transfers.
    request: u64,
    send_at: Time,
    /// The members that would promise, and whether each would also vote for a new value.
    votes: BTreeMap<MemberId, bool>,
}

impl SuccessorVotes {
    /// Starts the pre-vote of the transfer that begins after heartbeat `round`.
    pub(super) fn new(cx: &Context, ballot: Ballot, round: u64) -> SuccessorVotes {
        SuccessorVotes {
            request: TransferStep::Request.tag(ballot.round.rotate_left(32) ^ round),
            send_at: cx.now,
            votes: BTreeMap::new(),
        }
    }

    pub(super) fn has_voted(&self, member: MemberId) -> bool {
        self.votes.contains_key(&member)
    }

    /// Returns whether `successor` could win an election and then commit.
    pub(super) fn is_won(&self, cx: &Context, successor: MemberId) -> bool {
        let promising: Vec<MemberId> = self.votes.keys().copied().collect();
        let mut voting = promising.clone();
        voting.retain(|member| self.votes[member]);
        // If the successor could be elected but could not commit, the transfer would replace a working leader by one
        // that cannot serve.
        self.has_voted(successor)
            && cx.have_quorum(Phase::One, &promising)
            && (cx.have_quorum(Phase::Two, &voting) || mutated(Mutant::SuccessorCannotCommit))
    }
}

impl Replica {
    /// Asks the successor for its pre-vote, and asks again while votes are missing.
    pub(crate) fn request_successor_votes(&mut self) {
        if let Some(leading) = self.role.leading_mut()
            && let Some((successor, votes)) = leading.transfer.pending_votes()
            && votes.send_at <= self.cx.now
        {
            // The timeout is zero in the model checker, whose clock does not advance.
            votes.send_at = self.cx.now + self.cx.response_timeout().max(core::time::Duration::from_nanos(1));
            let request = votes.request;
            self.send_pre_vote(request, vec![successor]);
        }
    }

    /// Handles a request or a poll from a node whose chosen prefix is `chosen`. A node that would not promise stays
    /// silent.
    pub(crate) fn on_transfer_pre_vote(&mut self, from: MemberId, attempt: u64, chosen: Slot) {
        let is_request = TransferStep::of(attempt) == Some(TransferStep::Request);
        if !self.would_promise(chosen.next()) || (is_request && !self.is_possible_successor()) {
            return;
        }

        if is_request {
            self.send_pre_vote(TransferStep::Poll.tag(attempt), self.cx.peers());
        }

        let granted = self.would_vote(chosen.next());
        let Some(vote) = self.transfer_reply(from, TransferStep::Vote.tag(attempt), granted, None) else {
            return;
        };
        wrong!(PreVoteSkipsDisk => return self.cx.send(from, vote));

        // Only a write reveals that an idle disk hangs.
        let record = self.watermarks.record(&self.cx);
        let vote = self.cx.envelope(from, vote);
        self.write(vec![record], vec![vote]);
    }

    /// Handles a vote or a report. The successor passes votes on, and the leader counts them.
    pub(crate) fn on_transfer_pre_vote_reply(&mut self, from: MemberId, step: TransferStep, reply: &CanvassReply) {
        let Some(leading) = self.role.leading_mut() else {
            let attempt = TransferStep::Report.tag(reply.attempt);
            if step == TransferStep::Vote
                && let Some((_, leader)) = self.election.leader()
                && let Some(report) = self.transfer_reply(leader, attempt, reply.granted, Some(from))
            {
                self.cx.send(leader, report);
            }
            return;
        };

        let pending = leading.transfer.pending_votes();
        let request = TransferStep::Request.tag(reply.attempt);
        let Some((successor, votes)) = pending.filter(|(_, votes)| votes.request == request) else {
            return;
        };

        match step {
            TransferStep::Vote => {
                votes.votes.insert(from, reply.granted);
            }
            TransferStep::Report if from == successor => {
                let reported = reply.others.iter().map(|(member, _)| (*member, reply.granted));
                votes.votes.extend(reported);
            }
            TransferStep::Report | TransferStep::Request | TransferStep::Poll => {}
        }
    }

    /// Builds this node's vote, or the report of the vote of `voter`.
    fn transfer_reply(&self, to: MemberId, attempt: u64, granted: bool, voter: Option<MemberId>) -> Option<Message> {
        let voter = voter.map(|member| (member, self.watermarks.remembered(member)));
        Some(Message::CanvassReply(CanvassReply {
            attempt,
            granted,
            promised: self.acceptor.promised(),
            chosen: self.cx.log.chosen(),
            remembered: self.watermarks.report_for(&self.cx, to)?,
            others: voter.into_iter().collect(),
        }))
    }
}
