//! Determines whether a member has ever run, and whether it is running now.
//!
//! A join document is only safe for a member that has never run. Any other member may have made a promise, which an
//! empty disk would forget (A6). A member that has run and stopped needs a new incarnation instead.

use std::time::{Duration, Instant};

use anyhow::Result;
use client::survey::admin::keyspace_of;
use client::survey::availability::Availability;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use engine::driver::VOTE_REPORTS_SINCE;
use paxos::MemberId;
use quorum::Member;
use status::{Abstention, MemberStatus, NodeStatus};

use super::editor::MemberEditor;

/// How long peers may take to notice a failed node, elect a leader, or open a keyspace.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The known state of a member's current incarnation.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum MemberActivity {
    /// The member has never run.
    Unstarted,
    /// The member takes part in the log.
    Running,
    /// The member has run, or may have, and does not take part now.
    Stopped,
}

/// Queries the nodes for a member's activity. Polls for a few seconds if the result may be about to change.
pub(super) fn query(admin: &Endpoints, member: &str) -> Result<(ClusterStatus, MemberActivity)> {
    let started_at = Instant::now();
    loop {
        let live = ClusterStatus::fetch_all(admin)?;
        let (activity, is_settled) = classify(&live, MemberEditor::new(live.newest()).find(member)?);
        if is_settled || started_at.elapsed() > SETTLE_TIMEOUT {
            return Ok((live, activity));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns whether the member is an initial member of the log, or any node has had contact with it.
pub(super) fn has_run(live: &ClusterStatus, member: &Member) -> bool {
    let is_initial_member = |status: &NodeStatus| {
        let mut founders = status.genesis.iter().flat_map(|genesis| &genesis.members);
        founders.any(|founder| MemberId::of(founder) == MemberId::of(member))
    };
    // In older versions, only the leader reports this.
    let is_heard = |seen: &MemberStatus| seen.started == Some(true) || seen.kept.is_some_and(|kept| kept > 0);
    live.nodes.iter().any(|(_, status)| is_initial_member(status))
        || reports(live, member).any(|(_, seen)| is_heard(seen))
}

/// Returns each node that knows this incarnation, with its report about the member.
fn reports<'l>(
    live: &'l ClusterStatus,
    member: &'l Member,
) -> impl Iterator<Item = (&'l NodeStatus, &'l MemberStatus)> {
    live.nodes.iter().filter_map(|(_, status)| {
        let seen = status.member(member.node.0)?;
        (seen.incarnation == member.incarnation.0).then_some((status, seen))
    })
}

/// Returns the member's activity, and whether that result is final.
fn classify(live: &ClusterStatus, member: &Member) -> (MemberActivity, bool) {
    let mut informed = reports(live, member)
        .filter(|(_, seen)| seen.started.is_some())
        .peekable();
    if informed.peek().is_none() {
        // Older versions do not report whether a member has started.
        return (MemberActivity::Stopped, true);
    }
    let now = Availability::evaluate(live);
    let is_connected = !now.down.contains(&member.node);
    if !has_run(live, member) {
        // A node without a leader may have missed the member's start. In a keyspace, a connected node starts by itself
        // unless it has lost its directory.
        let is_certain = informed.any(|(status, _)| status.is_current() && status.healthy)
            && !(is_connected && keyspace_of(&live.nodes[0].0).is_some());
        let activity = if is_certain {
            MemberActivity::Unstarted
        } else {
            MemberActivity::Stopped
        };
        return (activity, is_certain);
    }
    if !is_connected || !now.abstention(member.node).is_none_or(Abstention::takes_part) {
        return (MemberActivity::Stopped, true);
    }
    // A connection outlives its process by seconds, and a connection of an older version says nothing about a keyspace.
    if reports(live, member).any(|(status, _)| status.node == member.node.0) {
        (MemberActivity::Running, true)
    } else if informed.any(|(_, seen)| seen.wire_version >= Some(VOTE_REPORTS_SINCE)) {
        (MemberActivity::Running, false)
    } else {
        (MemberActivity::Stopped, true)
    }
}
