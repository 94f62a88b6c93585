//! The disk space of all members of a log.

use quorum::{Member, Phase};
use status::{Abstention, NodeStatus, short_of_votes};

/// Disk space that an idle keyspace takes at each member.
pub const KEYSPACE_BYTES: u64 = 13 << 20;

/// Whether the log has a quorum of this phase only with members whose disks are full.
#[must_use]
pub fn needs_full_disks(status: &NodeStatus, phase: Phase) -> bool {
    if status.disk.enough && !status.abstaining.values().any(|reason| *reason == Abstention::DiskFull) {
        return false;
    }
    let reason = |member: &Member| status.abstention(member.node.0);
    let is_full = |member: &Member| reason(member) == Some(Abstention::DiskFull);
    // A node that has just started votes as soon as a peer has confirmed its disk.
    let answers = |member: &Member| {
        status.votes(member.node.0) || is_full(member) || reason(member) == Some(Abstention::Untrusted)
    };
    let mut configurations = status.governing().into_iter();
    configurations.any(|configuration| short_of_votes(&configuration, phase, answers, is_full))
}
