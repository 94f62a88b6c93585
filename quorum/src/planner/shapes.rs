//! Enumerates every quorum system in which the nodes of a region are interchangeable. In such a system, only the number
//! of nodes from each region matters, and each combination of these numbers is a *cell* (see `RegionShape`). A system
//! is a `u64` in which bit `c` is set if cell `c` contains a phase 2 quorum. Phase 1 is the dual. Three regions of
//! three nodes have 232 846 such systems.

use super::request::FailureCounts;
use super::topology::RegionShape;
use crate::resilience::FailureDomain;
use crate::{Area, Clause, Configuration, Count, NodeSet, SystemSpec};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

/// The maximum number of systems to enumerate. If a cluster has more, only the named families are searched.
const MAX_SYSTEMS: usize = 300_000;
/// The maximum number of nodes, zones or regions for which all combinations of failures are enumerated.
const MAX_UNITS: usize = 12;

/// A table indexed by failure domain and by the number of failed units. Each entry is a bit mask of the cells that can
/// describe the surviving members.
pub(super) struct SurvivingCells([Vec<u64>; 3]);

impl SurvivingCells {
    /// `None` if there are too many combinations.
    pub(super) fn new(shape: &RegionShape, members: &Configuration) -> Option<SurvivingCells> {
        use crate::QuorumSystem;
        let universe = members.universe();
        let of = |domain: FailureDomain| {
            let units: Vec<NodeSet> = members.units(domain).into_iter().map(|unit| unit.members).collect();
            let mut left = vec![0_u64; units.len() + 1];
            if units.len() > MAX_UNITS {
                return None;
            }
            for lost in 0..1_u32 << units.len() {
                let gone = units.iter().enumerate().filter(|(unit, _)| lost >> unit & 1 == 1);
                let alive = gone.fold(universe, |alive, (_, unit)| alive.minus(*unit));
                left[lost.count_ones() as usize] |= 1 << shape.cell(alive);
            }
            Some(left)
        };
        let [node, zone, region] = FailureDomain::ALL.map(of);
        Some(SurvivingCells([node?, zone?, region?]))
    }

    /// Returns the failures that a phase tolerates, given the bit mask of the cells that contain one of its quorums.
    pub(super) fn tolerated_failures(&self, cells: u64) -> FailureCounts {
        let [nodes, zones, regions] = [0, 1, 2].map(|domain: usize| {
            let whole = self.0[domain].iter().take_while(|left| *left & !cells == 0);
            whole.count().saturating_sub(1) as u32
        });
        FailureCounts { nodes, zones, regions }
    }
}

/// Returns the cell masks of both phases, where phase 1 is the dual of `phase2`.
pub(super) fn with_dual(shape: &RegionShape, phase2: u64) -> [u64; 2] {
    // The complement of cell `c` is cell `cells - 1 - c`, so reversing the bits maps each cell to its complement.
    let cells = shape.cells() as u32;
    let all = u64::MAX >> (64 - cells);
    [!(phase2.reverse_bits() >> (64 - cells)) & all, phase2]
}

/// Calls `visit` with every system of the shape in which each phase has a quorum and no quorum is empty. Returns
/// `false`, without any call, if there are too many systems.
pub(super) fn for_each_system(shape: &RegionShape, visit: &mut dyn FnMut(u64)) -> bool {
    let cells = shape.cells();
    // For each cell, find the cells that have one more member. If a cell contains a quorum, so do those.
    let mut steps = vec![1; shape.regions.len()];
    for region in (1..steps.len()).rev() {
        steps[region - 1] = steps[region] * (shape.regions[region].len() + 1);
    }
    let above: Vec<u64> = (0..cells)
        .map(|cell| {
            let counts = shape.counts(cell);
            let room = (0..steps.len()).filter(|region| counts[*region] < shape.regions[*region].len());
            room.fold(0, |above, region| above | 1 << (cell + steps[region]))
        })
        .collect();
    let mut found = Vec::new();
    // The whole cluster is a quorum, the empty set is none.
    let complete = cells == 1 || grow(&above, cells - 1, 1 << (cells - 1), &mut found);
    // A configuration must count every voter, so skip the systems in which a region's nodes never make a difference.
    let with_room = |region: usize| {
        let room = (0..cells).filter(|cell| shape.counts(*cell)[region] < shape.regions[region].len());
        room.fold(0_u64, |mask, cell| mask | 1 << cell)
    };
    let masks: Vec<(usize, u64)> = steps.iter().copied().zip((0..steps.len()).map(with_room)).collect();
    let counts_every_region = |system: &u64| masks.iter().all(|(step, room)| ((system >> step) ^ system) & room != 0);
    if complete {
        found.into_iter().filter(counts_every_region).for_each(visit);
    }
    complete
}

/// Enumerates the systems recursively, by deciding for each cell below `cell`, in descending order, whether it contains
/// a quorum. A cell may contain a quorum only if every cell with one more member does.
fn grow(above: &[u64], cell: usize, chosen: u64, found: &mut Vec<u64>) -> bool {
    if cell <= 1 {
        found.push(chosen);
        return found.len() <= MAX_SYSTEMS;
    }
    let next = cell - 1;
    let may = above[next] & !chosen == 0;
    grow(above, next, chosen, found) && (!may || grow(above, next, chosen | 1 << next, found))
}

/// Converts a cell mask to a clause, which has one alternative for each minimal cell that contains a quorum.
pub(super) fn spec(shape: &RegionShape, names: &[String], phase2: u64) -> SystemSpec {
    let holds = |cell: usize| phase2 >> cell & 1 == 1;
    let counts: Vec<Vec<usize>> = (0..shape.cells())
        .filter(|cell| holds(*cell))
        .map(|cell| shape.counts(cell))
        .collect();
    let within = |less: &Vec<usize>, more: &Vec<usize>| less != more && less.iter().zip(more).all(|(a, b)| a <= b);
    let least = counts
        .iter()
        .filter(|cell| !counts.iter().any(|less| within(less, cell)));
    let alternatives = least.map(|counts| {
        let parts = (0..counts.len()).filter(|region| counts[*region] > 0).map(|region| {
            let whole = counts[region] == shape.regions[region].len() && counts[region] > 1;
            let clause = Clause::Within {
                count: if whole {
                    Count::All
                } else {
                    Count::AtLeast(counts[region] as u32)
                },
                area: Area {
                    name: names[region].clone(),
                    zone: None,
                },
            };
            (1, clause)
        });
        (1, joined(Count::All, parts.collect()))
    });
    SystemSpec::Rules {
        phase1: None,
        phase2: joined(Count::AtLeast(1), alternatives.collect()),
    }
}

fn joined(count: Count, mut of: Vec<(u32, Clause)>) -> Clause {
    match of.pop() {
        Some((_, only)) if of.is_empty() => only,
        last => {
            of.extend(last);
            Clause::Of { count, of }
        }
    }
}
