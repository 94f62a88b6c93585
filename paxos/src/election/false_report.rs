//! E17: how a leader learns of a short outage. It probes no host, but its followers' pre-votes report it as failed.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::leader::LeaderState;
use crate::time::Time;
use crate::{MemberId, Replica};

/// The false reports about this node.
#[derive(Clone, Debug, Default)]
pub(super) struct FalseReports {
    /// Whether there is one that the driver has not been told about.
    is_pending: bool,
    /// When this node was last deposed as a healthy leader, and its followers then. After an outage, the new ballot can
    /// arrive from a third node before the pre-vote that has led to it.
    deposed: Option<(Time, Vec<MemberId>)>,
}

/// This state does not affect the protocol.
impl Hash for FalseReports {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// Returns the members whose hints are false. Those of others may concern a predecessor, or a real failure.
fn healthy_followers(leading: &LeaderState) -> impl Iterator<Item = MemberId> {
    let is_healthy = leading.is_healthy();
    (leading.followers).matching(move |follower| is_healthy && follower.has_answered(1))
}

impl Replica {
    /// E17: returns whether, since the last call, a peer has reported this node as failed while it was a healthy
    /// leader. That is how a leader learns of a short outage, after which the driver should withhold
    /// [`Input::HostSilent`](crate::effect::Input::HostSilent) for a while.
    pub fn take_false_failure_report(&mut self) -> bool {
        core::mem::take(&mut self.election.false_reports.is_pending)
    }

    /// Handles a pre-vote that is due to a hint.
    pub(super) fn on_failure_report(&mut self, from: MemberId) {
        let reports = &mut self.election.false_reports;
        reports.is_pending |= match self.role.leading() {
            Some(leading) => healthy_followers(leading).any(|follower| follower == from),
            None => reports.deposed.as_ref().is_some_and(|(at, followers)| {
                self.cx.now.since(*at) < self.cx.options.election_timeout && followers.contains(&from)
            }),
        };
    }

    /// Remembers the followers of a leader that is about to step down, unless it has asked for a successor.
    pub(super) fn remember_followers(&mut self) {
        if let Some(leading) = self.role.leading() {
            let is_deposed = self.transfer_target().is_none();
            let deposed = is_deposed.then(|| (self.cx.now, healthy_followers(leading).collect()));
            self.election.false_reports.deposed = deposed;
        }
    }
}
