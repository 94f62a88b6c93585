//! Checks the disk space of all members before bulk writes through the log: restores, migrations and new keyspaces.
//!
//! Every member writes every chosen entry, and a member whose free space falls to its disk reserve stops writing in all
//! keyspaces. So the proposing node checks the headroom (the free space above the reserve) that each member has
//! announced. That figure is a few seconds old, so the node also subtracts its own recent bulk writes.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::space::ByteSize;
use quorum::{Configuration, Member, Phase, QuorumSystem};
use serde::{Deserialize, Serialize};
use status::{Abstention, NodeStatus, members_where, short_of_votes};

/// The disk space that each member must have for a new keyspace. An empty keyspace takes much less, but its journal
/// grows by several mebibytes before it is first trimmed.
pub const KEYSPACE_BYTES: u64 = 13 << 20;

/// The number of times that each byte of a bulk write is stored: once in the journal and once in the state.
pub(crate) const WRITE_AMPLIFICATION: u64 = 2;

/// The upper bound on the temporary space that is set aside for flushes and compactions. Below this bound, half the
/// size of the store is set aside.
const MAX_COMPACTION_BYTES: u64 = 256 << 20;

/// How long a write may take to show in the headroom that members announce. A write is subtracted from the announced
/// headroom for at least this long.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_secs(4);

/// The recent bulk writes of this process, in all keyspaces.
static RECENT_WRITES: Mutex<RecentWrites> = Mutex::new(RecentWrites::NONE);

/// The remaining disk space and the quota of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogCapacity {
    /// The name of the member with the least headroom, and that headroom.
    pub tightest: Option<(String, u64)>,
    /// `storage.quota_bytes`; 0 if there is none.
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
    #[error("the store would have {needed}, and storage.quota_bytes is {quota}: raise it on every node")]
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
    /// Computes the capacity from a log's status. A member with a full disk writes nothing, so it is ignored, unless no
    /// commit quorum can be formed without it.
    #[must_use]
    pub fn of(status: &NodeStatus) -> LogCapacity {
        let uses_full_disks = needs_full_disks(status, Phase::Two);
        let writes = |node| uses_full_disks || status.abstention(node) != Some(Abstention::DiskFull);
        let members = status.members.iter().filter(|member| writes(member.node));
        let known = members.filter_map(|member| Some((member.name.clone(), member.headroom_bytes?)));
        LogCapacity {
            tightest: known.min_by_key(|(_, headroom)| *headroom),
            quota_bytes: status.store_quota_bytes,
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

/// The bytes admitted in the current period of [`ANNOUNCEMENT_DELAY`] and in the previous one.
struct RecentWrites {
    begun: Option<Instant>,
    bytes: [u64; 2],
}

impl RecentWrites {
    const NONE: RecentWrites = RecentWrites {
        begun: None,
        bytes: [0; 2],
    };

    fn admit(&mut self, status: &NodeStatus, bytes: u64, now: Instant) -> Result<(), CapacityError> {
        let age = self.begun.map_or(Duration::MAX, |begun| now.duration_since(begun));
        if age >= ANNOUNCEMENT_DELAY {
            let earlier = if age < 2 * ANNOUNCEMENT_DELAY { self.bytes[0] } else { 0 };
            (self.begun, self.bytes) = (Some(now), [0, earlier]);
        }
        let (capacity, stored) = (LogCapacity::of(status), status.store_bytes);
        let needed = WRITE_AMPLIFICATION * bytes + (stored / 2).min(MAX_COMPACTION_BYTES);
        capacity.check(needed, stored + bytes)?;
        let unmeasured = WRITE_AMPLIFICATION * (self.bytes[0] + self.bytes[1]);
        let with_recent = capacity.check(needed + unmeasured, 0);
        with_recent.map_err(|_| CapacityError::Unmeasured)?;
        self.bytes[0] += bytes;
        Ok(())
    }
}

/// Checks that the next `bytes` of a bulk write fit into the log that `status` describes, and adds them to the recent
/// writes.
///
/// # Errors
/// Returns [`CapacityError::Space`] or [`CapacityError::Quota`] if they do not fit. After
/// [`CapacityError::Unmeasured`], the same write may succeed within seconds.
pub fn admit_bulk_write(status: &NodeStatus, bytes: u64) -> Result<(), CapacityError> {
    // Poisoning is ignored, because the counters stay valid after a panic.
    let mut recent = RECENT_WRITES.lock().unwrap_or_else(PoisonError::into_inner);
    recent.admit(status, bytes, Instant::now())
}

/// Checks that the members that have space for a new keyspace form both an election quorum and a commit quorum. The
/// other members join the keyspace when they have space. `status` is the status of the keyspace `default`.
///
/// # Errors
/// Returns [`CapacityError::Space`] for a member that lacks the space.
pub fn admit_keyspace(status: &NodeStatus, configuration: &Configuration) -> Result<(), CapacityError> {
    let lack = |member: &Member| {
        let headroom = status.member(member.node.0)?.headroom_bytes?;
        (headroom < KEYSPACE_BYTES).then(|| CapacityError::Space {
            member: member.name.clone(),
            available: ByteSize(headroom),
            needed: ByteSize(KEYSPACE_BYTES),
        })
    };
    let able = members_where(configuration, |member| lack(member).is_none());
    if configuration.is_quorum(Phase::One, able) && configuration.is_quorum(Phase::Two, able) {
        return Ok(());
    }
    configuration.members().iter().find_map(lack).map_or(Ok(()), Err)
}

/// Returns whether the log can form a quorum of `phase` only by including members whose disks are full.
#[must_use]
pub fn needs_full_disks(status: &NodeStatus, phase: Phase) -> bool {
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

#[cfg(test)]
mod tests {
    use status::MemberStatus;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn status(headrooms: &[Option<u64>]) -> NodeStatus {
        let member = |(node, headroom): (u64, &Option<u64>)| MemberStatus {
            node,
            name: format!("n{node}"),
            headroom_bytes: *headroom,
            ..MemberStatus::default()
        };
        NodeStatus {
            members: (1..).zip(headrooms).map(member).collect(),
            ..NodeStatus::default()
        }
    }

    #[test]
    fn a_bulk_write_waits_for_new_figures_and_stops_at_the_tightest_member() {
        let (mut recent, begun) = (RecentWrites::NONE, Instant::now());
        let before = status(&[Some(900 * MIB), Some(5 * MIB), None]);
        let answers = [(); 3].map(|()| recent.admit(&before, MIB, begun));
        assert_eq!(answers, [Ok(()), Ok(()), Err(CapacityError::Unmeasured)]);
        let waited = recent.admit(&before, MIB, begun + ANNOUNCEMENT_DELAY);
        assert_eq!(waited, Err(CapacityError::Unmeasured));
        assert_eq!(recent.admit(&before, MIB, begun + 2 * ANNOUNCEMENT_DELAY), Ok(()));
        let after = status(&[Some(900 * MIB), Some(MIB), None]);
        let refusal = recent.admit(&after, MIB, begun + 9 * ANNOUNCEMENT_DELAY);
        assert!(matches!(refusal, Err(CapacityError::Space { member, .. }) if member == "n2"));
    }

    #[test]
    fn a_bulk_write_stops_at_the_quota() {
        let (mut recent, mut status) = (RecentWrites::NONE, status(&[None]));
        (status.store_bytes, status.store_quota_bytes) = (9 * MIB, 10 * MIB);
        assert_eq!(recent.admit(&status, MIB, Instant::now()), Ok(()));
        let refusal = recent.admit(&status, MIB + 1, Instant::now());
        assert!(matches!(refusal, Err(CapacityError::Quota { .. })));
    }
}
