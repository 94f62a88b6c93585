//! The disk space and the quota that a log has left, according to its status.

use base::space::ByteSize;
use control::full_disks::FullDisks;
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use crate::{Abstention, NodeStatus};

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

/// See [`FullDisks::commits_on_reserve`].
#[must_use]
pub fn commits_on_reserve(status: &NodeStatus) -> bool {
    // Every put asks, so the usual case must be cheap.
    let is_any_full = !status.disk.enough || status.abstaining.values().any(|reason| *reason == Abstention::DiskFull);
    is_any_full && full_disks(status).commits_on_reserve()
}

/// Returns whether this node must [use its reserve](FullDisks::needs_reserve). Its disk is full, which the status may
/// not show yet.
#[must_use]
pub fn needs_reserve(status: &NodeStatus) -> bool {
    let mut disks = full_disks(status);
    disks.voting.remove(&status.node);
    disks.full.insert(status.node);
    disks.needs_reserve()
}

pub(crate) fn full_disks(status: &NodeStatus) -> FullDisks {
    let configurations = status.active_configurations();
    let nodes = || {
        configurations
            .iter()
            .flat_map(|known| known.members())
            .map(|member| member.node)
    };
    let abstains = |node: &NodeId, reason| status.abstention(*node) == Some(reason);
    // A node that has just started votes as soon as a peer has confirmed that its disk is not outdated.
    let votes = |node: &NodeId| status.votes(*node) || abstains(node, Abstention::Untrusted);
    FullDisks {
        leader: status.leader,
        voting: nodes().filter(votes).collect(),
        full: nodes().filter(|node| abstains(node, Abstention::DiskFull)).collect(),
        configurations,
    }
}
