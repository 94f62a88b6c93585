//! E17: how a node learns of a short outage that its own probes have not seen. A leader probes no host, and a
//! follower's probes may not be armed. Both still receive the pre-votes that report the leader as failed.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use quorum::{NodeId, Phase};

use crate::context::Context;
use crate::leader::LeaderState;
use crate::time::Time;
use crate::{MemberId, Replica};

/// The reports of a leader's failure that may be false.
#[derive(Clone, Debug, Default)]
pub(super) struct FalseReports {
    /// The reported leader that the driver has not been told about.
    pending: Option<NodeId>,
    /// The leader that this node followed at the latest report, and the time of that report.
    latest: Option<(NodeId, Time)>,
    /// When this node was last deposed as a healthy leader, and its followers then. After an outage, the new ballot can
    /// arrive from a third node before the pre-vote that has led to it.
    deposed: Option<(Time, Vec<MemberId>)>,
    /// When this leader's quorum was last found silent, unless that silence has reached the election timeout.
    short_silence_at: Option<Time>,
}

/// This state does not affect the protocol.
impl Hash for FalseReports {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl FalseReports {
    /// Records that `successor` leads or campaigns. A report that leads to no election may concern only one link.
    pub(super) fn on_new_leader(&mut self, cx: &Context, successor: NodeId) {
        if let Some((leader, at)) = self.latest.take_if(|(leader, _)| *leader != successor)
            && cx.now.since(at) < cx.effective_timeout()
        {
            self.pending = Some(leader);
        }
    }
}

/// Returns the members whose hints are false. Those of others may concern a predecessor, or a real failure.
fn healthy_followers(leading: &LeaderState) -> impl Iterator<Item = MemberId> {
    let is_healthy = leading.is_healthy();
    (leading.followers).matching(move |follower| is_healthy && follower.has_answered(1))
}

impl Replica {
    /// E17: returns a leader whose failure was reported since the last call, perhaps because of a short outage. If the
    /// report is false, the driver should withhold [`Input::HostSilent`](crate::effect::Input::HostSilent) for a while.
    ///
    /// - This node is returned if it was reported as a healthy leader, or deposed after a short outage. That report
    ///   is false.
    /// - Another node is returned once it has been replaced. That report is false if its process is still running.
    pub fn take_reported_leader(&mut self) -> Option<NodeId> {
        self.election.false_reports.pending.take()
    }

    /// Handles a pre-vote that is due to a hint.
    pub(super) fn on_failure_report(&mut self, from: MemberId) {
        let (reports, now) = (&mut self.election.false_reports, self.cx.now);
        let concerns_this_node = match self.role.leading() {
            Some(leading) => healthy_followers(leading).any(|follower| follower == from),
            None => reports.deposed.as_ref().is_some_and(|(at, followers)| {
                now.since(*at) < self.cx.options.election_timeout && followers.contains(&from)
            }),
        };
        if concerns_this_node {
            reports.pending = Some(self.cx.me().node);
        } else if let Some(leader) = self.election.failover.followed_leader() {
            reports.latest = Some((leader, now));
        }
    }

    /// Records whether this leader's quorum has missed a heartbeat, but has not timed out. That must be remembered,
    /// because responses from before an outage can arrive after it.
    pub(crate) fn check_quorum_silence(&mut self) {
        let Some(leading) = self.role.leading() else { return };
        let has_heard_quorum = |within: Duration| {
            let heard = (leading.followers)
                .matching(|follower| follower.has_answered(1) && follower.silent_for(self.cx.now) < within);
            let heard: Vec<MemberId> = heard.chain([self.cx.me()]).collect();
            self.cx.have_quorum(Phase::Two, &heard)
        };
        if !has_heard_quorum(self.cx.heartbeat_interval() * 2) {
            let is_short = has_heard_quorum(self.cx.effective_timeout());
            self.election.false_reports.short_silence_at = is_short.then_some(self.cx.now);
        }
    }

    /// Handles a ballot that deposes this node. After a short silence of its quorum, the election was due to a hint.
    /// The pre-vote is lost if the outage has replaced its connection.
    pub(super) fn on_higher_ballot(&mut self) {
        self.check_quorum_silence();
        let silence = self.election.false_reports.short_silence_at.take();
        let is_recent = silence.is_some_and(|at| self.cx.now.since(at) < self.cx.effective_timeout());
        if is_recent && self.role.leading().is_some() && self.transfer_target().is_none() {
            self.election.false_reports.pending = Some(self.cx.me().node);
        }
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
