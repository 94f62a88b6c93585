//! Faults that are never healed, and that a log must survive although the recovery phase would not require it.

use quorum::NodeSet;

use super::Cluster;
use crate::node_index::NodeIndex;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::CoveragePoint;

/// How many transfers an administrator requests, and the election timeouts that pass after each.
const TRANSFER_REQUESTS: u32 = 4;
const TIMEOUTS_PER_REQUEST: u32 = 3;

impl Cluster {
    /// M10: leaves the leader a minimal phase-2 quorum. It is drained and asked to transfer, and the log must commit.
    pub(super) fn check_commit_quorum_suffices(&mut self, leader: NodeIndex) -> CheckResult {
        let random = &mut self.random.driver.fork();
        let mut members = Vec::from_iter(self.live_members());
        random.shuffle(&mut members);
        self.live_set = members.iter().map(|host| host.0).collect();
        for host in members.into_iter().filter(|host| *host != leader) {
            if self.commits_with(self.live_set.minus(host.set())) {
                self.live_set = self.live_set.minus(host.set());
                if random.chance(500) {
                    self.crash(host)?;
                } else {
                    self.set_disk_space(host, false)?;
                }
            }
        }
        if !self.can_make_progress(self.live_set) {
            self.tally.coverage.hit(CoveragePoint::CommitQuorumOnly);
        }
        if let Some(condition) = self.condition(leader) {
            condition.is_draining = true;
        }
        for _ in 0..TRANSFER_REQUESTS {
            self.request_transfer(leader, random)?;
            let end = self.now + self.plan.tuning.election_timeout * TIMEOUTS_PER_REQUEST;
            while self.now < end {
                self.next()?;
            }
        }
        self.run_probes("a phase-2 quorum has served a write and a read")
    }

    /// E15: the leader's storage takes no more values. If the other members can do without it, they must commit.
    pub(super) fn check_stalled_leader_replaced(&mut self, leader: NodeIndex) -> CheckResult {
        let others = self.live_members().filter(|host| *host != leader);
        self.live_set = others.map(|host| host.0).collect();
        if !self.can_make_progress(self.live_set) {
            return Ok(());
        }
        self.pause_values(leader, true);
        self.drain(leader)?;
        self.run_probes("another node has replaced the leader that cannot propose")
    }

    /// Returns whether these nodes are a phase-2 quorum for the next slot.
    pub(crate) fn commits_with(&self, hosts: NodeSet) -> bool {
        let ledger = self.oracle.ledger();
        ledger.quorums(ledger.chosen_prefix().next()).is_phase2(hosts)
    }
}
