//! The members' answer times to a leader, with all nodes up and without a node or a region.

use super::wish::Wish;
use crate::resilience::Domain;
use crate::{Configuration, NodeSet, Phase, QuorumSystem};
use alloc::vec::Vec;

/// If the nodes of each region are equivalent, the numbers of nodes in each region are enough.
#[derive(Clone, Debug)]
pub(super) struct Shape {
    /// The voters of each region.
    pub(super) regions: Vec<NodeSet>,
}

impl Shape {
    /// Maximum number of cells in a word.
    const CELLS: usize = 64;

    /// `None` if there are more cells than fit in a word.
    pub(super) fn new(regions: Vec<NodeSet>) -> Option<Shape> {
        let cells = regions
            .iter()
            .try_fold(1, |cells: usize, region| cells.checked_mul(region.len() + 1));
        cells.filter(|cells| *cells <= Shape::CELLS)?;
        Some(Shape { regions })
    }

    pub(super) fn cells(&self) -> usize {
        self.regions.iter().map(|region| region.len() + 1).product()
    }

    /// The cell of a set: its members counted by region.
    pub(super) fn cell(&self, set: NodeSet) -> usize {
        let count = |cell, region: &NodeSet| cell * (region.len() + 1) + (*region & set).len();
        self.regions.iter().fold(0, count)
    }

    /// The number of members of each region in a cell.
    pub(super) fn counts(&self, mut cell: usize) -> Vec<usize> {
        let mut counts: Vec<usize> = Vec::new();
        for region in self.regions.iter().rev() {
            counts.push(cell % (region.len() + 1));
            cell /= region.len() + 1;
        }
        counts.reverse();
        counts
    }
}

/// Members that have answered by a time.
#[derive(Copy, Clone, Debug)]
pub(super) struct Step {
    pub(super) time: u64,
    pub(super) set: NodeSet,
    pub(super) cell: usize,
}

/// A system in the form for the search.
pub(super) enum Judge<'a> {
    /// For each phase the cells that hold a quorum.
    Cells([u64; 2]),
    Rules(&'a Configuration),
}

impl Judge<'_> {
    fn holds(&self, phase: Phase, step: &Step) -> bool {
        match self {
            Judge::Cells(cells) => cells[phase.position()] >> step.cell & 1 == 1,
            Judge::Rules(configuration) => configuration.is_quorum(phase, step.set),
        }
    }

    fn time(&self, phase: Phase, steps: &[Step]) -> Option<u64> {
        steps.iter().find(|step| self.holds(phase, step)).map(|step| step.time)
    }
}

/// A possible leader, and the answer time of each other member.
#[derive(Clone, Debug)]
pub(super) struct Seat {
    pub(super) leader: u8,
    /// By place in the wish.
    pub(super) region: usize,
    /// Whether it represents its region, if the nodes of a region are equivalent.
    pub(super) first: bool,
    steps: Vec<Step>,
}

/// The cluster without some members.
#[derive(Clone, Debug)]
struct Scene {
    lost: NodeSet,
    /// Whether it represents others, if the nodes of a region are equivalent.
    first: bool,
    left: Step,
    seats: Vec<Seat>,
}

/// The properties of the nodes that do not depend on the quorum system.
#[derive(Clone, Debug)]
pub(super) struct Field {
    pub(super) shape: Option<Shape>,
    steady: Scene,
    without_node: Vec<Scene>,
    without_region: Vec<Scene>,
}

/// The cost of a system under a leader, in microseconds. `u64::MAX`: it stops.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) struct Costs {
    pub(super) commit: u64,
    pub(super) election: u64,
    /// A commit after the worst loss of a node; if it was the leader, under the best other one.
    pub(super) node_down: u64,
    /// A commit after the worst loss of a region.
    pub(super) region_down: u64,
}

impl Field {
    pub(super) fn new(wish: &Wish, members: &Configuration) -> Field {
        let units = members.units(Domain::Region);
        let regions: Vec<NodeSet> = units.iter().map(|unit| unit.members).collect();
        // If some members may not lead, the nodes of a region are not equivalent.
        let alike = members.leaders() == members.universe();
        let shape = if alike { Shape::new(regions.clone()) } else { None };
        let scene = |lost: NodeSet, first: bool| Scene::new(wish, members, shape.as_ref(), lost, first);
        let rank = |node: u8| {
            let region = regions.iter().find(|region| region.contains(node));
            region.map_or(0, |region| region.iter().take_while(|other| *other != node).count())
        };
        let voters = members.universe();
        let without_node = voters.iter().map(|node| scene(NodeSet::single(node), rank(node) < 2));
        Field {
            steady: scene(NodeSet::EMPTY, true),
            without_node: without_node.collect(),
            without_region: regions.iter().map(|region| scene(*region, true)).collect(),
            shape: shape.clone(),
        }
    }

    /// The members that may lead.
    pub(super) fn seats(&self) -> &[Seat] {
        &self.steady.seats
    }

    pub(super) fn costs(&self, judge: &Judge<'_>, seat: &Seat) -> Costs {
        let never = u64::MAX;
        let phase1 = judge.time(Phase::One, &seat.steps).unwrap_or(never);
        let commit = judge.time(Phase::Two, &seat.steps).unwrap_or(never);
        let worst = |scenes: &[Scene]| {
            let costs = scenes.iter().filter(|scene| scene.counts(judge));
            costs
                .map(|scene| scene.commit(judge, seat.leader))
                .max()
                .unwrap_or(commit)
        };
        Costs {
            commit,
            // A round of canvasses, which needs both phases, and then phase 1.
            election: phase1.max(commit).saturating_add(phase1),
            node_down: worst(&self.without_node),
            region_down: worst(&self.without_region),
        }
    }

    /// The minimum latency of a commit under `seat` if no phase 2 quorum may be within any of `fatal`.
    pub(super) fn floor(seat: &Seat, fatal: &[NodeSet]) -> Option<u64> {
        let outside = |step: &&Step| !fatal.iter().any(|lost| step.set.is_subset(*lost));
        seat.steps.iter().find(outside).map(|step| step.time)
    }
}

impl Scene {
    fn new(wish: &Wish, members: &Configuration, shape: Option<&Shape>, lost: NodeSet, first: bool) -> Scene {
        let alive = members.universe().minus(lost);
        let place: Vec<usize> = members
            .members()
            .iter()
            .map(|member| wish.place(&member.region))
            .collect();
        let step = |time, set| Step {
            time,
            set,
            cell: shape.map_or(0, |shape| shape.cell(set)),
        };
        let mut seats: Vec<Seat> = Vec::new();
        for leader in members.leaders() & alive {
            let region = place[usize::from(leader)];
            let mut answers: Vec<(u64, u8)> = Vec::new();
            for member in alive {
                let away = wish.round_trips[region][place[usize::from(member)]];
                answers.push((if member == leader { 0 } else { away }, member));
            }
            answers.sort_unstable();
            let mut set = NodeSet::EMPTY;
            let mut steps = Vec::new();
            for together in answers.chunk_by(|a, b| a.0 == b.0) {
                set.extend(together.iter().map(|(_, member)| *member));
                steps.push(step(together[0].0, set));
            }
            seats.push(Seat {
                leader,
                region,
                first: seats.iter().all(|seat| seat.region != region),
                steps,
            });
        }
        Scene {
            lost,
            first,
            left: step(0, alive),
            seats,
        }
    }

    fn counts(&self, judge: &Judge<'_>) -> bool {
        self.first || matches!(judge, Judge::Rules(_))
    }

    /// The latency of a commit, if `leader` led before.
    fn commit(&self, judge: &Judge<'_>, leader: u8) -> u64 {
        let never = u64::MAX;
        let commit = |seat: &Seat| judge.time(Phase::Two, &seat.steps).unwrap_or(never);
        if !self.lost.contains(leader) {
            return self
                .seats
                .iter()
                .find(|seat| seat.leader == leader)
                .map_or(never, commit);
        }
        if !judge.holds(Phase::One, &self.left) {
            return never;
        }
        let others = self
            .seats
            .iter()
            .filter(|seat| seat.first || matches!(judge, Judge::Rules(_)));
        others.map(commit).min().unwrap_or(never)
    }
}
