//! The members' response times to each possible leader, with all nodes up and after the loss of a node or a region.

use super::wish::Wish;
use crate::resilience::Domain;
use crate::{Configuration, NodeSet, Phase, QuorumSystem};
use alloc::vec::Vec;

/// The voters grouped by region. If the nodes of each region are interchangeable, a set of nodes is described by its
/// count in each region, called its *cell*.
#[derive(Clone, Debug)]
pub(super) struct Shape {
    /// The voters of each region.
    pub(super) regions: Vec<NodeSet>,
}

impl Shape {
    /// The maximum number of cells, so that a set of cells fits in a `u64`.
    const CELLS: usize = 64;

    /// Returns `None` if there are more than [`Self::MAX_CELLS`] cells.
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

    /// Returns the cell of a set: its members counted by region.
    pub(super) fn cell(&self, set: NodeSet) -> usize {
        let count = |cell, region: &NodeSet| cell * (region.len() + 1) + (*region & set).len();
        self.regions.iter().fold(0, count)
    }

    /// Returns the number of members of each region in a cell.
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

/// The members that have responded by a given time.
#[derive(Copy, Clone, Debug)]
pub(super) struct Step {
    pub(super) time: u64,
    pub(super) set: NodeSet,
    pub(super) cell: usize,
}

/// A quorum system in a form that the search can query.
pub(super) enum Judge<'a> {
    /// For each phase, a bit mask of the cells that hold a quorum.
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
    /// The index of the leader's region in the request.
    pub(super) region: usize,
    /// Whether this candidate represents its region when the nodes of a region are interchangeable.
    pub(super) first: bool,
    steps: Vec<Step>,
}

/// The cluster without some members.
#[derive(Clone, Debug)]
struct Scene {
    lost: NodeSet,
    /// Whether this scenario represents equivalent ones when the nodes of a region are interchangeable.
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

/// The latencies of a quorum system under a given leader, in microseconds. `u64::MAX` means that the operation is
/// impossible.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) struct Costs {
    pub(super) commit: u64,
    pub(super) election: u64,
    /// The commit latency after the worst-case loss of one node, under the best other leader if that node was the
    /// leader.
    pub(super) node_down: u64,
    /// The commit latency after the worst-case loss of one region.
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

    /// Returns the members that may lead.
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
            // A pre-vote, which needs quorums of both phases, and then phase 1.
            election: phase1.max(commit).saturating_add(phase1),
            node_down: worst(&self.without_node),
            region_down: worst(&self.without_region),
        }
    }

    /// Returns the minimum commit latency under this leader if no phase 2 quorum may lie within any set of `fatal`.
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

    /// Returns the commit latency in this scenario, if `leader` was the leader before the failure.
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
