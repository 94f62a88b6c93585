//! Whether a member has ever run, and whether it runs now.
//!
//! A join document is for a member that has never run: any other may have promised something, and an empty disk would forget it (A6). A new
//! identity is for one that has run, and has stopped.

use std::time::{Duration, Instant};

use client::survey::get::keyspace_of;
use client::survey::live::{Endpoints, Live};
use client::survey::now::Now;
use engine::driver::ROLLS_SINCE;
use paxos::MemberId;
use quorum::Member;
use status::{Abstention, MemberStatus, NodeStatus};

use super::goal::Goal;

/// Time in which peers notice that a node has died, elect a leader, or open a keyspace.
const SETTLING: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(200);

/// What is known of a member's present incarnation.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// It has never run.
    Unstarted,
    /// It takes part in the log.
    Running,
    /// It has run, or may have, and takes no part now.
    Away,
}

/// Asks the nodes about a member, for some seconds if their answer may be about to change.
pub(super) fn ask(whom: &Endpoints, member: &str) -> Result<(Live, Activity), String> {
    let begun = Instant::now();
    loop {
        let live = Live::ask_all(whom)?;
        let (activity, is_settled) = judge(&live, Goal::new(live.newest()).find(member)?);
        if is_settled || begun.elapsed() > SETTLING {
            return Ok((live, activity));
        }
        std::thread::sleep(POLL);
    }
}

/// Whether the member founded the log, or any node has heard from it.
pub(super) fn has_run(live: &Live, member: &Member) -> bool {
    let is_founder = |status: &NodeStatus| {
        let mut founders = status.genesis.iter().flat_map(|genesis| &genesis.members);
        founders.any(|founder| MemberId::of(founder) == MemberId::of(member))
    };
    // Of older builds only the leader tells.
    let is_heard = |seen: &MemberStatus| seen.started == Some(true) || seen.kept.is_some_and(|kept| kept > 0);
    live.nodes.iter().any(|(_, status)| is_founder(status)) || reports(live, member).any(|(_, seen)| is_heard(seen))
}

/// The nodes that know this incarnation, each with its report of it.
fn reports<'l>(live: &'l Live, member: &'l Member) -> impl Iterator<Item = (&'l NodeStatus, &'l MemberStatus)> {
    live.nodes.iter().filter_map(|(_, status)| {
        let seen = status.member(member.node.0)?;
        (seen.incarnation == member.incarnation.0).then_some((status, seen))
    })
}

/// The activity, and whether waiting would tell no more.
fn judge(live: &Live, member: &Member) -> (Activity, bool) {
    let mut told = reports(live, member)
        .filter(|(_, seen)| seen.started.is_some())
        .peekable();
    if told.peek().is_none() {
        // Older builds do not tell.
        return (Activity::Away, true);
    }
    let now = Now::of(live);
    let is_connected = !now.down.contains(&member.node);
    if !has_run(live, member) {
        // A node without a leader may have missed the start. In a keyspace a connected node begins by itself, unless it has lost its folder.
        let is_certain = told.any(|(status, _)| status.is_current() && status.healthy)
            && !(is_connected && keyspace_of(&live.nodes[0].0).is_some());
        let activity = if is_certain {
            Activity::Unstarted
        } else {
            Activity::Away
        };
        return (activity, is_certain);
    }
    if !is_connected || !now.abstention(member.node).is_none_or(Abstention::takes_part) {
        return (Activity::Away, true);
    }
    // A connection outlives its process by seconds, and that of an older build says nothing about a keyspace.
    if reports(live, member).any(|(status, _)| status.node == member.node.0) {
        (Activity::Running, true)
    } else if told.any(|(_, seen)| seen.wire_version >= Some(ROLLS_SINCE)) {
        (Activity::Running, false)
    } else {
        (Activity::Away, true)
    }
}
