//! The disk space and the quota that a log has left, according to its status.

use base::space::ByteSize;
use quorum::{Member, Phase};
use serde::{Deserialize, Serialize};

use crate::{Abstention, NodeStatus, short_of_votes};

/// The disk space that each member must have for a new keyspace. An empty keyspace takes much less, but its journal
/// grows by several mebibytes before it is first trimmed.
pub const KEYSPACE_BYTES: u64 = 13 << 20;

/// The remaining disk space and the quota of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogCapacity {
    /// The name of the member with the least headroom, and that headroom.
    pub tightest: Option<(String, u64)>,
    /// `storage.quota_bytes`, or during a migration a lower size limit; 0 if there is none.
    pub quota_bytes: u64,
}

/// The reason why a bulk write is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CapacityError {
    /// A member would reach its reserve.
    #[error(
        "{member} has {available} of disk space above its reserve (storage.reserve_bytes), and {needed} are needed: enlarge that disk, or free space"
    )]
    Space {
        /// The name of the member.
        member: String,
        /// The member's free space above its reserve.
        available: ByteSize,
        /// The space that the write needs.
        needed: ByteSize,
    },
    /// The store would exceed its quota.
    #[error(
        "the store would have {needed}, and its quota is {quota}: raise storage.quota_bytes on every node, or the keyspace's size limit"
    )]
    Quota {
        /// The size of the store after the write.
        needed: ByteSize,
        /// The quota of the store.
        quota: ByteSize,
    },
    /// Space is low, and the announced headroom may not reflect recent writes yet.
    #[error("disk space is low: waiting until the members have measured it again")]
    Unmeasured,
}

impl LogCapacity {
    /// Computes the capacity from a log's status. A member with a full disk writes nothing, so it is ignored, unless
    /// the log [commits on its reserve](commits_on_reserve).
    #[must_use]
    pub fn of(status: &NodeStatus) -> LogCapacity {
        let uses_full_disks = commits_on_reserve(status);
        let writes = |node| uses_full_disks || status.abstention(node) != Some(Abstention::DiskFull);
        let members = status.members.iter().filter(|member| writes(member.node));
        let known = members.filter_map(|member| Some((member.name.clone(), member.headroom_bytes?)));
        LogCapacity {
            tightest: known.min_by_key(|(_, headroom)| *headroom),
            // A migration must not switch its clients over to a keyspace that is above its size limit.
            quota_bytes: if status.take_over.is_some() {
                status.quota_bytes()
            } else {
                status.store_quota_bytes
            },
        }
    }

    /// Checks that a write fits. It takes `disk_bytes` on every disk, and grows the store to `store_bytes`.
    ///
    /// # Errors
    /// Returns [`CapacityError::Space`] or [`CapacityError::Quota`] if it does not fit.
    pub fn check(&self, disk_bytes: u64, store_bytes: u64) -> Result<(), CapacityError> {
        if let Some((member, available)) = self.tightest.as_ref().filter(|(_, headroom)| *headroom < disk_bytes) {
            return Err(CapacityError::Space {
                member: member.clone(),
                available: ByteSize(*available),
                needed: ByteSize(disk_bytes),
            });
        }
        if (1..store_bytes).contains(&self.quota_bytes) {
            let (needed, quota) = (ByteSize(store_bytes), ByteSize(self.quota_bytes));
            return Err(CapacityError::Quota { needed, quota });
        }
        Ok(())
    }
}

/// Returns whether commits use the reserve of a full disk: a commit quorum needs such a member, or one is the leader
/// because its election needed them. All nodes then reject requests that add data.
#[must_use]
pub fn commits_on_reserve(status: &NodeStatus) -> bool {
    let is_full = |node| status.abstention(node) == Some(Abstention::DiskFull);
    needs_full_disks(status, Phase::Two) || (needs_full_disks(status, Phase::One) && status.leader.is_some_and(is_full))
}

/// Returns whether members with full disks must vote on their reserve. Those that only an election needs stop as soon
/// as a node with free space leads.
#[must_use]
pub fn needs_reserve(status: &NodeStatus) -> bool {
    commits_on_reserve(status) || (status.leader.is_none() && needs_full_disks(status, Phase::One))
}

/// Returns whether the log can form a quorum of `phase` only by including members whose disks are full.
fn needs_full_disks(status: &NodeStatus, phase: Phase) -> bool {
    if status.disk.enough && !status.abstaining.values().any(|reason| *reason == Abstention::DiskFull) {
        return false;
    }
    let reason = |member: &Member| status.abstention(member.node.0);
    let is_full = |member: &Member| reason(member) == Some(Abstention::DiskFull);
    // Count a node that has just started as available: it votes as soon as a peer has confirmed that its disk is not
    // outdated.
    let answers = |member: &Member| {
        status.votes(member.node.0) || is_full(member) || reason(member) == Some(Abstention::Untrusted)
    };
    let mut configurations = status.active_configurations().into_iter();
    configurations.any(|configuration| short_of_votes(&configuration, phase, answers, is_full))
}
