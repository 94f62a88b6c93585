//! The choice of a successor (rules E4, E12, V6).

use alloc::vec::Vec;
use core::time::Duration;

use quorum::{NodeId, Phase};

use super::TransferRejection;
use crate::configurations::may_lead;
use crate::context::Context;
use crate::leader::LeaderState;
use crate::leader_context::LeaderContext;
use crate::message::MemberId;

/// As the target of [`Input::TransferLeadership`](crate::effect::Input::TransferLeadership): the best member that is
/// less reluctant than the leader, and whose backoff (E12) has ended. Without one, the request is rejected and no event
/// is reported, so it can be repeated freely.
pub const PREFERRED_SUCCESSOR: NodeId = NodeId(u64::MAX);

/// V6: the reluctance that a maintenance permit adds. The leader adds it for a member that reports less.
pub const MAINTENANCE_RELUCTANCE: u32 = 1_000_000;

/// The sort key of a possible successor. The lowest is the best.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SuccessorRank {
    /// E12: whether a transfer to the member has failed recently.
    pub(super) backs_off: bool,
    reluctance: u32,
    /// Whether the member is more than one window behind.
    pub(super) lagging: bool,
    round_trip: Duration,
    pub(super) member: MemberId,
}

impl LeaderState {
    /// Checks that `node` can take over the leadership.
    pub(super) fn check_successor(&self, cx: &Context, node: NodeId) -> Result<MemberId, TransferRejection> {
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
        if follower.contact.reluctance().is_none() {
            return Err(TransferRejection::Unfit);
        }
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
    pub(super) fn could_elect_another(&self, cx: &Context) -> bool {
        let own = if cx.is_stalled() { None } else { Some(cx.me()) };
        self.reaches_quorum(cx, Phase::One, own)
    }
}

impl LeaderContext<'_> {
    /// Returns the best successor, however reluctant it is.
    pub(crate) fn best_successor(&self) -> Option<MemberId> {
        let best = self.successors(u32::MAX, self.cx.effective_timeout()).into_iter().min();
        best.map(|rank| rank.member)
    }

    /// Returns the best successor that is less reluctant than `below`, and whose backoff has ended.
    pub(super) fn due_successor(&self, below: u32) -> Option<MemberId> {
        let best = self.successors(below, self.cx.effective_timeout()).into_iter().min();
        best.filter(|rank| !rank.backs_off).map(|rank| rank.member)
    }

    /// Returns the members that could lead now and are less reluctant than `below`. `backoff` is the wait that doubles
    /// with each failed transfer.
    pub(super) fn successors(&self, below: u32, backoff: Duration) -> Vec<SuccessorRank> {
        let cx = &*self.cx;
        let able = self.leading.followers.iter().filter_map(|(member, follower)| {
            let mut reluctance = follower.contact.reluctance()?;
            if reluctance < MAINTENANCE_RELUCTANCE && cx.in_maintenance.contains(&member.node) {
                reluctance += MAINTENANCE_RELUCTANCE;
            }
            if reluctance >= below {
                return None;
            }

            Some(SuccessorRank {
                backs_off: self.succession.backoff.is_waiting(cx, member.node, backoff),
                reluctance,
                lagging: !follower.is_caught_up(cx),
                round_trip: cx.round_trip(member.node),
                member: self.leading.check_successor(cx, member.node).ok()?,
            })
        });
        able.collect()
    }
}
