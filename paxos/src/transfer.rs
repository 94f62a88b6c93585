//! Leadership transfer (rule E4).
//!
//! The leader continues until its successor has nearly caught up. It then stops proposing, waits until all its
//! proposals are chosen, releases its leases, and asks the successor to campaign immediately. The successor skips the
//! pre-vote, and shows the acceptors that the leases they granted are released. Commands that arrive meanwhile wait in
//! the queue and go to the next leader. If the successor does not take over in time, the leader continues as before,
//! since it never gave up its ballot.
//!
//! The leader waits one election timeout for the successor. If it then continues, it uses only leases obtained by later
//! heartbeats. The successor's `Prepare`s identify the released leases by ballot and last heartbeat, so a late
//! `Prepare` does not override newer leases.
//!
//! The safety of the log depends on none of this. The successor's ballot goes through phase 1 like any other.

use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use quorum::{NodeId, Phase};

use crate::ballot::{Ballot, Slot};
use crate::configurations::may_lead;
use crate::context::Context;
use crate::effect::{Outcome, Output, RequestId};
use crate::election::Role;
use crate::event::Event;
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::lease::LeaseRelease;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated};
use crate::replica::Replica;
use crate::time::Time;

/// After this many failed transfers, the backoff before an automatic transfer stops doubling.
const MAX_BACKOFF_DOUBLINGS: u32 = 6;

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
    /// The target reports that it cannot lead now: its disk is full or stalled, its state is missing, or it has just
    /// started.
    Unfit,
    /// The target lacks slots that were trimmed, or did not catch up in time.
    Behind,
    /// No member but the leader could lead.
    NoneFit,
    /// The target did not take over in time.
    TimedOut,
    /// Another node became the leader.
    Overtaken,
    /// Too few nodes are reachable to elect another leader.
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
                "the target cannot lead now (its disk is full or stalled, its state is missing, or it has just started)"
            }
            TransferRejection::Behind => "the target is too far behind",
            TransferRejection::NoneFit => "no other member can lead now",
            TransferRejection::TimedOut => "the target did not take over in time",
            TransferRejection::Overtaken => "another node has become the leader",
            TransferRejection::NoQuorum => "too few nodes are reachable to elect another leader",
        })
    }
}

/// E4: the leader's state of leadership transfers.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct LeadershipTransfer {
    current: Option<ActiveTransfer>,
    /// The last heartbeat round whose lease was released.
    released_round: u64,
    failback: FailbackTimer,
}

impl LeadershipTransfer {
    pub(crate) fn is_in_progress(&self) -> bool {
        self.current.is_some()
    }

    /// E4: returns the last heartbeat round whose lease must no longer be used.
    pub(crate) fn released_round(&self) -> u64 {
        self.released_round
    }
}

/// E4: the state of a leadership transfer at a node that is not the leader.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct FollowerTransferState {
    /// The leader's request that this node take over: the released leases, and the slot that this node's chosen prefix
    /// must reach first.
    requested: Option<(LeaseRelease, Slot)>,
    /// The transfer that this node started before it stepped down.
    outgoing: Option<OutgoingTransfer>,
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
}

#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
enum TransferStage {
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

/// Tracks how long a node with a lower reluctance than the leader's has been able to lead. The target is picked only
/// when the transfer is due, because jitter changes which of two equally good members is nearer.
#[derive(Copy, Clone, Hash, Debug, Default)]
struct FailbackTimer {
    since: Option<Time>,
    failures: u32,
}

/// The sort key of a possible successor. The lowest is the best.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SuccessorRank {
    /// V6: whether the member is in maintenance, and so may stop at any moment.
    in_maintenance: bool,
    reluctance: u32,
    /// Whether the member is more than one window behind.
    lagging: bool,
    round_trip: Duration,
    member: MemberId,
}

impl LeaderState {
    /// E4: returns whether the leader has stopped proposing because of a transfer.
    pub(crate) fn has_drained(&self) -> bool {
        self.transfer
            .current
            .as_ref()
            .is_some_and(|handing| handing.stage != TransferStage::CatchingUp)
    }

    /// E4: returns whether the leader has released its leases for a transfer that is still in progress.
    pub(crate) fn has_released(&self) -> bool {
        let stage = self.transfer.current.as_ref().map(|handing| handing.stage);
        matches!(stage, Some(TransferStage::Released(_)))
    }

    /// Checks that `node` can take over the leadership.
    fn check_successor(&self, cx: &Context, node: NodeId) -> Result<MemberId, TransferRejection> {
        let member = cx.configurations.newest().member(node);
        let member = MemberId::of(member.ok_or(TransferRejection::NoSuchMember)?);
        if member == cx.me() {
            return Err(TransferRejection::AlreadyLeads);
        }
        if !may_lead(cx.configurations.newest(), member) {
            return Err(TransferRejection::CannotLead);
        }
        let follower = self.followers.get(member).ok_or(TransferRejection::Unheard)?;
        if !self.is_responsive(cx, member) {
            return Err(TransferRejection::Unheard);
        }
        follower.contact.reluctance().ok_or(TransferRejection::Unfit)?;
        if follower.chosen() < cx.log.trimmed() {
            return Err(TransferRejection::Behind);
        }
        if !self.could_elect_another(cx) {
            return Err(TransferRejection::NoQuorum);
        }
        Ok(member)
    }

    /// Returns whether the reachable members could elect another leader. This node does not count while its disk is
    /// stalled, because it could not promise.
    fn could_elect_another(&self, cx: &Context) -> bool {
        let own = Some(cx.me()).filter(|_| !cx.is_stalled());
        self.reaches_quorum(cx, Phase::One, own)
    }

    /// Returns the best successor with a reluctance under `below`. It prefers members that are not in maintenance, then
    /// low reluctance, then members that have caught up, then the nearest.
    pub(crate) fn best_successor(&self, cx: &Context, below: u32) -> Option<MemberId> {
        self.successors(cx, below)
            .into_iter()
            .min()
            .map(|candidate| candidate.member)
    }

    /// Returns the members that could lead now and are less reluctant than `below`.
    fn successors(&self, cx: &Context, below: u32) -> Vec<SuccessorRank> {
        let able = self.followers.iter().filter_map(|(member, follower)| {
            let reluctance = follower.contact.reluctance().filter(|fit| *fit < below)?;
            let near = follower.is_caught_up(cx);
            let member = self.check_successor(cx, member.node).ok()?;
            Some(SuccessorRank {
                in_maintenance: cx.in_maintenance.contains(&member.node),
                reluctance,
                lagging: !near,
                round_trip: cx.round_trip(member.node),
                member,
            })
        });
        able.collect()
    }

    /// Asks the successor to campaign, if the leases are released. The request may be repeated.
    fn ask_successor(&self, cx: &mut Context) {
        let chosen = cx.log.chosen();
        if let Some(handing) = &self.transfer.current
            && let TransferStage::Released(release) = handing.stage
        {
            cx.send(handing.to, Message::HandOver(message::HandOver { release, chosen }));
        }
    }
}

impl Context {
    /// Reports a failed transfer, and responds to its requests.
    fn fail_transfer(&mut self, to: Option<NodeId>, wishes: Vec<RequestId>, reason: TransferRejection) {
        self.event(Event::HandOverFailed { to, reason });
        for id in wishes {
            self.output(Output::Answer(id, Outcome::Stays(reason)));
        }
    }
}

impl FollowerTransferState {
    /// Remembers the transfer in progress when this leader steps down. Its result is known once another node leads.
    pub(crate) fn on_step_down(&mut self, leading: &LeaderState) {
        self.outgoing = leading.transfer.current.as_ref().map(|handing| OutgoingTransfer {
            to: handing.to.node,
            requests: handing.requests.clone(),
            began: handing.began,
        });
    }

    /// Completes the outgoing transfer. `ballot` is the new leader's, or `None` if no leader appeared in time.
    pub(crate) fn finish_transfer(&mut self, cx: &mut Context, ballot: Option<Ballot>) {
        let Some(OutgoingTransfer { to, requests, began }) = self.outgoing.take() else {
            return;
        };
        let took: Duration = cx.now.since(began);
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
        if let Some(handing) = &mut self.leading.transfer.current
            && to.is_none_or(|to| to == handing.to.node)
        {
            // The requested transfer is already in progress.
            handing.requests.push(id);
            return;
        }
        let verdict = match to {
            _ if self.leading.transfer.is_in_progress() => Err(TransferRejection::Busy),
            Some(node) => self.leading.check_successor(self.cx, node),
            None if !self.leading.could_elect_another(self.cx) => Err(TransferRejection::NoQuorum),
            None => self
                .leading
                .best_successor(self.cx, u32::MAX)
                .ok_or(TransferRejection::NoneFit),
        };
        match verdict {
            Ok(successor) => self.begin_transfer(successor, vec![id]),
            Err(reason) => self.cx.fail_transfer(to, vec![id], reason),
        }
    }

    pub(crate) fn begin_transfer(&mut self, to: MemberId, wishes: Vec<RequestId>) {
        let lent = self.read_leases.granted_for(self.cx).unwrap_or_default();
        let (now, until) = (self.cx.now, self.cx.now + lent + self.cx.effective_timeout());
        self.leading.transfer.current = Some(ActiveTransfer {
            to,
            requests: wishes,
            began: now,
            until,
            stage: TransferStage::CatchingUp,
        });
        self.cx.event(Event::HandingOver { to: to.node });
        // The successor's response reports how far it has caught up.
        self.send_heartbeats();
        self.advance_transfer();
    }

    /// E4: moves the transfer to its next stage, if possible.
    pub(crate) fn advance_transfer(&mut self) {
        let Some(handing) = &self.leading.transfer.current else {
            return;
        };
        let (to, stage) = (handing.to, handing.stage);
        let Some(follower) = self.leading.followers.get(to) else {
            return self.abort_transfer(TransferRejection::NoSuchMember);
        };
        if follower.contact.reluctance().is_none() {
            return self.abort_transfer(TransferRejection::Unfit);
        }
        // D13: writes continue until the read leases have expired.
        let lends = self.read_leases.granted_for(self.cx).is_some() && !mutated(Mutant::HandedOverLending);
        match stage {
            TransferStage::CatchingUp if follower.is_caught_up(self.cx) && !lends => self.stop_proposing(),
            TransferStage::Draining if self.leading.is_idle() => self.release(),
            _ => {}
        }
    }

    fn stop_proposing(&mut self) {
        let until = self.cx.now + self.cx.effective_timeout();
        let idle = self.leading.is_idle();
        if let Some(handing) = &mut self.leading.transfer.current {
            handing.until = until;
            handing.stage = TransferStage::Draining;
        }
        if idle {
            self.release();
        }
    }

    /// E4: releases the leases, and asks the successor to campaign. From now on no read uses a lease from an earlier
    /// heartbeat, even if the transfer fails, because acceptors may promise the successor's ballot at any time.
    pub(crate) fn release(&mut self) {
        if !self.leading.could_elect_another(self.cx) {
            return self.abort_transfer(TransferRejection::NoQuorum);
        }
        let until = self.cx.now + self.cx.effective_timeout();
        let (ballot, round) = (self.leading.ballot(), self.leading.heartbeat.round());
        self.leading.transfer.released_round = round;
        let Some(handing) = &mut self.leading.transfer.current else {
            return;
        };
        handing.until = until;
        handing.stage = TransferStage::Released(LeaseRelease { ballot, round });
        self.leading.ask_successor(self.cx);
    }

    /// Aborts the transfer. This node remains the leader.
    fn abort_transfer(&mut self, reason: TransferRejection) {
        let Some(handing) = self.leading.transfer.current.take() else {
            return;
        };
        self.leading.transfer.failback.since = None;
        self.leading.transfer.failback.failures += 1;
        self.cx.fail_transfer(Some(handing.to.node), handing.requests, reason);
        // Request leases again.
        self.send_heartbeats();
    }

    /// Runs on each heartbeat tick: times out the transfer, repeats the request to the successor, or starts an
    /// automatic transfer.
    pub(crate) fn tick_transfer(&mut self) {
        match &self.leading.transfer.current {
            Some(handing) if handing.until <= self.cx.now => {
                let nearing = handing.stage == TransferStage::CatchingUp;
                self.abort_transfer(if nearing {
                    TransferRejection::Behind
                } else {
                    TransferRejection::TimedOut
                });
            }
            Some(_) => self.leading.ask_successor(self.cx),
            None => self.consider_failback(),
        }
    }

    /// E2, E4: transfers leadership to a caught-up node with a lower reluctance. This happens only once a node with a
    /// lower reluctance has been able to lead for long enough.
    fn consider_failback(&mut self) {
        let Some(rest) = self.cx.options.hand_back else { return };
        if self.cx.options.reluctance == 0 {
            return;
        }
        let candidates = self.leading.successors(self.cx, self.cx.options.reluctance);
        let near = candidates
            .iter()
            .filter(|candidate| !candidate.lagging && !candidate.in_maintenance);
        let (fit, best) = (!candidates.is_empty(), near.min().map(|candidate| candidate.member));
        let now = self.cx.now;
        let preferred = &mut self.leading.transfer.failback;
        if !fit {
            preferred.since = None;
            return;
        }
        let since = *preferred.since.get_or_insert(now);
        let rested = now.since(since) >= rest * (1 << preferred.failures.min(MAX_BACKOFF_DOUBLINGS));
        if let Some(best) = best.filter(|_| rested) {
            self.begin_transfer(best, Vec::new());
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
        self.succession.requested = Some((release, chosen));
        self.advance_succession();
    }

    /// Campaigns as the successor once this node has learned the leader's whole chosen prefix. Waiting until then lets
    /// the old leader continue if this node fails to catch up.
    pub(crate) fn advance_succession(&mut self) {
        let Some((release, chosen)) = self.succession.requested else {
            return;
        };
        if self.election.followed() != Some(release.ballot) {
            self.succession.requested = None;
        } else if self.cx.log.chosen() >= chosen
            && matches!(self.role, Role::Follower)
            && self.can_campaign()
            && !self.cx.is_stalled()
        {
            self.succession.requested = None;
            // Skip the pre-vote, because the leader itself requested the campaign.
            self.campaign(Some(release));
        }
    }

    /// Returns the target of this node's leadership transfer, if one is in progress.
    pub(crate) fn transfer_target(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(leading) => leading.transfer.current.as_ref().map(|handing| handing.to.node),
            _ => self.succession.outgoing.as_ref().map(|handed| handed.to),
        }
    }
}
