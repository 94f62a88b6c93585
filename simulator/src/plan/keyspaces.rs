//! The part of a plan that concerns keyspaces and their placement.

use std::collections::BTreeSet;

use quorum::{Configuration, SystemSpec};

use crate::mutant::Mutant;
use crate::plan::membership::members;
use crate::plan::swarm::Plan;
use crate::random::{Random, RandomStream};

/// Lower seeds have placements only on request, because tests rely on them as a fixed sample that reaches rare events.
const FIRST_SEED_WITH_PLACEMENTS: u64 = 2_000;
/// In a run with keyspaces, a seed has placements if `seed % 4` is one of these values. No seed of a regression test
/// with keyspaces has such a remainder.
const RESIDUES_WITH_KEYSPACES: [u64; 2] = [2, 3];
/// In a run without options, a seed has keyspaces with placements if `seed % 16` is this value. No seed of a regression
/// test has this remainder.
const RESIDUE_WITHOUT_OPTIONS: u64 = 7;
/// In a run with keyspaces, nodes are often removed while they are down if `seed % 5` is this value.
const RESIDUE_WITH_OFFLINE_REMOVALS: u64 = 4;
/// Such a run has at least this many events, so that the removal completes during the faults.
const OFFLINE_REMOVAL_EVENTS: u64 = 30_000;
/// For the same reason, faults of one kind are on average at least this many election timeouts apart.
const OFFLINE_REMOVAL_FAULT_TIMEOUTS: u32 = 128;

/// How the administrator and the leaders of a run use placements (S5 to S8). Times are in rounds of the supervisors.
#[derive(Copy, Clone, Debug)]
pub(crate) struct PlacementPlan {
    /// The mean time between two placements of a keyspace.
    pub(crate) placement_interval: u64,
    /// The mean time that a leader waits before its next step of a move.
    pub(crate) step_interval: u64,
}

impl PlacementPlan {
    /// Generates the settings of a run with keyspaces, if its seed has placements.
    fn for_plan(plan: &Plan) -> Option<PlacementPlan> {
        let is_drawn = plan.seed >= FIRST_SEED_WITH_PLACEMENTS && RESIDUES_WITH_KEYSPACES.contains(&(plan.seed % 4));
        (is_drawn && plan.mutant.is_none()).then(|| PlacementPlan::draw(plan))
    }

    fn draw(plan: &Plan) -> PlacementPlan {
        let random = &mut Random::new(plan.seed, RandomStream::Placements);
        PlacementPlan {
            placement_interval: random.magnitude(8, 64),
            step_interval: random.between(1, 4),
        }
    }
}

impl Plan {
    /// Adds keyspaces to the plan, each with its own log. For some seeds, their placements change.
    #[must_use]
    pub fn with_keyspaces(mut self) -> Plan {
        self.keyspaces = 1 + self.seed as usize % 2;
        self.placements = self.placements.or_else(|| PlacementPlan::for_plan(&self));
        let mut proposal = self.configuration.proposal().clone();
        proposal.system = SystemSpec::Majority;
        if self.placements.is_some() && self.regions().len() == 1 {
            // A placement needs regions to choose from.
            proposal.members = members(self.nodes(), 2);
        }
        self.configuration = Configuration::new(proposal).expect("a majority is valid for any members");
        if self.has_offline_removals() {
            self.events = self.events.max(OFFLINE_REMOVAL_EVENTS);
            for mean in self.faults.every.values_mut() {
                *mean = (*mean).max(self.tuning.election_timeout * OFFLINE_REMOVAL_FAULT_TIMEOUTS);
            }
        }
        // Disk faults and membership changes affect all logs together, so they are injected for the whole machine.
        self.without_disk_loss()
    }

    /// Adds keyspaces whose placements change, whatever the seed.
    #[must_use]
    pub fn with_placements(mut self) -> Plan {
        self.placements = Some(PlacementPlan::draw(&self));
        self.with_keyspaces()
    }

    /// Adds keyspaces whose placements change, for one seed in sixteen.
    #[must_use]
    pub fn with_occasional_placements(self) -> Plan {
        if self.seed >= FIRST_SEED_WITH_PLACEMENTS && self.seed % 16 == RESIDUE_WITHOUT_OPTIONS {
            self.with_placements()
        } else {
            self
        }
    }

    /// Returns whether nodes are often removed while they are down, and then start from an old disk (S3).
    pub(crate) fn has_offline_removals(&self) -> bool {
        let is_needed = self.mutant == Some(Mutant::Core(paxos::mutant::Mutant::RemovedForgotten));
        self.nodes() > 3 && (self.seed % 5 == RESIDUE_WITH_OFFLINE_REMOVALS || is_needed)
    }

    /// Returns the plan of one keyspace's log: the same nodes, with independent clients and faults. Log 0 is `default`.
    pub(crate) fn for_log(&self, log: usize) -> Plan {
        let mut plan = self.clone();
        plan.seed = self.seed.wrapping_add((log as u64) << 40);
        if log > 0 && self.placements.is_some() {
            plan.placed_genesis = plan.draw_placed_genesis();
        }
        plan
    }

    /// Returns the first configuration of this plan's log.
    pub(crate) fn genesis(&self) -> &Configuration {
        self.placed_genesis.as_ref().unwrap_or(&self.configuration)
    }

    /// Draws the regions of a placement. The set is empty for all nodes.
    pub(crate) fn draw_regions(&self, random: &mut Random) -> BTreeSet<String> {
        let all = self.regions();
        let chosen: BTreeSet<String> = all.iter().filter(|_| random.chance(500)).cloned().collect();
        if chosen == all { BTreeSet::new() } else { chosen }
    }

    /// Draws the first configuration of a keyspace that is created with a placement, or `None` if it starts on all
    /// nodes.
    fn draw_placed_genesis(&self) -> Option<Configuration> {
        let regions = self.draw_regions(&mut Random::new(!self.seed, RandomStream::Placements));
        let mut proposal = self.configuration.proposal().clone();
        proposal.members.retain(|member| regions.contains(&member.region));
        (!regions.is_empty()).then(|| Configuration::new(proposal).expect("a majority is valid for any members"))
    }

    fn regions(&self) -> BTreeSet<String> {
        let members = self.configuration.members().iter();
        members.map(|member| member.region.clone()).collect()
    }
}
