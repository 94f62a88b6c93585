//! Lets a member that is being removed finish its clients' commands first (rule X8).
//!
//! A command is answered by the node that has received it, once that node has learned its slot. A member learns no
//! more slots after its configuration is retired (R6), so a command that is still in flight then would end with an
//! unknown outcome. The member therefore *drains*, and the leader delays the retirement until it has.
//!
//! Only the member knows whether a command is in flight, because a heartbeat response can overtake a `Forward`. It has
//! no message of its own for this: it reports the new configuration as in force only once it has drained. The leader
//! sees no difference from a member that learns slowly.

use alloc::collections::BTreeSet;

use crate::ballot::Slot;
use crate::context::Context;
use crate::leader_context::LeaderContext;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::replica::Replica;
use crate::time::Time;

/// How many election timeouts the leader waits at most. A member that is far behind or full may never drain.
const DRAIN_TIMEOUTS: u32 = 2;

/// The leader's view of the members that the newest configuration removes.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Departures {
    drained: BTreeSet<MemberId>,
    /// When the leader stops waiting. It is set once only the departing members delay the retirement.
    deadline: Option<Time>,
}

impl Departures {
    /// Records the chosen prefix in a member's heartbeat response.
    pub(crate) fn record_ack(&mut self, cx: &Context, member: MemberId, chosen: Slot) {
        let configurations = &cx.configurations;
        if configurations.has_unretired()
            && chosen.next() >= configurations.newest_from()
            && !configurations.knows_newest(member)
        {
            self.drained.insert(member);
        }
    }
}

impl LeaderContext<'_> {
    /// X8: returns whether the retirement must wait for a departing member, which may be this leader.
    pub(crate) fn awaits_drain(&mut self) -> bool {
        let cx = &*self.cx;
        if !cx.awaits_drains || mutated(Mutant::RetiredUndrained) {
            return false;
        }

        let departs = |member: MemberId| !cx.configurations.knows_newest(member);
        let leader_drains = departs(cx.me()) && self.proposals.has_waiting_client(cx);
        let follower_drains = self.leading.followers.iter().any(|(member, _)| {
            departs(member)
                && self.leading.is_responsive(cx, member)
                && !self.leading.departures.drained.contains(&member)
        });
        if !leader_drains && !follower_drains {
            return false;
        }

        let deadline = cx.now + cx.effective_timeout() * DRAIN_TIMEOUTS;
        cx.now < *self.leading.departures.deadline.get_or_insert(deadline)
    }
}

impl Replica {
    /// X8: returns the chosen prefix for a heartbeat response. While this node drains, the prefix ends before the last
    /// slot of the old configuration.
    pub(crate) fn reported_chosen(&self) -> Slot {
        let drains = self.reconfiguration.is_leaving(&self.cx) && self.proposals.has_waiting_client(&self.cx);
        if drains && !mutated(Mutant::DrainReportedEarly) {
            Slot(self.cx.configurations.newest_from().0.saturating_sub(2))
        } else {
            self.cx.log.chosen()
        }
    }
}
