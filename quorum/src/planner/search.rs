//! Compares all candidate systems and leaders, and keeps the best for each entry of a plan.

use super::shapes::SurvivingCells;
use super::topology::{LeaderCandidate, QuorumCheck, RegionShape, Topology};
use super::{ChoiceReason, FailureCounts, PlanRequest, choice, families, shapes};
use crate::resilience::FailureDomain;
use crate::{Configuration, NodeSet, Phase, Proposal, QuorumSystem, SystemSpec};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

/// The constraints for one entry of a plan. The search finds the best system and leader that satisfy them.
pub(super) struct SearchGoal {
    pub(super) reason: ChoiceReason,
    electing: FailureCounts,
    committing: FailureCounts,
    /// The leader's required region, by its index in the request.
    region: Option<usize>,
}

/// The sort key of a quorum system, compared lexicographically. Lower is better.
type SortKey = [u64; 19];

struct TiedBestSystems {
    rank: SortKey,
    seat: usize,
    systems: Vec<CandidateSystem>,
}

#[derive(Clone)]
enum CandidateSystem {
    Named(Configuration),
    Shaped(u64),
}

pub(super) struct BestChoice<'a> {
    pub(super) configuration: Configuration,
    pub(super) seat: &'a LeaderCandidate,
}

/// The maximum number of systems that are kept when they tie on every criterion.
const MAX_TIES: usize = 64;

pub(super) struct PlanSearch<'a> {
    request: &'a PlanRequest,
    members: &'a Configuration,
    topology: &'a Topology,
    pub(super) demand: Vec<(usize, u64)>,
    /// The phase 2 cells (see `RegionShape`) of each system from a named family, so that the exhaustive search skips
    /// these systems.
    named: BTreeSet<u64>,
    pub(super) goals: Vec<SearchGoal>,
    found: Vec<Option<TiedBestSystems>>,
    pub(super) examined: u64,
}

impl<'a> PlanSearch<'a> {
    pub(super) fn new(request: &'a PlanRequest, members: &'a Configuration, topology: &'a Topology) -> PlanSearch<'a> {
        let mut goals = vec![SearchGoal {
            reason: ChoiceReason::Recommended,
            electing: request.electing,
            committing: request.committing,
            region: None,
        }];
        let firsts = topology.candidates().iter().filter(|seat| seat.is_representative);
        goals.extend(firsts.map(|seat| SearchGoal {
            reason: ChoiceReason::Led {
                region: request.regions[seat.region].clone(),
            },
            electing: request.electing,
            committing: request.committing,
            region: Some(seat.region),
        }));
        let (node, region) = (
            FailureCounts {
                nodes: 1,
                ..FailureCounts::default()
            },
            FailureCounts {
                nodes: 1,
                zones: 0,
                regions: 1,
            },
        );
        for (electing, committing) in [(node, node), (region, node), (region, region)] {
            goals.push(SearchGoal {
                reason: ChoiceReason::Survives { electing, committing },
                electing,
                committing,
                region: None,
            });
        }
        PlanSearch {
            request,
            members,
            topology,
            demand: request.demand(members),
            named: BTreeSet::new(),
            found: goals.iter().map(|_| None).collect(),
            goals,
            examined: 0,
        }
    }

    pub(super) fn run(&mut self) {
        let (topology, members) = (self.topology, self.members);
        let remains = topology
            .shape
            .as_ref()
            .and_then(|shape| Some((shape, SurvivingCells::new(shape, members)?)));
        for configuration in families::all(members) {
            if let Some((shape, _)) = &remains
                && let Some(cells) = cells(shape, &configuration)
                && !self.named.insert(cells)
            {
                continue;
            }
            let survived = Phase::BOTH.map(|phase| choice::tolerated_failures(&configuration, phase));
            let candidate = CandidateSystem::Named(configuration.clone());
            self.consider(&candidate, &QuorumCheck::Rules(&configuration), survived);
        }
        let Some((shape, remains)) = remains else { return };
        shapes::for_each_system(shape, &mut |phase2| {
            if !self.named.contains(&phase2) {
                let both = shapes::with_dual(shape, phase2);
                let survived = both.map(|cells| remains.tolerated_failures(cells));
                self.consider(&CandidateSystem::Shaped(phase2), &QuorumCheck::Cells(both), survived);
            }
        });
    }

    fn consider(&mut self, candidate: &CandidateSystem, judge: &QuorumCheck<'_>, survived: [FailureCounts; 2]) {
        self.examined += 1;
        let suits = |goal: &SearchGoal| survived[0].covers(goal.electing) && survived[1].covers(goal.committing);
        if !self.goals.iter().any(suits) {
            return;
        }
        let class = match candidate {
            CandidateSystem::Named(configuration) if configuration.spec().is_simple() => 0,
            CandidateSystem::Named(_) => 1,
            CandidateSystem::Shaped(_) => 2,
        };
        let fatal = self.topology.count_fatal_losses(judge);
        for (number, seat) in self.topology.candidates().iter().enumerate() {
            if !seat.is_representative && matches!(judge, QuorumCheck::Cells(_)) {
                continue;
            }
            let rank = self.rank(judge, seat, survived, fatal, class);
            for (goal, found) in self.goals.iter().zip(&mut self.found) {
                if !suits(goal) || goal.region.is_some_and(|region| region != seat.region) {
                    continue;
                }
                match found {
                    Some(known) if known.rank < rank => {}
                    Some(known) if known.rank == rank && known.seat == number => {
                        if known.systems.len() < MAX_TIES {
                            known.systems.push(candidate.clone());
                        }
                    }
                    Some(known) if known.rank == rank => {}
                    _ => {
                        *found = Some(TiedBestSystems {
                            rank,
                            seat: number,
                            systems: vec![candidate.clone()],
                        });
                    }
                }
            }
        }
    }

    fn rank(
        &self,
        judge: &QuorumCheck<'_>,
        seat: &LeaderCandidate,
        [electing, committing]: [FailureCounts; 2],
        fatal: u64,
        class: u64,
    ) -> SortKey {
        let costs = self.topology.costs(judge, seat);
        let requests: u64 = self.demand.iter().map(|(_, share)| share).sum();
        let waits = self.demand.iter().map(|(region, share)| {
            // Rank by the wait for the leader's reply. A far node's direct votes are faster, but not under a high load.
            let (write, read) = choice::client_latency(self.request, *region, seat.region, costs.commit, None);
            let reads = u64::from(self.request.reads);
            share * (write * (100 - reads) + read * reads)
        });
        let mean = waits.sum::<u64>() / requests.max(1);
        let less = |count: u32| 64 - u64::from(count);
        [
            // This is 0 for every system within the latency limit. If none is, the fastest one ranks first.
            costs
                .commit
                .saturating_sub(self.request.commit_within.unwrap_or(u64::MAX)),
            rounded(mean),
            rounded(costs.region_down),
            less(electing.regions),
            rounded(costs.node_down),
            // Worst cases hide that one system may survive nearly all pairs of nodes, and another none. This comes before
            // the tolerance of commits alone, which lasts only as long as the leader does.
            fatal,
            rounded(costs.election),
            less(committing.regions),
            less(electing.nodes),
            less(committing.nodes),
            less(electing.zones),
            less(committing.zones),
            class,
            mean,
            costs.commit,
            costs.region_down,
            costs.node_down,
            costs.election,
            seat.leader.into(),
        ]
    }

    /// Returns the best choice for a goal. Ties go to the system with the lowest load, then to the simplest.
    pub(super) fn best(&self, goal: &SearchGoal) -> Option<BestChoice<'a>> {
        let position = self.goals.iter().position(|known| core::ptr::eq(known, goal))?;
        let found = self.found[position].as_ref()?;
        let mut best: Option<(f64, Configuration)> = None;
        for candidate in &found.systems {
            let configuration = match candidate {
                CandidateSystem::Named(configuration) => configuration.clone(),
                CandidateSystem::Shaped(cells) => self.shaped(*cells)?,
            };
            let capacity = choice::capacity_of(&configuration).unwrap_or(0.0);
            if best.as_ref().is_none_or(|(known, _)| capacity > known + 1e-6) {
                best = Some((capacity, configuration));
            }
        }
        let (_, configuration) = best?;
        let seat = &self.topology.candidates()[found.seat];
        Some(BestChoice { configuration, seat })
    }

    fn shaped(&self, cells: u64) -> Option<Configuration> {
        let shape = self.topology.shape.as_ref()?;
        let names: Vec<String> = self
            .members
            .units(FailureDomain::Region)
            .into_iter()
            .map(|unit| unit.name)
            .collect();
        let system = shapes::spec(shape, &names, cells);
        Configuration::new(Proposal {
            system,
            ..self.members.proposal().clone()
        })
        .ok()
    }
}

/// Returns a bit mask of the cells that contain a phase 2 quorum. Returns `None` unless the nodes of a region are
/// interchangeable in this system and phase 1 is the dual of phase 2.
fn cells(shape: &RegionShape, configuration: &Configuration) -> Option<u64> {
    let alike = match configuration.spec() {
        SystemSpec::Majority | SystemSpec::Counts { .. } | SystemSpec::Rules { .. } | SystemSpec::Weighted { .. } => {
            true
        }
        SystemSpec::GridOf { layout, .. } => *layout == crate::GridLayout::Regions,
        SystemSpec::Zones { .. } => configuration.units(FailureDomain::Zone).len() == shape.regions.len(),
        SystemSpec::Grid { .. } => false,
    };
    let mut cells = [0_u64; 2];
    for cell in 0..shape.cells() {
        let counts = shape.counts(cell);
        let some = shape
            .regions
            .iter()
            .zip(counts)
            .flat_map(|(region, count)| region.iter().take(count));
        let set: NodeSet = some.collect();
        for phase in Phase::BOTH {
            cells[phase.position()] |= u64::from(configuration.is_quorum(phase, set)) << cell;
        }
    }
    (alike && shapes::with_dual(shape, cells[1]) == cells).then_some(cells[1])
}

/// Truncates a value to two significant digits, so that nearly equal values compare as equal in the first pass.
fn rounded(micros: u64) -> u64 {
    let mut unit = 1;
    while micros / unit >= 100 {
        unit *= 10;
    }
    micros / unit * unit
}
