//! The members' response times to each possible leader, with all nodes up and after the loss of a node or a region.

use super::request::PlanRequest;
use super::votes::RegionVotes;
use crate::resilience::FailureDomain;
use crate::{Configuration, NodeSet, Phase, QuorumSystem};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

/// The voters grouped by region. If the nodes of each region are interchangeable, a set of nodes is fully described by
/// how many nodes it has in each region. Each such combination of counts is called a *cell*, and has an index.
#[derive(Clone, Debug)]
pub(super) struct RegionShape {
    /// The voters of each region.
    pub(super) regions: Vec<NodeSet>,
}

impl RegionShape {
    /// The maximum number of cells, so that a set of cells fits in a `u64`.
    const MAX_CELLS: usize = 64;

    /// Returns `None` if there are more than [`Self::MAX_CELLS`] cells.
    pub(super) fn new(regions: Vec<NodeSet>) -> Option<RegionShape> {
        let cells = regions
            .iter()
            .try_fold(1, |cells: usize, region| cells.checked_mul(region.len() + 1));
        cells.filter(|cells| *cells <= RegionShape::MAX_CELLS)?;
        Some(RegionShape { regions })
    }

    pub(super) fn cells(&self) -> usize {
        self.regions.iter().map(|region| region.len() + 1).product()
    }

    /// Returns the index of the cell that describes `set`.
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
pub(super) struct RespondersAtTime {
    pub(super) time: u64,
    pub(super) set: NodeSet,
    pub(super) cell: usize,
}

/// A quorum system in a form that the search can query.
pub(super) enum QuorumCheck<'a> {
    /// For each phase, a bit mask of the cells that hold a quorum.
    Cells([u64; 2]),
    /// Votes, and the number of them that phase 2 needs.
    Votes(&'a RegionVotes<'a>, u32),
    Rules(&'a Configuration),
}

impl QuorumCheck<'_> {
    /// Returns whether the nodes of a region are known to be interchangeable.
    pub(super) fn is_symmetric(&self) -> bool {
        !matches!(self, QuorumCheck::Rules(_))
    }

    fn holds(&self, phase: Phase, step: &RespondersAtTime) -> bool {
        match self {
            QuorumCheck::Cells(cells) => cells[phase.position()] >> step.cell & 1 == 1,
            QuorumCheck::Votes(votes, threshold) => votes.is_quorum(*threshold, phase, step.set),
            QuorumCheck::Rules(configuration) => configuration.is_quorum(phase, step.set),
        }
    }

    fn time(&self, phase: Phase, steps: &[RespondersAtTime]) -> Option<u64> {
        steps.iter().find(|step| self.holds(phase, step)).map(|step| step.time)
    }
}

/// A possible leader, and the answer time of each other member.
#[derive(Clone, Debug)]
pub(super) struct LeaderCandidate {
    pub(super) leader: u8,
    /// The index of the leader's region in the request.
    pub(super) region: usize,
    /// Whether this is the first candidate of its region. If the nodes of a region are interchangeable, the others are
    /// skipped.
    pub(super) is_representative: bool,
    steps: Vec<RespondersAtTime>,
}

impl LeaderCandidate {
    pub(super) fn commit(&self, judge: &QuorumCheck<'_>) -> u64 {
        judge.time(Phase::Two, &self.steps).unwrap_or(u64::MAX)
    }

    /// Returns the duration of a pre-vote, which needs quorums of both phases, and then phase 1.
    pub(super) fn election(&self, judge: &QuorumCheck<'_>) -> u64 {
        let phase1 = judge.time(Phase::One, &self.steps).unwrap_or(u64::MAX);
        phase1.max(self.commit(judge)).saturating_add(phase1)
    }
}

/// The cluster without some members.
#[derive(Clone, Debug)]
struct FailureScenario {
    lost: NodeSet,
    /// Whether this scenario is evaluated even if the nodes of a region are interchangeable. Equivalent scenarios are
    /// then skipped.
    is_representative: bool,
    survivors: RespondersAtTime,
    candidates: Vec<LeaderCandidate>,
    /// For each lost member that may have been the leader, the members of which one succeeds it.
    successors: BTreeMap<u8, NodeSet>,
}

/// The properties of the nodes that do not depend on the quorum system.
#[derive(Clone, Debug)]
pub(super) struct Topology {
    pub(super) shape: Option<RegionShape>,
    healthy: FailureScenario,
    without_node: Vec<FailureScenario>,
    without_region: Vec<FailureScenario>,
    /// The survivors of each loss of a zone, a region or up to two nodes, unless none of them may lead.
    survivors: Vec<RespondersAtTime>,
}

/// The latencies of a quorum system under a given leader, in microseconds. `u64::MAX` means that the operation is
/// impossible.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) struct SystemCosts {
    pub(super) commit: u64,
    pub(super) election: u64,
    /// The commit latency after the worst-case loss of one node. If that node was the leader, its slowest possible
    /// successor leads. The leader's region is the home.
    pub(super) node_down: u64,
    /// The commit latency after the worst-case loss of one region.
    pub(super) region_down: u64,
}

impl Topology {
    pub(super) fn new(request: &PlanRequest, members: &Configuration) -> Topology {
        let units = members.units(FailureDomain::Region);
        let regions: Vec<NodeSet> = units.iter().map(|unit| unit.members).collect();
        // If some members may not lead, the nodes of a region are not equivalent.
        let alike = members.leaders() == members.universe();
        let shape = if alike { RegionShape::new(regions.clone()) } else { None };
        let scene = |lost: NodeSet, first: bool| FailureScenario::new(request, members, shape.as_ref(), lost, first);
        let rank = |node: u8| {
            let region = regions.iter().find(|region| region.contains(node));
            region.map_or(0, |region| region.iter().take_while(|other| *other != node).count())
        };
        let voters = members.universe();
        let without_node = voters.iter().map(|node| scene(NodeSet::single(node), rank(node) < 2));
        Topology {
            healthy: scene(NodeSet::EMPTY, true),
            without_node: without_node.collect(),
            without_region: regions.iter().map(|region| scene(*region, true)).collect(),
            survivors: survivors_of_losses(members, shape.as_ref()),
            shape: shape.clone(),
        }
    }

    /// Returns the number of losses of a zone, a region or up to two nodes that leave no quorum in some phase.
    pub(super) fn count_fatal_losses(&self, judge: &QuorumCheck<'_>) -> u64 {
        let is_fatal = |left: &&RespondersAtTime| !Phase::BOTH.iter().all(|phase| judge.holds(*phase, left));
        self.survivors.iter().filter(is_fatal).count() as u64
    }

    /// Returns the members that may lead.
    pub(super) fn candidates(&self) -> &[LeaderCandidate] {
        &self.healthy.candidates
    }

    pub(super) fn costs(&self, judge: &QuorumCheck<'_>, seat: &LeaderCandidate) -> SystemCosts {
        SystemCosts {
            commit: seat.commit(judge),
            election: seat.election(judge),
            node_down: self.commit_without_node(judge, seat),
            region_down: self.commit_without_region(judge, seat),
        }
    }

    /// Returns [`SystemCosts::node_down`]. If a symmetric system has members that may not lead, this is a lower bound.
    pub(super) fn commit_without_node(&self, judge: &QuorumCheck<'_>, seat: &LeaderCandidate) -> u64 {
        worst_commit(&self.without_node, judge, seat)
    }

    /// Returns [`SystemCosts::region_down`].
    pub(super) fn commit_without_region(&self, judge: &QuorumCheck<'_>, seat: &LeaderCandidate) -> u64 {
        worst_commit(&self.without_region, judge, seat)
    }

    /// Returns the lowest possible commit latency under this leader, given that every phase 2 quorum must have a member
    /// outside each of the sets in `fatal`.
    pub(super) fn min_commit_latency(seat: &LeaderCandidate, fatal: &[NodeSet]) -> Option<u64> {
        let outside = |step: &&RespondersAtTime| !fatal.iter().any(|lost| step.set.is_subset(*lost));
        seat.steps.iter().find(outside).map(|step| step.time)
    }
}

fn worst_commit(scenes: &[FailureScenario], judge: &QuorumCheck<'_>, seat: &LeaderCandidate) -> u64 {
    let relevant = scenes.iter().filter(|scene| scene.is_relevant(judge));
    let worst = relevant.map(|scene| scene.commit(judge, seat.leader)).max();
    worst.unwrap_or_else(|| seat.commit(judge))
}

fn survivors_of_losses(members: &Configuration, shape: Option<&RegionShape>) -> Vec<RespondersAtTime> {
    let voters = members.universe();
    let units = FailureDomain::ALL.into_iter().flat_map(|domain| members.units(domain));
    let pairs = voters
        .iter()
        .flat_map(|one| voters.iter().map(move |other| NodeSet::from_iter([one, other])));
    let losses: BTreeSet<u64> = units.map(|unit| unit.members).chain(pairs).map(NodeSet::bits).collect();
    let survivors = losses.into_iter().map(|lost| voters.minus(NodeSet::from_bits(lost)));
    let describe = |set| RespondersAtTime {
        time: 0,
        set,
        cell: shape.map_or(0, |shape| shape.cell(set)),
    };
    survivors
        .filter(|set| !set.is_disjoint(members.leaders()))
        .map(describe)
        .collect()
}

impl FailureScenario {
    fn new(
        request: &PlanRequest,
        members: &Configuration,
        shape: Option<&RegionShape>,
        lost: NodeSet,
        is_representative: bool,
    ) -> FailureScenario {
        let alive = members.universe().minus(lost);
        let place: Vec<usize> = members
            .members()
            .iter()
            .map(|member| request.region_index(&member.region))
            .collect();
        let step = |time, set| RespondersAtTime {
            time,
            set,
            cell: shape.map_or(0, |shape| shape.cell(set)),
        };
        let mut candidates: Vec<LeaderCandidate> = Vec::new();
        for leader in members.leaders() & alive {
            let region = place[usize::from(leader)];
            let mut answers: Vec<(u64, u8)> = Vec::new();
            for member in alive {
                let away = request.round_trips[region][place[usize::from(member)]];
                answers.push((if member == leader { 0 } else { away }, member));
            }
            answers.sort_unstable();
            let mut set = NodeSet::EMPTY;
            let mut steps = Vec::new();
            for together in answers.chunk_by(|a, b| a.0 == b.0) {
                set.extend(together.iter().map(|(_, member)| *member));
                steps.push(step(together[0].0, set));
            }
            candidates.push(LeaderCandidate {
                leader,
                region,
                is_representative: candidates.iter().all(|seat| seat.region != region),
                steps,
            });
        }
        let successors = (members.leaders() & lost).iter().map(|leader| {
            let leadership = request.leadership_under(members.members()[usize::from(leader)].node);
            (
                leader,
                NodeSet::from_iter(request.successors(members, &leadership, lost)),
            )
        });
        FailureScenario {
            lost,
            successors: successors.collect(),
            is_representative,
            survivors: step(0, alive),
            candidates,
        }
    }

    fn is_relevant(&self, judge: &QuorumCheck<'_>) -> bool {
        self.is_representative || !judge.is_symmetric()
    }

    /// Returns the commit latency in this scenario, if `leader` was the leader before the failure.
    fn commit(&self, judge: &QuorumCheck<'_>, leader: u8) -> u64 {
        let never = u64::MAX;
        let commit = |seat: &LeaderCandidate| seat.commit(judge);
        if !self.lost.contains(leader) {
            return self
                .candidates
                .iter()
                .find(|seat| seat.leader == leader)
                .map_or(never, commit);
        }
        if !judge.holds(Phase::One, &self.survivors) {
            return never;
        }
        let successors = self.successors.get(&leader).copied().unwrap_or_default();
        let successors = self.candidates.iter().filter(|seat| successors.contains(seat.leader));
        let mut last_region = None;
        let distinct =
            successors.filter(|seat| !judge.is_symmetric() || last_region.replace(seat.region) != Some(seat.region));
        distinct.map(commit).max().unwrap_or(never)
    }
}
