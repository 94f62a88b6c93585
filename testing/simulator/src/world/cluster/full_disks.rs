//! M11: disks fill for good, whichever quorums need them. Their nodes use their reserves as [`FullDisks`] decides.

use control::full_disks::FullDisks;
use quorum::NodeSet;

use super::Cluster;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::verification::coverage::CoveragePoint;

/// For this many election timeouts in a row, no put may be admitted while a reserve is in use.
const STABLE_TIMEOUTS: u32 = 8;

impl Cluster {
    /// Fills the leader's disk and some others. The log must still commit, and puts must stop using reserves.
    pub(super) fn check_full_disks(&mut self, leader: NodeIndex) -> CheckResult {
        let random = &mut self.random.driver.fork();
        let members: NodeSet = self.live_members().map(|host| host.0).collect();
        let full = (members & NodeSet::from_bits(random.next_u64())) | leader.set();
        self.live_set = if full == members { full } else { members.minus(full) };
        let (limit, mut stable_since) = (self.now + self.recovery_timeout(), self.now);
        while self.now.since(stable_since) < self.plan.tuning.election_timeout * STABLE_TIMEOUTS {
            let uses_reserve = self.run_with_full_disks(members, full)?;
            let mut views = members
                .minus(full)
                .iter()
                .filter_map(|host| self.observe_disks(NodeIndex(host), members, full));
            if uses_reserve && views.any(|view| view.leader.is_some() && !view.commits_on_reserve()) {
                stable_since = self.now;
            }
            ensure!(
                self.now < limit,
                ReserveKept,
                "puts keep using the disk reserves of {full:?}"
            );
        }
        self.probe();
        let limit = self.now + self.recovery_timeout();
        while !self.is_settled() {
            if self.now > limit {
                return self.liveness_failure(&format!("the log commits although the disks of {full:?} are full"));
            }
            self.run_with_full_disks(members, full)?;
        }
        Ok(())
    }

    /// Lets each full node decide whether it votes, and runs for one heartbeat interval. Returns whether any votes.
    fn run_with_full_disks(&mut self, members: NodeSet, full: NodeSet) -> Result<bool, Violation> {
        let mut uses_reserve = false;
        for host in full.iter().map(NodeIndex) {
            let votes = self
                .observe_disks(host, members, full)
                .is_some_and(|view| view.needs_reserve());
            if let Some(condition) = self.condition(host) {
                condition.is_disk_full = true;
            }
            self.set_disk_space(host, votes)?;
            uses_reserve |= votes;
        }
        if uses_reserve {
            self.tally.coverage.hit(CoveragePoint::ReserveUsed);
        }
        let end = self.now + self.plan.tuning.heartbeat_interval;
        while self.now < end {
            self.next()?;
        }
        Ok(uses_reserve)
    }

    fn observe_disks(&self, host: NodeIndex, members: NodeSet, full: NodeSet) -> Option<FullDisks> {
        let status = self.view(host)?.status;
        let nodes = |hosts: NodeSet| hosts.iter().map(|host| NodeIndex(host).node()).collect();
        let known = status.configurations.entries().iter();
        Some(FullDisks {
            configurations: known.map(|(_, configuration)| configuration.clone()).collect(),
            leader: status.leader.map(|ballot| ballot.leader),
            voting: nodes(members.minus(full)),
            full: nodes(full),
        })
    }
}
