//! Checks the disk space of all members before bulk writes through the log: restores, migrations and new keyspaces.
//!
//! Every member writes every chosen entry, and a member whose free space falls to its disk reserve stops writing in all
//! keyspaces. So the proposing node checks the headroom (the free space above the reserve) that each member has
//! announced. That figure is a few seconds old, so the node also subtracts its own recent bulk writes.

use std::time::{Duration, Instant};

use base::space::{ByteSize, has_enough_space};
use parking_lot::Mutex;
use quorum::{Configuration, Member, Phase, QuorumSystem};
use status::capacity::{CapacityError, KEYSPACE_BYTES, LogCapacity};
use status::{DiskStatus, NodeStatus, members_where};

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

/// Returns whether a node with this full disk may start to vote on its reserve, or continue if it `is_in_use`.
#[must_use]
pub fn has_usable_reserve(disk: DiskStatus, is_in_use: bool) -> bool {
    has_enough_space(disk.free_bytes, voting_minimum(disk), is_in_use)
}

/// M11: returns the part of the reserve that stays free even if a quorum needs this node.
#[must_use]
pub fn voting_minimum(disk: DiskStatus) -> u64 {
    disk.reserve_bytes / 2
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
    let mut recent = RECENT_WRITES.lock();
    recent.admit(status, bytes, Instant::now())
}

/// Checks that the members that have space for a new keyspace form both an election quorum and a commit quorum. The
/// other members join the keyspace when they have space. `status` is the status of the keyspace `default`.
///
/// # Errors
/// Returns [`CapacityError::Space`] for a member that lacks the space.
pub fn admit_keyspace(status: &NodeStatus, configuration: &Configuration) -> Result<(), CapacityError> {
    let lack = |member: &Member| {
        let headroom = status.member(member.node)?.headroom_bytes?;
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

#[cfg(test)]
mod tests {
    use quorum::NodeId;
    use status::MemberStatus;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn status(headrooms: &[Option<u64>]) -> NodeStatus {
        let member = |(node, headroom): (u64, &Option<u64>)| MemberStatus {
            node: NodeId(node),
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
