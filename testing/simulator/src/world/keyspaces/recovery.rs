//! The phases after the faults. The controllers keep running, and the administrator only repairs what the cluster
//! reports. So a log that is stuck without publishing its blocker never reaches its target (M5).

use std::time::Duration;

use paxos::Ballot;
use quorum::{Epoch, Member};

use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure, goals};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::Cluster;

/// The maximum number of events for each stage of the recovery phase.
const MAX_RECOVERY_EVENTS: u64 = 600_000;
/// M4: for this many election timeouts, no ballot and no epoch may change.
const STABLE_ELECTION_TIMEOUTS: u32 = 24;

impl MultiLogCluster {
    /// In some runs, keeps one log without a phase-2 quorum for a while.
    pub(super) fn run_no_quorum_phase(&mut self) -> CheckResult {
        let log = self.random.index(self.logs.len());
        let Some(mut phase) = self.in_log(log, Cluster::begin_no_quorum_phase)? else {
            return Ok(());
        };
        while self.in_log(log, |cluster| cluster.continues(&mut phase)) {
            self.next()?;
        }
        Ok(())
    }

    pub(super) fn run_recovery_phase(&mut self) -> CheckResult {
        (self.is_recovering, self.offline_removal) = (true, None);
        let mut timeout = Duration::ZERO;
        for log in 0..self.logs.len() {
            timeout += self.in_log(log, Cluster::heal)?;
        }
        self.run_until_settled(timeout, self.plan.tuning.election_timeout * STABLE_ELECTION_TIMEOUTS)?;
        if !self.has_intact_quorums(DEFAULT_LOG) {
            self.tally.coverage.hit(CoveragePoint::ClusterLost);
            return Ok(());
        }
        let served = Vec::from_iter((0..self.logs.len()).filter(|log| !self.is_purged(*log)));
        for log in &served {
            self.in_log(*log, Cluster::probe);
        }
        self.run_until_settled(timeout, Duration::ZERO)?;
        (served.iter()).try_for_each(|log| self.in_log(*log, Cluster::run_final_checks))?;
        if self.plan.driver.has_lasting_faults {
            self.run_lasting_faults(&served)?;
        }
        Ok(())
    }

    /// Runs until every log is idle at its target, and no ballot or epoch has changed for `stable_for`.
    fn run_until_settled(&mut self, timeout: Duration, stable_for: Duration) -> CheckResult {
        let limit = (self.now + timeout, self.trace.events() + MAX_RECOVERY_EVENTS);
        let (mut versions, mut changed_at) = (self.versions(), self.now);
        while self.has_intact_quorums(DEFAULT_LOG) {
            if versions != self.versions() {
                (versions, changed_at) = (self.versions(), self.now);
            }
            let is_stable = self.now.since(changed_at) >= stable_for;
            if is_stable && (0..self.logs.len()).all(|log| self.is_at_target(log) && self.is_idle(log)) {
                break;
            }
            if self.now > limit.0 || self.trace.events() > limit.1 {
                return self.logs[DEFAULT_LOG].filter(self.explain_timeout(is_stable));
            }
            for _ in 0..16 {
                self.next()?;
            }
        }
        Ok(())
    }

    fn explain_timeout(&self, is_stable: bool) -> CheckResult {
        ensure!(
            is_stable,
            Stable,
            "ballots or epochs still change: {:?}",
            self.versions()
        );
        for log in 0..self.logs.len() {
            ensure!(
                self.is_at_target(log),
                TargetReached,
                "{} has not reached its target; its leader is {:?}, its blocker {:?}, and its configuration {:?}",
                keyspace_name(log),
                self.leader(log).map(|(host, _)| host),
                self.blocker(log),
                self.logs[log].ledger().newest().proposal()
            );
        }
        let mut busy = (0..self.logs.len()).filter(|log| !self.is_idle(*log));
        busy.try_for_each(|log| self.logs[log].liveness_failure(&format!("{} is idle", keyspace_name(log))))
    }

    fn versions(&self) -> Vec<(Ballot, Epoch)> {
        let ledgers = self.logs.iter().map(Cluster::ledger);
        ledgers
            .map(|ledger| (ledger.highest_ballot(), ledger.newest().epoch()))
            .collect()
    }

    fn is_idle(&self, log: usize) -> bool {
        self.is_purged(log) || self.logs[log].is_settled()
    }

    /// Returns whether a log has the cluster's members inside its placement, each with its data and its current labels,
    /// and meets its goal. A purged keyspace must be erased.
    pub(super) fn is_at_target(&self, log: usize) -> bool {
        let (cluster, row) = (&self.logs[log], self.chosen_row(log));
        let all = self.logs[DEFAULT_LOG].ledger().newest().members();
        let is_erased = |member: &Member| cluster.is_lost(NodeIndex::of(member.node));
        if self.is_purged(log) {
            return all.iter().all(is_erased);
        }
        let (newest, Some((_, leader))) = (cluster.ledger().newest(), self.leader(log)) else {
            return false;
        };
        let is_allowed = |member: &&Member| row.as_ref().is_none_or(|row| row.allows(&member.region));
        let (inside, outside): (Vec<&Member>, Vec<&Member>) = all.iter().partition(is_allowed);
        let has_replica = |member: &&Member| {
            let current = cluster.id(NodeIndex::of(member.node)).incarnation;
            let is_current =
                |own: &Member| (own.incarnation, &own.region, &own.zone) == (current, &member.region, &member.zone);
            newest.member(member.node).is_some_and(is_current) && !is_erased(member)
        };
        let is_recorded = row.as_ref().is_none_or(|row| {
            row.deleted.is_none()
                && !leader.keyspaces.sealed
                && row.placement.as_ref().is_none_or(|placement| placement.met)
                && outside.iter().all(|member| !row.unerased().contains(&member.node))
        });
        let meets_goal = (leader.goal.as_ref())
            .is_none_or(|goal| goal.report.lost.is_empty() && goals::check_met(newest, goal.survive).is_ok());
        inside.len() == newest.members().len()
            && inside.iter().all(has_replica)
            && outside.into_iter().all(is_erased)
            && is_recorded
            && meets_goal
            && leader.permits.nodes.is_empty()
            && self.blocker(log).is_none()
    }
}
