//! The simulated administrator of placements, who moves keyspaces between regions and tries to add members by hand.

use std::collections::BTreeSet;

use control::assessment::find_outsider;
use paxos::RiskWaivers;
use quorum::{Configuration, Member, Role};
use storage::machine::{Keyspace, PlacementRule};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, placement};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::LogRequest;

use super::commands::{AdminCommand, CommandKind};
use super::{DEFAULT_LOG, MultiLogCluster};

/// The share of placements that the administrator takes back, per mille.
const UNDO_PER_MILLE: u32 = 400;
/// The mean number of rounds between two manual changes of a keyspace.
const MANUAL_CHANGE_INTERVAL_ROUNDS: u64 = 2;
/// The mean number of rounds between a node's check of a manual change and its proposal.
const MANUAL_CHANGE_DELAY_ROUNDS: u64 = 16;

/// A manual change that a process has checked, but not proposed yet.
pub(super) struct DelayedChange {
    host: NodeIndex,
    boot: u64,
    next: Configuration,
}

impl MultiLogCluster {
    /// Sometimes checks a manual change of a keyspace, and sometimes proposes the one that was checked last.
    pub(super) fn add_members_manually(&mut self, log: usize) -> CheckResult {
        let host = NodeIndex(self.random.index(self.plan.nodes()) as u8);
        if self.random.below(MANUAL_CHANGE_INTERVAL_ROUNDS) == 0
            && let Some(default) = self.logs[DEFAULT_LOG].view(host)
        {
            self.prepare_manual_change(log, host, default.newest());
        }
        if self.random.below(MANUAL_CHANGE_DELAY_ROUNDS) == 0 {
            self.propose_manual_change(log)?;
        }
        Ok(())
    }

    /// Returns a command that places a keyspace in random regions. Sometimes the next command takes it back, when the
    /// move has hardly begun.
    pub(super) fn draw_placement(&mut self, row: &Keyspace) -> AdminCommand {
        let (log, regions) = (row.number as usize, self.plan.draw_regions(&mut self.random));
        let present = row.placement.as_ref();
        let present = present.map(|placed| placed.rule.regions.clone()).unwrap_or_default();
        if !present.is_empty() && regions.is_empty() {
            self.tally.coverage.hit(CoveragePoint::PlacedOnAllNodes);
        } else if !present.is_empty() && present.is_disjoint(&regions) {
            self.tally.coverage.hit(CoveragePoint::PlacedInOtherRegions);
        }
        self.queued_command = (self.random.chance(UNDO_PER_MILLE)).then(|| CommandKind::Place(present).of(log));
        CommandKind::Place(regions).of(log)
    }

    /// Asks a node to add any other member of the cluster to a keyspace, whether the placement allows that or not.
    fn prepare_manual_change(&mut self, log: usize, host: NodeIndex, cluster: &Configuration) {
        let Some(own) = self.logs[log].view(host) else { return };
        let members = cluster.members().iter();
        let absent: Vec<&Member> = members
            .filter(|member| own.newest().member(member.node).is_none())
            .collect();
        if absent.is_empty() {
            return;
        }
        let added = *self.random.pick(&absent);
        let mut proposal = own.newest().proposal().clone();
        proposal.members.push(Member {
            role: Role::Learner,
            incarnation: own.newest().next_incarnation(added.node),
            ..added.clone()
        });
        if let Ok(next) = own.newest().followed_by(proposal)
            && self.passes_placement_check(log, host, &next)
        {
            let boot = own.boot;
            self.delayed_changes.insert(log, DelayedChange { host, boot, next });
        }
    }

    /// S6: returns whether a process may propose a manual change from its newest configuration to `next`.
    pub(super) fn passes_placement_check(&mut self, log: usize, host: NodeIndex, next: &Configuration) -> bool {
        if log == DEFAULT_LOG {
            return true;
        }
        // The state must have every placement that was adopted before the newest configuration was chosen.
        let Some(own) = self.logs[log].view(host).filter(|own| own.has_applied_all) else {
            return false;
        };
        if own.newest().epoch().0 + 1 != next.epoch().0 {
            return false;
        }
        let outsider = find_outsider(None, own.placement.as_deref(), own.newest(), next);
        if outsider.is_some() {
            self.tally.coverage.hit(CoveragePoint::OutsiderRefused);
        }
        outsider.is_none()
    }

    fn propose_manual_change(&mut self, log: usize) -> CheckResult {
        let Some(DelayedChange { host, boot, next }) = self.delayed_changes.remove(&log) else {
            return Ok(());
        };
        if self.logs[log].view(host).is_some_and(|own| own.boot == boot) {
            self.tally.coverage.hit(CoveragePoint::ManualChangeProposed);
            let waivers = RiskWaivers::required_by(&next);
            self.submit(log, host, LogRequest::Reconfigure(next, waivers))?;
        }
        Ok(())
    }

    /// Checks S5 and S6 in one keyspace.
    pub(super) fn check_placement(&mut self, log: usize) -> CheckResult {
        let cluster = &self.logs[log];
        let changes = self.records[log]
            .placement
            .check_changes(cluster.ledger(), cluster.adoptions());
        cluster.filter(changes)?;
        let Some(placed) = self.chosen_row(log).and_then(|row| row.placement) else {
            return Ok(());
        };
        if placed.met && !self.is_recovering {
            self.tally.coverage.hit(CoveragePoint::PlacementMet);
        }
        cluster.filter(placement::check_met(cluster.ledger(), &placed))
    }
}

/// Returns the rule for these regions. A simulated region may have only one node, so the rule accepts every risk.
pub(super) fn placement_rule(regions: BTreeSet<String>) -> PlacementRule {
    PlacementRule {
        accepts_one_disk: true,
        accepts_one_zone: true,
        regions,
        ..PlacementRule::default()
    }
}
