//! Decides whether a replica is short of space, and how much history to give up for it. All functions are pure.

use std::time::Duration;

use base::space::resume_threshold;
use quorum::NodeId;
use status::{CORRUPT, NodeStatus, Role};
use storage::machine::{Alarm, Alarms};

use super::history::HistorySizes;

/// History below this fraction of the disk reserve or of the quota is negligible.
const NEGLIGIBLE_DIVISOR: i64 = 32;

/// The shortest time between two scans.
const MIN_SCAN_PAUSE: Duration = Duration::from_secs(10);

/// A limit that is nearly reached.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Shortage {
    pub(super) limit: SpaceLimit,
    /// The bytes that are left before writes stop. It is negative beyond the limit.
    pub(super) room: i64,
    /// The room below which the limit counts as nearly reached. A compaction aims for twice as much.
    margin: i64,
    /// The fewest freed bytes that justify an early compaction.
    least: i64,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum SpaceLimit {
    Disk,
    Quota,
}

/// Converts a size. The upper bound keeps all sums from overflowing.
fn signed(bytes: u64) -> i64 {
    bytes.min(1 << 60).cast_signed()
}

impl Shortage {
    /// Returns the shortages of this replica that a compaction could relieve.
    pub(super) fn find_all(status: &NodeStatus) -> Vec<Shortage> {
        // A node that is left behind would not apply the compaction.
        let cannot_compact = status.leader.is_none()
            || status.restoring
            || status.sealed
            || status.handed_back
            || status.has_alarm(CORRUPT)
            || status.is_quarantined()
            || status.is_left_behind_by_space();
        if cannot_compact {
            return Vec::new();
        }
        let shortages = [Shortage::of_quota(status), Shortage::of_disk(status)];
        let applies = |it: &Shortage| it.room < it.margin && it.least <= signed(status.store_bytes);
        shortages.into_iter().flatten().filter(applies).collect()
    }

    fn of_quota(status: &NodeStatus) -> Option<Shortage> {
        let quota = signed(status.quota_bytes());
        let room = quota - signed(status.store_bytes);
        (quota > 0).then_some(Shortage {
            limit: SpaceLimit::Quota,
            room,
            margin: quota / 5,
            // Beyond the quota, only a compaction that gets below it helps.
            least: (room / 4).max(quota / NEGLIGIBLE_DIVISOR - room.min(0)),
        })
    }

    fn of_disk(status: &NodeStatus) -> Option<Shortage> {
        let (disk, reserve) = (status.disk, signed(status.disk.reserve_bytes));
        let needed = if disk.enough {
            reserve
        } else {
            signed(resume_threshold(disk.reserve_bytes))
        };
        let room = signed(disk.free_bytes) - needed;
        (disk.total_bytes > 0).then_some(Shortage {
            limit: SpaceLimit::Disk,
            room,
            // Files are copied before their garbage is freed, so a large store must begin earlier.
            margin: reserve.max(signed(status.store_bytes) / 4),
            // Keyspaces share the disk, so each need only contribute. The largest histories qualify first.
            least: (room.abs() / 4).max(reserve / NEGLIGIBLE_DIVISOR),
        })
    }

    /// Returns whether the shortage is neither urgent, nor much worse than when it had `earlier_room`. A store whose
    /// live data is near a limit would otherwise be rewritten and scanned after every regular compaction.
    pub(super) fn is_stable_since(&self, earlier_room: i64) -> bool {
        self.room > self.margin / 4 && self.room > earlier_room / 4 * 3
    }

    /// Returns the earliest revision that frees enough, or else all that there is. Returns `None` if that is too little
    /// to help. The store is now compacted at `compacted`, which may be later than at the time of the scan.
    pub(super) fn choose_revision(&self, history: &HistorySizes, compacted: i64) -> Option<i64> {
        let wanted = (2 * self.margin - self.room).max(self.least);
        let (mut freed, mut chosen) = (0, None);
        for &(revision, bytes) in &history.steps {
            if revision > compacted && bytes > 0 && freed < wanted {
                freed += signed(bytes);
                chosen = Some(revision);
            }
        }
        chosen.filter(|_| freed >= self.least)
    }
}

/// Returns the pause after a scan that `took` this long. A lasting shortage gets a hundredth of the time for scans, and
/// a fifth once the room has halved or is used up.
pub(super) fn scan_pause(took: Duration, room_at_scan: i64, room: i64) -> Duration {
    let is_urgent = room <= room_at_scan.max(0) / 2;
    MIN_SCAN_PAUSE.max(took * if is_urgent { 4 } else { 100 })
}

/// Returns the members whose `NOSPACE` alarms this node disarms, because its store is below the quota again.
///
/// Stores differ in size, so each member decides on its own alarm. The leader decides for those that cannot.
pub(super) fn resolved_alarms(status: &NodeStatus, alarms: &Alarms) -> Vec<u64> {
    let quota = signed(status.quota_bytes());
    let has_room = quota > 0 && quota - signed(status.store_bytes) >= quota / NEGLIGIBLE_DIVISOR / 2;
    // A migration to another cluster raises both alarms to stop the writes.
    if !has_room || status.restoring || status.has_alarm(CORRUPT) {
        return Vec::new();
    }
    let is_active = |node| status.member(node).is_some_and(|it| it.connected) && status.abstention(node).is_none();
    // Only an administrator raises an alarm for no particular member.
    let decides =
        |node: NodeId| node == status.node || (status.role == Role::Leader && node.0 != 0 && !is_active(node));
    let resolved = |(alarm, member): &&(Alarm, u64)| *alarm == Alarm::NoSpace && decides(NodeId(*member));
    alarms.0.iter().filter(resolved).map(|(_, member)| *member).collect()
}

#[cfg(test)]
mod tests {
    use status::{DiskStatus, MemberStatus};

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the status of a node with the default reserve. All sizes are in MiB.
    fn status(store: u64, quota: u64, free: u64) -> NodeStatus {
        NodeStatus {
            node: NodeId(1),
            leader: Some(NodeId(1)),
            store_bytes: store * MIB,
            size_limit: (quota > 0).then_some(quota * MIB),
            disk: DiskStatus {
                free_bytes: free * MIB,
                total_bytes: 100_000 * MIB,
                reserve_bytes: 512 * MIB,
                enough: free >= 512,
            },
            ..NodeStatus::default()
        }
    }

    /// Decides for a history in which each of the revisions 1 to `history` frees 1 MiB.
    fn choose(status: &NodeStatus, history: i64, compacted: i64) -> Option<i64> {
        let steps = (1..=history).map(|revision| (revision, MIB));
        let steps = steps.chain([(history + 1, 0)]).collect();
        let (history, shortages) = (HistorySizes { steps }, Shortage::find_all(status));
        let revisions = shortages.iter().map(|it| it.choose_revision(&history, compacted));
        revisions.max().flatten()
    }

    #[test]
    fn near_the_quota_only_the_oldest_history_is_given_up() {
        assert_eq!(choose(&status(800, 1000, 50_000), 700, 0), None);
        assert_eq!(choose(&status(810, 1000, 50_000), 700, 0), Some(210));
        assert_eq!(choose(&status(810, 1000, 50_000), 700, 100), Some(310));
        assert_eq!(choose(&status(1010, 1000, 50_000), 700, 0), Some(410));
        assert_eq!(choose(&status(810, 1000, 50_000), 100, 0), Some(100));
    }

    #[test]
    fn history_stays_if_live_data_fills_the_quota() {
        assert_eq!(choose(&status(810, 1000, 50_000), 40, 0), None);
        assert_eq!(choose(&status(990, 1000, 50_000), 40, 0), Some(40));
        assert_eq!(choose(&status(1000, 1000, 50_000), 20, 0), None);
        assert_eq!(choose(&status(3000, 1000, 50_000), 1500, 0), None);
    }

    #[test]
    fn a_disk_is_nearly_full_earlier_for_a_large_store() {
        assert_eq!(choose(&status(2000, 0, 1024), 1900, 0), None);
        assert_eq!(choose(&status(2000, 0, 1000), 1900, 0), Some(536));
        assert_eq!(choose(&status(40_000, 0, 10_600), 30_000, 0), None);
        assert_eq!(choose(&status(40_000, 0, 10_412), 30_000, 0), Some(10_100));
        assert_eq!(choose(&status(2000, 0, 500), 1900, 0), Some(1100));
    }

    #[test]
    fn history_stays_if_something_else_fills_the_disk() {
        assert_eq!(choose(&status(200, 0, 1000), 100, 0), None);
        assert_eq!(choose(&status(200, 0, 800), 100, 0), Some(100));
        assert_eq!(choose(&status(200, 0, 513), 15, 0), None);
        assert_eq!(choose(&status(200, 0, 300), 50, 0), None);
        assert_eq!(Shortage::find_all(&status(15, 0, 513)), [], "no scan is needed");
    }

    #[test]
    fn a_replica_that_cannot_apply_a_compaction_proposes_none() {
        let changes: [fn(&mut NodeStatus); 4] = [
            |status| status.alarms.push(CORRUPT.to_owned()),
            |status| status.leader = None,
            |status| status.restoring = true,
            |status| status.sealed = true,
        ];
        for change in changes {
            let mut status = status(900, 1000, 600);
            assert_eq!(Shortage::find_all(&status).len(), 2);
            change(&mut status);
            assert_eq!(Shortage::find_all(&status), []);
        }
    }

    #[test]
    fn a_shortage_is_examined_again_when_it_grows_or_is_urgent() {
        let is_stable = |before, now| {
            let of = |store| Shortage::find_all(&status(store, 1000, 50_000))[0];
            of(now).is_stable_since(of(before).room)
        };
        assert!(is_stable(820, 810) && is_stable(820, 860) && is_stable(940, 945));
        assert!(!is_stable(820, 870) && !is_stable(960, 960) && !is_stable(1100, 1050));
    }

    #[test]
    fn scans_are_rare_unless_the_room_shrinks() {
        let pause = |seconds, before, room| scan_pause(Duration::from_secs(seconds), before, room).as_secs();
        assert_eq!([pause(60, 100, 90), pause(60, 100, 50)], [6000, 240]);
        assert_eq!([pause(60, -9, -1), pause(0, 100, 90)], [240, 10]);
    }

    #[test]
    fn a_member_disarms_its_own_alarm_and_the_leader_those_of_absent_members() {
        let raised = [0, 1, 2, 3, 4].map(|member| (Alarm::NoSpace, member));
        let alarms = Alarms(raised.into_iter().chain([(Alarm::Corrupt, 1)]).collect());
        let resolved = |store, quota, role| {
            let member = |node| MemberStatus {
                node: NodeId(node),
                connected: node != 3,
                ..MemberStatus::default()
            };
            let mut status = status(store, quota, 50_000);
            (status.role, status.members) = (role, [1, 2, 3].map(member).into());
            resolved_alarms(&status, &alarms)
        };
        assert_eq!(resolved(900, 1000, Role::Follower), [1]);
        assert_eq!(resolved(900, 1000, Role::Leader), [1, 3, 4]);
        assert!(resolved(990, 1000, Role::Leader).is_empty());
        assert!(resolved(900, 0, Role::Leader).is_empty(), "a client has raised these");

        let mut fenced = status(900, 1000, 50_000);
        fenced.alarms.push(CORRUPT.to_owned());
        assert!(resolved_alarms(&fenced, &alarms).is_empty());
    }
}
