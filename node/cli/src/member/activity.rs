//! Determines whether a member has ever been started, and whether it is running now.
//!
//! A join document is safe only for a member that has never been started. Any other member may have made a promise,
//! which it would forget on an empty disk (A6). Such a member needs a new incarnation instead.

use std::time::{Duration, Instant};

use anyhow::Result;
use client::admin_http::keyspace_of;
use client::survey::availability::Availability;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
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
    /// The member has never been started.
    Unstarted,
    /// The member is running and takes part in replication.
    Running,
    /// The member was started earlier, or may have been, but does not take part in replication now.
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

/// Returns whether the member may have been started before. That is the case if it is an initial member, or if any node
/// has had contact with it.
pub(super) fn has_run(live: &ClusterStatus, member: &Member) -> bool {
    let is_initial_member = |status: &NodeStatus| {
        let mut initial_members = status.genesis.iter().flat_map(|genesis| &genesis.members);
        initial_members.any(|initial| MemberId::of(initial) == MemberId::of(member))
    };
    // A leader also knows of contact from the member's progress.
    let is_heard = |seen: &MemberStatus| seen.started == Some(true) || seen.kept.is_some_and(|kept| kept > 0);
    live.nodes.iter().any(|(_, status)| is_initial_member(status))
        || reports(live, member).any(|(_, seen)| is_heard(seen))
}

/// Returns the status of each node that knows the member's current incarnation, together with that node's view of the
/// member.
fn reports<'l>(
    live: &'l ClusterStatus,
    member: &'l Member,
) -> impl Iterator<Item = (&'l NodeStatus, &'l MemberStatus)> {
    live.nodes.iter().filter_map(|(_, status)| {
        let seen = status.member(member.node)?;
        (seen.incarnation == member.incarnation.0).then_some((status, seen))
    })
}

/// Returns the member's activity, and whether that result is final.
fn classify(live: &ClusterStatus, member: &Member) -> (MemberActivity, bool) {
    let now = Availability::evaluate(live);
    let is_connected = !now.down.contains(&member.node);
    if !has_run(live, member) {
        // A node without a leader may have missed the member's start. In a keyspace other than `default`, a connected
        // member is about to start the keyspace automatically, unless it has lost the keyspace's directory.
        let is_certain = reports(live, member).any(|(status, _)| status.is_current() && status.healthy)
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
    // Only the member's own response proves that it is running. Its peers may still report a connection for seconds
    // after its process has exited.
    if reports(live, member).any(|(status, _)| status.node == member.node) {
        (MemberActivity::Running, true)
    } else if reports(live, member).any(|(_, seen)| seen.wire_version.is_some()) {
        (MemberActivity::Running, false)
    } else {
        (MemberActivity::Stopped, true)
    }
}
