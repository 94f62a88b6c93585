//! Leadership transfer (rule E4).
//!
//! The leader continues until its successor has won a pre-vote (E11, in `pre_vote`) and has nearly caught up. It then
//! stops proposing, waits until all its proposals are chosen, releases its leases, and asks the successor to campaign
//! immediately. The successor shows the acceptors that the leases they granted are released. Commands that arrive
//! meanwhile wait in the queue and go to the next leader. If the successor does not take over in time, the leader
//! continues as before, since it never gave up its ballot.
//!
//! The leader waits one election timeout for the successor. If it then continues, it uses only leases obtained by later
//! heartbeats. The successor's `Prepare`s identify the released leases by ballot and last heartbeat, so a late
//! `Prepare` does not override newer leases.
//!
//! The safety of the log depends on none of this. The successor's ballot goes through phase 1 like any other.

mod backoff;
mod pre_vote;
mod successor;

use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use quorum::NodeId;

use self::backoff::TransferBackoff;
use self::pre_vote::SuccessorVotes;
pub use self::successor::{MAINTENANCE_RELUCTANCE, PREFERRED_SUCCESSOR};
use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::effect::{Outcome, Output, RequestId};
use crate::election::Role;
use crate::event::Event;
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::lease::LeaseRelease;
use crate::message::{self, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::replica::Replica;
use crate::time::Time;
use crate::wire::Message;

/// For how many election timeouts a pre-vote waits for the leader's own vote: two writes of a disk that almost stalls.
const OWN_VOTE_TIMEOUTS: u32 = 4;

/// Why a leadership transfer was rejected or failed.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub enum TransferRejection {
    /// The node that received the request is not the leader.
    NotLeader,
    /// Another transfer is in progress.
    Busy,
    /// The target is not a member.
    NoSuchMember,
    /// The target is already the leader.
    AlreadyLeads,
    /// The target is a learner or an acceptor, which never lead.
    CannotLead,
    /// The target does not respond to the leader.
    Unheard,
    /// The target reports that it cannot lead now: its disk is full or stalled, its state is missing or far behind,
    /// or it has just started.
    Unfit,
    /// The target lacks slots that were trimmed, or did not catch up in time.
    Behind,
    /// No member but the leader could lead.
    NoneFit,
    /// The target did not take over in time.
    TimedOut,
    /// Another node became the leader.
    Overtaken,
    /// Too few nodes are reachable, and able to vote, for another leader to be elected and to commit.
    NoQuorum,
}

impl fmt::Display for TransferRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TransferRejection::NotLeader => "the node that received the request is not the leader",
            TransferRejection::Busy => "another leadership transfer is in progress",
            TransferRejection::NoSuchMember => "there is no such member",
            TransferRejection::AlreadyLeads => "the target is already the leader",
            TransferRejection::CannotLead => "the target is not a voter, so it cannot lead",
            TransferRejection::Unheard => "the target does not respond to the leader",
            TransferRejection::Unfit => {
                "the target cannot lead now (its disk is full or stalled, its state is missing or far behind, or it has just started)"
            }
            TransferRejection::Behind => "the target is too far behind",
            TransferRejection::NoneFit => "no other member can lead now",
            TransferRejection::TimedOut => "the target did not take over in time",
            TransferRejection::Overtaken => "another node has become the leader",
            TransferRejection::NoQuorum => {
                "too few nodes are reachable to elect another leader, or their disks are full or stalled"
            }
        })
    }
}

/// E4: the leader's state of leadership transfers.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct LeadershipTransfer {
    current: Option<ActiveTransfer>,
    /// The last heartbeat round whose lease was released.
    released_round: u64,
    /// Since when a node with a lower reluctance than the leader's has been able to lead. The target is picked only
    /// when the transfer is due, because jitter changes which of two equally good members is nearer.
    failback_since: Option<Time>,
}

impl LeadershipTransfer {
    pub(crate) fn is_in_progress(&self) -> bool {
        self.current.is_some()
    }

    /// E11: returns the successor and its votes, while its pre-vote is in progress.
    fn pending_votes(&mut self) -> Option<(MemberId, &mut SuccessorVotes)> {
        let transfer = self
            .current
            .as_mut()
            .filter(|transfer| transfer.stage == TransferStage::PreVote)?;
        Some((transfer.to, transfer.votes.as_mut()?))
    }

    /// E4: returns the last heartbeat round whose lease must no longer be used.
    pub(crate) fn released_round(&self) -> u64 {
        self.released_round
    }
}

/// E4: the state of leadership transfers that a node keeps while it is not the leader.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct FollowerTransferState {
    requested: Option<TakeoverRequest>,
    /// The transfer that this node started before it stepped down.
    outgoing: Option<OutgoingTransfer>,
    backoff: TransferBackoff,
}

/// The leader's request that this node take over.
#[derive(Copy, Clone, Hash, Debug)]
struct TakeoverRequest {
    release: LeaseRelease,
    /// The slot that this node's chosen prefix must reach first.
    chosen: Slot,
    /// The time after which the leader may have given up.
    expires: Time,
}

/// A leadership transfer in progress at the leader.
#[derive(Clone, Hash, Debug)]
struct ActiveTransfer {
    to: MemberId,
    /// The requests that wait for the transfer. Empty if the leader started it automatically.
    requests: Vec<RequestId>,
    began: Time,
    until: Time,
    stage: TransferStage,
    /// E11: the successor's pre-vote. `None` if the transfer needs none.
    votes: Option<SuccessorVotes>,
}

impl ActiveTransfer {
    /// Returns whether the pre-vote may only be waiting for the leader's disk, whose slowness is a reason to transfer.
    fn awaits_own_disk(&self, cx: &Context) -> bool {
        let lacks_own = |votes: &SuccessorVotes| votes.has_voted(self.to) && !votes.has_voted(cx.me());
        self.stage == TransferStage::PreVote
            && self.votes.as_ref().is_some_and(lacks_own)
            && !cx.is_stalled()
            && cx.now.since(self.began) < cx.effective_timeout() * OWN_VOTE_TIMEOUTS
    }

    fn lacks_votes(&self, cx: &Context) -> bool {
        self.votes.as_ref().is_some_and(|votes| !votes.is_won(cx, self.to))
    }
}

#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
enum TransferStage {
    /// E11: the successor collects votes, and the leader continues to propose.
    PreVote,
    /// The successor is catching up, and the leader continues to propose.
    CatchingUp,
    /// The leader has stopped proposing, and waits until its proposals are chosen.
    Draining,
    /// The leases are released, and the successor was asked to campaign.
    Released(LeaseRelease),
}

/// A transfer as tracked by the old leader after it has stepped down. It is kept until that node learns who the new
/// leader is.
#[derive(Clone, Hash, Debug)]
struct OutgoingTransfer {
    to: NodeId,
    requests: Vec<RequestId>,
    began: Time,
}

impl LeaderState {
    /// E4: returns whether the leader has stopped proposing because of a transfer.
    pub(crate) fn has_drained(&self) -> bool {
        self.transfer
            .current
            .as_ref()
            .is_some_and(|transfer| matches!(transfer.stage, TransferStage::Draining | TransferStage::Released(_)))
    }

    /// E4: returns whether the leader has released its leases for a transfer that is still in progress.
    pub(crate) fn has_released(&self) -> bool {
        let stage = self.transfer.current.as_ref().map(|transfer| transfer.stage);
        matches!(stage, Some(TransferStage::Released(_)))
    }

    /// Asks the successor to campaign, if the leases are released. The request may be repeated.
    fn ask_successor(&self, cx: &mut Context) {
        let chosen = cx.log.chosen();
        if let Some(transfer) = &self.transfer.current
            && let TransferStage::Released(release) = transfer.stage
        {
            cx.send(transfer.to, Message::HandOver(message::HandOver { release, chosen }));
        }
    }
}

impl Context {
    /// Reports a failed transfer, and responds to its requests.
    fn fail_transfer(&mut self, to: Option<NodeId>, requests: Vec<RequestId>, reason: TransferRejection) {
        if to != Some(PREFERRED_SUCCESSOR) {
            self.event(Event::HandOverFailed { to, reason });
        }
        for id in requests {
            self.output(Output::Answer(id, Outcome::Stays(reason)));
        }
    }
}

impl FollowerTransferState {
    /// Remembers the transfer in progress when this leader steps down. Its result is known once another node leads.
    pub(crate) fn on_step_down(&mut self, leading: &LeaderState) {
        self.outgoing = leading.transfer.current.as_ref().map(|transfer| OutgoingTransfer {
            to: transfer.to.node,
            requests: transfer.requests.clone(),
            began: transfer.began,
        });
    }

    /// Completes the outgoing transfer. `ballot` is the new leader's, or `None` if no leader appeared in time.
    pub(crate) fn finish_transfer(&mut self, cx: &mut Context, ballot: Option<Ballot>) {
        let Some(OutgoingTransfer { to, requests, began }) = self.outgoing.take() else {
            return;
        };

        let took: Duration = cx.now.since(began);
        if ballot.is_some_and(|ballot| ballot.leader == to) || mutated(Mutant::BackoffEndsWithTerm) {
            self.backoff.record_success(to);
        } else {
            self.backoff.record_failure(cx, to);
        }

        match ballot {
            Some(ballot) if ballot.leader == to => {
                cx.event(Event::HandedOver { to, took });
                for id in requests {
                    cx.output(Output::Answer(id, Outcome::HandedOver(to)));
                }
            }
            Some(_) => cx.fail_transfer(Some(to), requests, TransferRejection::Overtaken),
            None => cx.fail_transfer(Some(to), requests, TransferRejection::TimedOut),
        }
    }
}

impl LeaderContext<'_> {
    /// Joins the transfer in progress, starts a new one, or rejects the request.
    fn request_transfer(&mut self, id: RequestId, to: Option<NodeId>) {
        if let Some(transfer) = &mut self.leading.transfer.current
            && to.is_none_or(|to| to == transfer.to.node || to == PREFERRED_SUCCESSOR)
        {
            // The requested transfer is already in progress.
            transfer.requests.push(id);
            return;
        }

        let successor = match to {
            _ if self.leading.transfer.is_in_progress() => Err(TransferRejection::Busy),
            Some(PREFERRED_SUCCESSOR) => {
                let mut below = self.cx.options.reluctance;
                wrong!(ReluctantSuccessorPreferred => below = u32::MAX);
                self.due_successor(below).ok_or(TransferRejection::NoneFit)
            }
            Some(node) => self.leading.check_successor(self.cx, node),
            None if !self.leading.could_elect_another(self.cx) => Err(TransferRejection::NoQuorum),
            None => self.best_successor().ok_or(TransferRejection::NoneFit),
        };
        match successor {
            Ok(successor) => self.begin_transfer(successor, vec![id]),
            Err(reason) => self.cx.fail_transfer(to, vec![id], reason),
        }
    }

    /// Starts a voluntary transfer, which needs the successor's pre-vote (E11).
    fn begin_transfer(&mut self, to: MemberId, requests: Vec<RequestId>) {
        wrong!(TransferWithoutPreVote => return self.start_transfer(to, requests, None));
        let votes = SuccessorVotes::new(self.cx, self.leading.ballot(), self.leading.heartbeat.round());
        self.start_transfer(to, requests, Some(votes));
    }

    /// R8: starts the transfer of a leader that must step down whatever a pre-vote would show.
    pub(crate) fn begin_forced_transfer(&mut self, to: MemberId) {
        self.start_transfer(to, Vec::new(), None);
    }

    fn start_transfer(&mut self, to: MemberId, requests: Vec<RequestId>, votes: Option<SuccessorVotes>) {
        self.leading.transfer.current = Some(ActiveTransfer {
            to,
            requests,
            began: self.cx.now,
            until: self.cx.now + self.cx.effective_timeout(),
            stage: TransferStage::PreVote,
            votes,
        });

        self.cx.event(Event::HandingOver { to: to.node });
        // The successor's response reports how far it has caught up.
        self.send_heartbeats();
        self.advance_transfer();
    }

    /// E15: starts a transfer away from this leader, whose storage has stalled. Returns whether a successor has won its
    /// pre-vote, so that the leader may step down even if its disk keeps it from finishing the transfer.
    pub(crate) fn transfer_for_stall(&mut self) -> bool {
        if let Some(transfer) = &self.leading.transfer.current {
            return transfer.stage != TransferStage::PreVote && self.leading.could_elect_another(self.cx);
        }

        if let Some(successor) = self.due_successor(u32::MAX) {
            self.begin_transfer(successor, Vec::new());
        }
        false
    }

    /// E4: moves the transfer to its next stage, if possible.
    pub(crate) fn advance_transfer(&mut self) {
        let Some(transfer) = &self.leading.transfer.current else {
            return;
        };

        let to = transfer.to;
        let stage = transfer.stage;
        let Some(follower) = self.leading.followers.get(to) else {
            return self.abort_transfer(TransferRejection::NoSuchMember);
        };
        if follower.contact.reluctance().is_none() {
            return self.abort_transfer(TransferRejection::Unfit);
        }

        // D13: writes continue until the read leases have expired.
        let has_read_leases = self.read_leases.granted_for(self.cx).is_some() && !mutated(Mutant::HandedOverLending);
        match stage {
            TransferStage::PreVote if !transfer.lacks_votes(self.cx) => self.await_catch_up(),
            TransferStage::CatchingUp if follower.is_caught_up(self.cx) && !has_read_leases => self.stop_proposing(),
            TransferStage::Draining if self.leading.is_idle() => self.release(),
            _ => {}
        }
    }

    fn await_catch_up(&mut self) {
        let lease_left = self.read_leases.granted_for(self.cx).unwrap_or_default();
        if let Some(transfer) = &mut self.leading.transfer.current {
            transfer.until = self.cx.now + lease_left + self.cx.effective_timeout();
            transfer.stage = TransferStage::CatchingUp;
        }
        self.advance_transfer();
    }

    fn stop_proposing(&mut self) {
        let until = self.cx.now + self.cx.effective_timeout();
        let idle = self.leading.is_idle();
        if let Some(transfer) = &mut self.leading.transfer.current {
            transfer.until = until;
            transfer.stage = TransferStage::Draining;
        }

        if idle {
            self.release();
        }
    }

    /// E4: releases the leases, and asks the successor to campaign. From now on no read uses a lease from an earlier
    /// heartbeat, even if the transfer fails, because acceptors may promise the successor's ballot at any time.
    pub(crate) fn release(&mut self) {
        // E11: a configuration may have been chosen since the pre-vote.
        let current = self.leading.transfer.current.as_ref();
        if current.is_some_and(|transfer| transfer.lacks_votes(self.cx)) || !self.leading.could_elect_another(self.cx) {
            return self.abort_transfer(TransferRejection::NoQuorum);
        }

        let until = self.cx.now + self.cx.effective_timeout();
        let ballot = self.leading.ballot();
        let round = self.leading.heartbeat.round();
        self.leading.transfer.released_round = round;
        let Some(transfer) = &mut self.leading.transfer.current else {
            return;
        };
        transfer.until = until;
        transfer.stage = TransferStage::Released(LeaseRelease { ballot, round });
        self.leading.ask_successor(self.cx);
    }

    /// Aborts the transfer. This node remains the leader.
    fn abort_transfer(&mut self, reason: TransferRejection) {
        let Some(transfer) = self.leading.transfer.current.take() else {
            return;
        };

        self.leading.transfer.failback_since = None;
        self.succession.backoff.record_failure(self.cx, transfer.to.node);
        self.cx.fail_transfer(Some(transfer.to.node), transfer.requests, reason);
        // Request leases again.
        self.send_heartbeats();
    }

    /// Runs on each heartbeat tick: times out the transfer, repeats the request to the successor, or starts an
    /// automatic transfer.
    pub(crate) fn tick_transfer(&mut self) {
        match &self.leading.transfer.current {
            Some(transfer) if transfer.until <= self.cx.now && !transfer.awaits_own_disk(self.cx) => {
                let has_responded = transfer
                    .votes
                    .as_ref()
                    .is_some_and(|votes| votes.has_voted(transfer.to));
                self.abort_transfer(match transfer.stage {
                    TransferStage::PreVote if has_responded => TransferRejection::NoQuorum,
                    TransferStage::CatchingUp => TransferRejection::Behind,
                    _ => TransferRejection::TimedOut,
                });
            }
            Some(_) => self.leading.ask_successor(self.cx),
            None => self.consider_failback(),
        }
    }

    /// E2, E4: transfers leadership to a caught-up node with a lower reluctance. This happens only once a node with a
    /// lower reluctance has been able to lead for long enough.
    fn consider_failback(&mut self) {
        let Some(delay) = self.cx.options.hand_back else { return };
        if self.cx.options.reluctance == 0 {
            return;
        }

        let ranks = self.successors(self.cx.options.reluctance, delay);
        let since = &mut self.leading.transfer.failback_since;
        if ranks.is_empty() {
            *since = None;
            return;
        }

        let is_due = self.cx.now.since(*since.get_or_insert(self.cx.now)) >= delay;
        let best = ranks.iter().filter(|rank| !rank.lagging && !rank.backs_off).min();
        if is_due && let Some(best) = best {
            self.begin_transfer(best.member, Vec::new());
        }
    }
}

impl Replica {
    /// Handles a request, from an administrator or a node that is shutting down, to transfer leadership to `to` or to
    /// the best successor.
    pub(crate) fn on_transfer_request(&mut self, id: RequestId, to: Option<NodeId>) {
        match self.leader_context() {
            Some(mut leader_cx) => leader_cx.request_transfer(id, to),
            None => self.cx.fail_transfer(to, vec![id], TransferRejection::NotLeader),
        }
    }

    /// Handles the leader's request that this node take over.
    pub(crate) fn on_hand_over(&mut self, from: MemberId, release: LeaseRelease, chosen: Slot) {
        let ballot = release.ballot;
        if ballot < self.acceptor.promised() {
            return self.reject(from, ballot);
        }

        self.follow(from, ballot);
        self.record_commit(ballot, chosen);

        let expires = self.takeover_expiry();
        self.succession.requested = Some(TakeoverRequest {
            release,
            chosen,
            expires,
        });
        self.advance_succession();
    }

    /// E16: returns when a request to take over that arrives now expires. The leader repeats it with each heartbeat,
    /// for one election timeout. An old echo shows that the leader's messages are delayed, as after a pause.
    fn takeover_expiry(&self) -> Time {
        let interval = self.cx.heartbeat_interval();
        let sent_by = match self.freshness.echoed() {
            Some(echoed) => echoed + interval * 2,
            None => self.cx.now,
        };
        (self.cx.now + interval).min(sent_by + self.cx.effective_timeout())
    }

    /// Campaigns as the successor once this node has learned the leader's whole chosen prefix. Waiting until then lets
    /// the old leader continue if this node fails to catch up.
    pub(crate) fn advance_succession(&mut self) {
        let Some(TakeoverRequest {
            release,
            chosen,
            expires,
        }) = self.succession.requested
        else {
            return;
        };

        let has_expired = self.cx.now > expires && !mutated(Mutant::TakeoverRequestKept);
        if has_expired || self.election.followed() != Some(release.ballot) {
            self.succession.requested = None;
        } else if self.cx.log.chosen() >= chosen && matches!(self.role, Role::Follower) && self.is_fit_to_lead() {
            self.succession.requested = None;
            // E1 does not apply, because the leader itself requested the campaign.
            self.campaign(Some(release));
        }
    }

    /// Returns the target of this node's leadership transfer, if one is in progress.
    pub(crate) fn transfer_target(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(leading) => leading.transfer.current.as_ref().map(|transfer| transfer.to.node),
            _ => self.succession.outgoing.as_ref().map(|outgoing| outgoing.to),
        }
    }
}
