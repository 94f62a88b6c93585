//! The simulated administrator of placements, who moves keyspaces between regions and tries to add members by hand.

use std::collections::BTreeSet;

use paxos::RiskWaivers;
use quorum::{Configuration, Member, NodeSet, Role};
use storage::machine::{Keyspace, PlacementCommand, PlacementRule};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, placement};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::logs::ProcessView;

use super::{DEFAULT_LOG, MultiLogCluster};

/// The share of placements that the administrator takes back, per mille.
const UNDO_PER_MILLE: u32 = 400;
/// The mean number of rounds after which a placement is taken back. The move has then hardly begun.
const UNDO_DELAY_ROUNDS: u64 = 4;
/// The mean number of rounds between two manual changes of a keyspace.
const MANUAL_CHANGE_INTERVAL_ROUNDS: u64 = 2;
/// The mean number of rounds between a node's check of a manual change and its proposal.
const MANUAL_CHANGE_DELAY_ROUNDS: u64 = 16;

/// The state of one keyspace's administrator.
#[derive(Default)]
pub(super) struct PlacementAdmin {
    /// The regions to which the administrator is about to return.
    undo: Option<BTreeSet<String>>,
    delayed: Option<DelayedChange>,
}

/// A manual change that a process has checked, but not proposed yet.
struct DelayedChange {
    host: NodeIndex,
    boot: u64,
    next: Configuration,
}

impl MultiLogCluster {
    /// Takes the administrator's actions of one round.
    pub(super) fn manage_placement(&mut self, log: usize, placement_interval: u64) -> CheckResult {
        let host = NodeIndex(self.random.index(self.plan.nodes()) as u8);
        if let Some(default) = self.logs[DEFAULT_LOG].view(host)
            && let Some(catalogue_row) = self.catalogue_row(log, &default)
        {
            self.maybe_place(log, host, &catalogue_row, placement_interval)?;
            if self.random.below(MANUAL_CHANGE_INTERVAL_ROUNDS) == 0 {
                self.prepare_manual_change(log, host, &default.newest);
            }
        }
        if self.random.below(MANUAL_CHANGE_DELAY_ROUNDS) == 0 {
            self.propose_manual_change(log)?;
        }
        Ok(())
    }

    /// Sometimes asks a node to place a keyspace in random regions, or in its previous ones.
    fn maybe_place(&mut self, log: usize, host: NodeIndex, catalogue_row: &Keyspace, interval: u64) -> CheckResult {
        let admin = &mut self.placement_admins[log];
        let interval = if admin.undo.is_some() {
            UNDO_DELAY_ROUNDS
        } else {
            interval
        };
        if self.random.below(interval) > 0 {
            return Ok(());
        }
        let present = catalogue_row.placement.as_ref();
        let present = present.map(|placed| placed.rule.regions.clone()).unwrap_or_default();
        let regions = admin.undo.take().unwrap_or_else(|| {
            admin.undo = self.random.chance(UNDO_PER_MILLE).then(|| present.clone());
            self.plan.draw_regions(&mut self.random)
        });
        if !present.is_empty() && regions.is_empty() {
            self.tally.coverage.hit(CoveragePoint::PlacedOnAllNodes);
        } else if !present.is_empty() && present.is_disjoint(&regions) {
            self.tally.coverage.hit(CoveragePoint::PlacedInOtherRegions);
        }
        let (number, rule) = (catalogue_row.number, placement_rule(regions));
        self.propose(DEFAULT_LOG, host, PlacementCommand::Place { number, rule }.encode())?;
        Ok(())
    }

    /// Asks a node to add any other member of the cluster to a keyspace, whether the placement allows that or not.
    fn prepare_manual_change(&mut self, log: usize, host: NodeIndex, cluster: &Configuration) {
        let Some(own) = self.logs[log].view(host) else { return };
        let members = cluster.members().iter();
        let absent: Vec<&Member> = members
            .filter(|member| own.newest.member(member.node).is_none())
            .collect();
        if absent.is_empty() {
            return;
        }
        let added = *self.random.pick(&absent);
        let mut proposal = own.newest.proposal().clone();
        proposal.members.push(Member {
            role: Role::Learner,
            incarnation: own.newest.next_incarnation(added.node),
            ..added.clone()
        });
        if let Ok(next) = own.newest.followed_by(proposal)
            && self.admits_manual_change(&own, &next)
        {
            let boot = own.boot;
            self.placement_admins[log].delayed = Some(DelayedChange { host, boot, next });
        }
    }

    /// S6: returns whether a process may propose a manual change from its newest configuration to `next`.
    pub(super) fn admits_manual_change(&mut self, own: &ProcessView, next: &Configuration) -> bool {
        // The state must have every placement that was adopted before the newest configuration was chosen.
        if !own.has_applied_all {
            return false;
        }
        let adopted = own.placement.as_ref();
        let outsider = adopted.and_then(|adopted| adopted.rule.outsider(&own.newest, next));
        if outsider.is_some() {
            self.tally.coverage.hit(CoveragePoint::OutsiderRefused);
        }
        outsider.is_none()
    }

    fn propose_manual_change(&mut self, log: usize) -> CheckResult {
        let Some(DelayedChange { host, boot, next }) = self.placement_admins[log].delayed.take() else {
            return Ok(());
        };
        if self.logs[log].view(host).is_some_and(|own| own.boot == boot) {
            self.tally.coverage.hit(CoveragePoint::ManualChangeProposed);
            let waivers = RiskWaivers::required_by(&next);
            self.in_log(log, |cluster| cluster.reconfigure(host, next, waivers))?;
        }
        Ok(())
    }

    /// Checks S5 and S6 in one keyspace.
    pub(super) fn check_placement(&mut self, log: usize) -> CheckResult {
        let cluster = &self.logs[log];
        let changes = self.placement_checkers[log].check_changes(cluster.ledger(), cluster.adoptions());
        cluster.filter(changes)?;
        let Some(placed) = self.chosen_row(log).and_then(|row| row.placement) else {
            return Ok(());
        };
        if placed.met && !self.is_recovering {
            self.tally.coverage.hit(CoveragePoint::PlacementMet);
        }
        cluster.filter(placement::check_met(cluster.ledger(), &placed))
    }

    /// Returns the nodes that the newest chosen placement of a log allows.
    pub(super) fn allowed_nodes(&self, log: usize) -> NodeSet {
        let row = self.chosen_row(log);
        let members = self.plan.configuration.members().iter();
        let allowed = members.filter(|member| row.as_ref().is_none_or(|row| row.allows(&member.region)));
        allowed.map(|member| NodeIndex::of(member.node).0).collect()
    }

    /// Returns whether a log's placement is met, and every node outside it has erased its replica and reported that.
    pub(super) fn is_move_complete(&self, log: usize) -> bool {
        let Some(row) = self.chosen_row(log) else { return true };
        let allowed = self.allowed_nodes(log);
        let mut outside = self.hosts().filter(|host| !allowed.contains(host.0));
        row.placement.as_ref().is_none_or(|placed| placed.met)
            && row.unerased().is_empty()
            && outside.all(|host| self.logs[log].is_lost(host))
    }

    /// Returns a keyspace's row in the catalogue after all chosen slots of `default`.
    fn chosen_row(&self, log: usize) -> Option<Keyspace> {
        let keyspaces = self.logs[DEFAULT_LOG].chosen_keyspaces();
        keyspaces.catalogue.get(&self.name(log)).cloned()
    }
}

/// Returns the rule for these regions. A simulated region may have only one node, so the rule accepts every risk.
pub(super) fn placement_rule(regions: BTreeSet<String>) -> PlacementRule {
    PlacementRule {
        accepts_one_disk: !regions.is_empty(),
        accepts_one_zone: !regions.is_empty(),
        regions,
        ..PlacementRule::default()
    }
}
