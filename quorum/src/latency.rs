//! The latency of quorums, and the resulting commit and election times of a configuration.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem};

/// Returns the time in which the fastest quorum of `phase` responds to member `from`: the minimum over all quorums of
/// the longest round trip to a member. A commit waits for phase 2, an election for phase 1.
///
/// `round_trip[i]` is the round trip from `from` to member `i`, in any unit. `u64::MAX` or a missing entry marks a
/// member that does not respond. `from` itself responds immediately, and need not be in the quorum (L5). Returns `None`
/// if no quorum responds.
#[must_use]
pub fn commit_cost(system: &dyn QuorumSystem, phase: Phase, from: u8, round_trip: &[u64]) -> Option<u64> {
    let mut cost = [u64::MAX; NodeSet::CAPACITY];
    for (own, given) in cost.iter_mut().zip(round_trip) {
        *own = *given;
    }
    if let Some(own) = cost.get_mut(usize::from(from)) {
        *own = 0;
    }
    quorum_cost(system, phase, &cost)
}

/// Returns the minimum, over all quorums of `phase`, of the highest cost of a member. `u64::MAX` or a missing entry
/// marks a member that does not respond. Returns `None` if no quorum responds.
#[must_use]
pub fn quorum_cost(system: &dyn QuorumSystem, phase: Phase, costs: &[u64]) -> Option<u64> {
    let mut cost = [u64::MAX; NodeSet::CAPACITY];
    for (own, given) in cost.iter_mut().zip(costs) {
        *own = *given;
    }
    let quorum = system.pick(phase, &cost)?;
    quorum.iter().map(|member| cost[usize::from(member)]).max()
}

/// Returns the time after which member `origin`, which has sent a write to the leader, has the vote of member `voter`. The
/// write travels to the leader and to the voter, and the vote directly to the origin (C5).
fn vote_delay(origin: u8, leader: u8, voter: u8, round_trip: &impl Fn(u8, u8) -> u64) -> u64 {
    let legs = [(origin, leader), (leader, voter), (voter, origin)];
    let trips = legs.map(|(from, to)| if from == to { 0 } else { round_trip(from, to) });
    match trips.into_iter().fold(0, u64::saturating_add) {
        u64::MAX => u64::MAX,
        sum => sum / 2,
    }
}

/// Returns the latency of a write at member `origin`, without leases and local reads. It completes when the leader
/// reports the commit, or earlier if the votes of a phase 2 quorum reach `origin` first (C5). A linearizable read takes
/// as long, because its endorsements travel the same route in reverse (D17).
///
/// `round_trip` gives the round trip between two different members, in any unit, or `u64::MAX` if one does not respond.
/// Returns `None` if no quorum responds.
#[must_use]
pub fn write_cost(
    system: &dyn QuorumSystem,
    leader: u8,
    origin: u8,
    round_trip: impl Fn(u8, u8) -> u64,
) -> Option<u64> {
    let fastest_quorum = |delay: &dyn Fn(u8) -> u64| {
        let mut delays = [u64::MAX; NodeSet::CAPACITY];
        for voter in system.universe() {
            delays[usize::from(voter)] = delay(voter);
        }
        quorum_cost(system, Phase::Two, &delays)
    };
    let commit = fastest_quorum(&|voter| if voter == leader { 0 } else { round_trip(leader, voter) })?;
    if origin == leader {
        return Some(commit);
    }
    let reported = round_trip(origin, leader).saturating_add(commit);
    let witnessed = fastest_quorum(&|voter| vote_delay(origin, leader, voter, &round_trip));
    Some(witnessed.map_or(reported, |witnessed| witnessed.min(reported)))
}

/// Measured round trips between nodes, in microseconds.
#[derive(Clone, Eq, PartialEq, Debug, Default)]
pub struct RoundTrips {
    nodes: BTreeMap<(NodeId, NodeId), u64>,
    /// The shortest round trip between each pair of regions, as an estimate for nodes without a measurement.
    regions: BTreeMap<(String, String), u64>,
}

impl RoundTrips {
    /// Records the round trip that `from` has measured to `to`, replacing any earlier measurement.
    pub fn record(&mut self, from: &Member, to: &Member, micros: u64) {
        self.nodes.insert((from.node, to.node), micros);
        let pair = (from.region.clone(), to.region.clone());
        let shortest = self.regions.entry(pair).or_insert(micros);
        *shortest = micros.min(*shortest);
    }

    /// Returns the round trip from one node to another. It uses the measurement by `from` if there is one, otherwise
    /// that by `to`, and otherwise the shortest round trip between their regions. Returns 0 from a node to itself, and
    /// `None` if the round trip is unknown.
    #[must_use]
    pub fn between(&self, from: &Member, to: &Member) -> Option<u64> {
        if from.node == to.node {
            return Some(0);
        }
        let pair = |a: &Member, b: &Member| self.nodes.get(&(a.node, b.node)).copied();
        let regions = |a: &Member, b: &Member| self.regions.get(&(a.region.clone(), b.region.clone())).copied();
        pair(from, to)
            .or_else(|| pair(to, from))
            .or_else(|| regions(from, to))
            .or_else(|| regions(to, from))
    }
}

/// The predicted latency of a configuration with the leader in a given region. Times are in microseconds, and exclude
/// disk and CPU time.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct LatencyPrediction {
    /// The region.
    pub region: String,
    /// The best leader in the region, which is the node with the fastest commits.
    pub leader: NodeId,
    /// The commit latency: a round trip to the nearest phase 2 quorum. `None` if too few round trips are known.
    pub commit: Option<u64>,
    /// The duration of an election once the old leader's failure is detected: a pre-vote, which needs quorums of both
    /// phases, and then phase 1.
    pub election: Option<u64>,
}

/// Returns a prediction for each region that has a possible leader. Regions are ordered by their first such node.
#[must_use]
pub fn predict(configuration: &Configuration, round_trips: &RoundTrips) -> Vec<LatencyPrediction> {
    let mut best: Vec<LatencyPrediction> = vec![];
    for index in configuration.leaders() {
        let next = prediction(configuration, index, round_trips);
        match best.iter_mut().find(|known| known.region == next.region) {
            Some(known) => {
                let cost = |prediction: &LatencyPrediction| {
                    let unknown = u64::MAX;
                    (
                        prediction.commit.unwrap_or(unknown),
                        prediction.election.unwrap_or(unknown),
                    )
                };
                if cost(&next) < cost(known) {
                    *known = next;
                }
            }
            None => best.push(next),
        }
    }
    best
}

fn prediction(configuration: &Configuration, leader: u8, round_trips: &RoundTrips) -> LatencyPrediction {
    let members = configuration.members();
    let member = &members[usize::from(leader)];
    let costs: Vec<u64> = members
        .iter()
        .map(|to| round_trips.between(member, to).unwrap_or(u64::MAX))
        .collect();
    let cost = |phase| commit_cost(configuration, phase, leader, &costs);
    let (phase1, phase2) = (cost(Phase::One), cost(Phase::Two));
    LatencyPrediction {
        region: member.region.clone(),
        leader: member.node,
        commit: phase2,
        election: phase1.zip(phase2).map(|(one, two)| one.max(two).saturating_add(one)),
    }
}
