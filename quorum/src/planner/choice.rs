//! The latency and fault tolerance of a quorum system under a given leader.

use super::load::{NodeCapacity, capacity};
use super::request::{FailureCounts, PlanRequest};
use super::topology::{LeaderCandidate, QuorumCheck, Topology};
use crate::latency::{RoundTrips, write_cost};
use crate::local_reads::{LocalReadModel, ReadModeComparison};
use crate::resilience::FailureDomain;
use crate::{Configuration, NodeId, NodeSet, Phase, QuorumSystem, SystemSpec};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};

/// The planner's result for a [`PlanRequest`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The recommended choice, then others.
    pub choices: Vec<PlanChoice>,
    /// Number of compared systems.
    pub examined: u64,
}

/// Why a choice is in a plan.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChoiceReason {
    /// The best choice for the request.
    Recommended,
    /// The best choice with the leader in this region.
    Led {
        /// The region.
        region: String,
    },
    /// The caller asked to evaluate this quorum system.
    Asked,
    /// The best choice that tolerates these failures.
    Survives {
        /// The failures that elections tolerate.
        electing: FailureCounts,
        /// The failures that commits tolerate.
        committing: FailureCounts,
    },
}

/// A quorum system and a leader. Times are microseconds.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlanChoice {
    /// Why the plan includes this choice.
    pub reason: ChoiceReason,
    /// The system.
    pub system: SystemSpec,
    /// The member that should lead.
    pub leader: NodeId,
    /// Its region.
    pub region: String,
    /// Duration of a commit.
    pub commit: u64,
    /// Duration of an election, after the failure of the old leader was detected.
    pub election: u64,
    /// The commit latency after the worst-case loss of one node. If that node was the leader, its slowest possible
    /// [successor](crate::succession) leads, with `region` as the home. `None` if
    /// commits stop until the node returns.
    pub commit_without_node: Option<u64>,
    /// The commit latency after the worst-case loss of one region.
    pub commit_without_region: Option<u64>,
    /// The latency of the clients in each region.
    pub clients: Vec<ClientLatency>,
    /// The average latency of a request over all clients, reads and writes.
    pub mean: u64,
    /// The failures, of arbitrary members, after which a leader can still be elected.
    pub electing: FailureCounts,
    /// The failures after which the current leader can still commit.
    pub committing: FailureCounts,
    /// The throughput of the quorum system in commits per second, as a multiple of one node's, if the work is
    /// distributed optimally. `None` if there are too many quorums to compute it.
    pub capacity: Option<f64>,
    /// The disks, zones or regions that contain a whole phase 2 quorum, so that losing one of them can lose
    /// acknowledged writes.
    pub hazards: Vec<String>,
    /// The smallest such domain: `one-disk`, `one-zone` or `one-region`, as on the command line.
    pub risk: Option<String>,
    /// An explanation of the commit latency: the node that a commit waits for, and how long.
    pub why: String,
}

/// The latency of a region's clients.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct ClientLatency {
    /// The region.
    pub region: String,
    /// The latency of a write.
    pub write: u64,
    /// The latency of a linearizable read.
    pub read: u64,
}

/// Formats microseconds as milliseconds.
pub(super) fn millis(micros: u64) -> String {
    let tenths = micros.saturating_add(50) / 100;
    format!("{}.{} ms", tenths / 10, tenths % 10)
}

/// Returns the write and read latency of a client in region `from` with the leader in region `to`: the round trip to
/// the leader plus the leader's wait for a quorum. Without leases, a write ends earlier if the client's node has
/// `witnessed` the votes by then (C5). A read's endorsements take the same route in reverse (D17).
pub(super) fn client_latency(
    request: &PlanRequest,
    from: usize,
    to: usize,
    commit: u64,
    witnessed: Option<u64>,
) -> (u64, u64) {
    if let Some(everywhere) = request.everywhere {
        return client_latency_with_local_reads(request, &everywhere, from, to, commit);
    }
    let way = request.round_trips[from][to];
    let via_leader = way.saturating_add(commit);
    if request.leases {
        return (via_leader, way);
    }
    let direct = witnessed.map_or(via_leader, |witnessed| witnessed.min(via_leader));
    (direct, direct)
}

/// Returns the latency of a write at the first voter that is up in region `from`, unless the leader is there.
pub(super) fn witnessed_write(
    request: &PlanRequest,
    configuration: &Configuration,
    leader: u8,
    from: usize,
    gone: NodeSet,
) -> Option<u64> {
    let is_there = |member: &u8| configuration.members()[usize::from(*member)].region == request.regions[from];
    let origin = configuration
        .universe()
        .minus(gone)
        .iter()
        .find(is_there)
        .filter(|_| !is_there(&leader))?;
    write_cost(configuration, leader, origin, |from, to| {
        round_trip(request, configuration, from, to, gone)
    })
}

/// Returns the round trip between two members, which is `u64::MAX` if one of them is `gone`.
pub(super) fn round_trip(request: &PlanRequest, configuration: &Configuration, from: u8, to: u8, gone: NodeSet) -> u64 {
    let region = |member: u8| request.region_index(&configuration.members()[usize::from(member)].region);
    if gone.contains(from) || gone.contains(to) {
        u64::MAX
    } else if from == to {
        0
    } else {
        request.round_trips[region(from)][region(to)]
    }
}

/// Returns the write and read latency of a client in region `from` with local reads. The client uses the nearest node.
fn client_latency_with_local_reads(
    request: &PlanRequest,
    everywhere: &LocalReadModel,
    from: usize,
    to: usize,
    commit: u64,
) -> (u64, u64) {
    let places = || {
        request
            .members
            .iter()
            .map(|member| request.region_index(&member.region))
    };
    let way = |one: usize, other: usize| {
        if one == other {
            0
        } else {
            request.round_trips[one][other]
        }
    };
    let node = places().min_by_key(|place| way(from, *place)).unwrap_or(to);
    let client_latency = everywhere.latency(way(to, node), commit, places().map(|place| way(to, place)));
    let hop = way(from, node);
    (
        hop.saturating_add(client_latency.write),
        hop.saturating_add(client_latency.read),
    )
}

impl PlanChoice {
    /// Compares the latency with and without local reads. Returns `None` unless the request has local reads.
    #[must_use]
    pub fn compare_read_modes(&self, request: &PlanRequest) -> Option<Vec<ReadModeComparison>> {
        let (everywhere, configuration) = (
            request.everywhere?,
            super::build_configuration(request, self.system.clone()).ok()?,
        );
        let (members, mut trips) = (configuration.members(), RoundTrips::default());
        for (from, to) in members.iter().flat_map(|from| members.iter().map(move |to| (from, to))) {
            trips.record(
                from,
                to,
                request.round_trips[request.region_index(&from.region)][request.region_index(&to.region)],
            );
        }
        Some(everywhere.compare_read_modes(
            &configuration,
            configuration.member(self.leader)?,
            &trips,
            request.leases,
        ))
    }
}

pub(super) fn tolerated_failures(configuration: &Configuration, phase: Phase) -> FailureCounts {
    let of = |domain| {
        configuration
            .slack(phase, domain, configuration.universe())
            .ok()
            .flatten()
            .unwrap_or(0)
    };
    FailureCounts {
        nodes: of(FailureDomain::Node),
        zones: of(FailureDomain::Zone),
        regions: of(FailureDomain::Region),
    }
}

/// Returns the throughput in commits per second, if each member handles one request per second.
pub(super) fn capacity_of(configuration: &Configuration) -> Option<f64> {
    let one = NodeCapacity {
        phase1: 1.0,
        phase2: 1.0,
    };
    let each: Vec<NodeCapacity> = configuration.members().iter().map(|_| one).collect();
    // Round to four decimal places, so that the number survives serialization unchanged.
    let rounded = |capacity: f64| (capacity * 1e4 + 0.5) as u64 as f64 / 1e4;
    capacity(configuration, &each, 0.0).ok().map(rounded)
}

/// Computes the fields of a [`PlanChoice`].
pub(super) struct ChoiceBuilder<'a> {
    pub(super) request: &'a PlanRequest,
    pub(super) topology: &'a Topology,
    pub(super) demand: &'a [(usize, u64)],
}

impl ChoiceBuilder<'_> {
    pub(super) fn build(
        &self,
        configuration: &Configuration,
        seat: &LeaderCandidate,
        reason: ChoiceReason,
    ) -> PlanChoice {
        let costs = self.topology.costs(&QuorumCheck::Rules(configuration), seat);
        let leader = &configuration.members()[usize::from(seat.leader)];
        let ever = |micros: u64| (micros != u64::MAX).then_some(micros);
        let mut clients = Vec::new();
        let (mut sum, mut requests) = (0, 0);
        for (region, share) in self.demand {
            let witnessed = witnessed_write(self.request, configuration, seat.leader, *region, NodeSet::EMPTY);
            let (write, read) = client_latency(self.request, *region, seat.region, costs.commit, witnessed);
            let reads = u64::from(self.request.reads);
            sum += share * (write * (100 - reads) + read * reads);
            requests += share * 100;
            let region = self.request.regions[*region].clone();
            clients.push(ClientLatency { region, write, read });
        }
        let hazards = configuration.hazards_with_regions();
        let risk = hazards.first().map(|hazard| match hazard.domain {
            FailureDomain::Node => "one-disk",
            FailureDomain::Zone => "one-zone",
            FailureDomain::Region => "one-region",
        });
        PlanChoice {
            reason,
            system: configuration.spec().clone(),
            leader: leader.node,
            region: leader.region.clone(),
            commit: costs.commit,
            election: costs.election,
            commit_without_node: ever(costs.node_down),
            commit_without_region: ever(costs.region_down),
            clients,
            mean: sum / requests.max(1),
            electing: tolerated_failures(configuration, Phase::One),
            committing: tolerated_failures(configuration, Phase::Two),
            capacity: capacity_of(configuration),
            hazards: hazards.iter().map(ToString::to_string).collect(),
            risk: risk.map(ToString::to_string),
            why: self.explain_commit(configuration, seat),
        }
    }

    /// Explains the commit latency, as in `a commit waits for eu-west-1-1, 70.5 ms`.
    fn explain_commit(&self, configuration: &Configuration, seat: &LeaderCandidate) -> String {
        let away = |member: &crate::Member| {
            if member.node == configuration.members()[usize::from(seat.leader)].node {
                0
            } else {
                self.request.round_trips[seat.region][self.request.region_index(&member.region)]
            }
        };
        let cost: Vec<u64> = configuration.members().iter().map(away).collect();
        // A round trip of zero does not identify the leader: a table may omit the round trips within a region.
        let leader = NodeSet::single(seat.leader);
        let followers = if configuration.is_phase2_quorum(leader) {
            NodeSet::EMPTY
        } else {
            configuration.pick(Phase::Two, &cost).unwrap_or_default().minus(leader)
        };
        // Among equally distant members, name the first.
        let farthest = |member: &u8| (cost[usize::from(*member)], Reverse(*member));
        match followers.iter().max_by_key(farthest) {
            Some(last) => {
                let name = &configuration.members()[usize::from(last)].name;
                format!("a commit waits for {name}, {}", millis(cost[usize::from(last)]))
            }
            None => "a commit waits for the leader only".to_string(),
        }
    }
}
