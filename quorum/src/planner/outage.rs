//! Which operations still work when some members are down, and at what latency.

use super::choice::{client_latency, round_trip, witnessed_write};
use super::{ClientLatency, FailureCounts, PlanError, PlanRequest, build_configuration};
use crate::latency::commit_cost;
use crate::resilience::FailureDomain;
use crate::succession::Leadership;
use crate::{Configuration, NodeId, NodeSet, Phase, QuorumSystem, SystemSpec};
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The availability and latency of a cluster with some members down. Times are in microseconds.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct OutageReport {
    /// Whether writes can be committed, under the present leader or the next one.
    pub writes: bool,
    /// Whether a new leader can be elected.
    pub elections: bool,
    /// The leader: the present one or, if it is lost, the first of the `candidates`. The latencies are those under it.
    pub leader: Option<NodeId>,
    /// The members of which one leads, the most likely first. That is the present leader, unless it is lost. Empty if
    /// writes stop.
    pub candidates: Vec<CandidateLatency>,
    /// Duration of a commit.
    pub commit: Option<u64>,
    /// Duration of the election of this leader, after the failure of the old one was detected.
    pub election: Option<u64>,
    /// The phase 2 quorum that answers the leader first.
    pub quorum: Vec<NodeId>,
    /// The clients' latency, in each region with a remaining voter.
    pub clients: Vec<ClientLatency>,
    /// The further failures, of arbitrary members, after which a leader can still be elected. `None` if no leader can
    /// be elected now.
    pub electing: Option<FailureCounts>,
    /// The further failures after which the current leader can still commit.
    pub committing: Option<FailureCounts>,
    /// The disks, zones or regions that contain a whole phase 2 quorum, so that losing one of them can lose
    /// acknowledged writes.
    pub hazards: Vec<String>,
}

/// The latencies if a certain member leads, in microseconds.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct CandidateLatency {
    /// The member.
    pub node: NodeId,
    /// Its region.
    pub region: String,
    /// Duration of a commit.
    pub commit: u64,
    /// The clients' latency, in each region with a remaining voter.
    pub clients: Vec<ClientLatency>,
}

/// Evaluates a cluster with this system and leadership while the members in `gone` are down. `gone` may be empty.
///
/// # Errors
/// [`PlanError`] if the request or the system is invalid.
pub fn outage(
    request: &PlanRequest,
    system: &SystemSpec,
    leadership: &Leadership,
    gone: &[NodeId],
) -> Result<OutageReport, PlanError> {
    let configuration = build_configuration(request, system.clone())?;
    let node = |index: u8| configuration.members()[usize::from(index)].node;
    let indexes = 0..configuration.members().len() as u8;
    let gone: NodeSet = indexes.filter(|index| gone.contains(&node(*index))).collect();
    let left = configuration.universe().minus(gone);
    let elections = configuration.is_quorum(Phase::One, left) && !(configuration.leaders() & left).is_empty();
    let stopped = stopped(&configuration, elections, left);

    let leaders = find_leaders(request, &configuration, leadership, gone);
    let candidates = leaders
        .iter()
        .map(|it| latency_under(request, &configuration, *it, gone));
    let candidates: Vec<CandidateLatency> = candidates.map_while(|latency| latency).collect();
    let (Some(&leader), Some(first)) = (leaders.first(), candidates.first().cloned()) else {
        return Ok(OutageReport {
            leader: (leadership.leader).filter(|leader| leaders.iter().any(|index| node(*index) == *leader)),
            ..stopped
        });
    };

    let costs = costs(request, &configuration, leader, gone);
    let quorum = configuration.pick(Phase::Two, &costs).unwrap_or_default();
    let phase1 = commit_cost(&configuration, Phase::One, leader, &costs);
    Ok(OutageReport {
        writes: true,
        leader: Some(first.node),
        candidates,
        commit: Some(first.commit),
        election: phase1.map(|phase1| phase1.max(first.commit).saturating_add(phase1)),
        quorum: quorum.iter().map(node).collect(),
        clients: first.clients,
        ..stopped
    })
}

/// Returns the commit latency after the worst-case loss of one unit of `domain`, or `None` if commits may stop.
///
/// # Errors
/// [`PlanError`] if the request or the system is invalid.
pub fn worst_commit(
    request: &PlanRequest,
    system: &SystemSpec,
    leadership: &Leadership,
    domain: FailureDomain,
) -> Result<Option<u64>, PlanError> {
    let configuration = build_configuration(request, system.clone())?;
    let slowest = |gone: NodeSet| {
        let commit = |it: u8| {
            commit_cost(
                &configuration,
                Phase::Two,
                it,
                &costs(request, &configuration, it, gone),
            )
        };
        let leaders = find_leaders(request, &configuration, leadership, gone);
        leaders.into_iter().map(commit).max().flatten()
    };
    let units = configuration.units(domain);
    Ok(units
        .iter()
        .try_fold(0, |worst, unit| Some(slowest(unit.members)?.max(worst))))
}

/// Returns the present leader if it remains, or else its successors if one can be elected.
fn find_leaders(
    request: &PlanRequest,
    configuration: &Configuration,
    leadership: &Leadership,
    gone: NodeSet,
) -> Vec<u8> {
    let leads = |index: &u8| Some(configuration.members()[usize::from(*index)].node) == leadership.leader;
    if let Some(leader) = configuration.leaders().minus(gone).iter().find(leads) {
        vec![leader]
    } else if configuration.is_quorum(Phase::One, configuration.universe().minus(gone)) {
        request.successors(configuration, leadership, gone)
    } else {
        Vec::new()
    }
}

/// Returns the latencies under `leader`, unless it cannot commit.
fn latency_under(
    request: &PlanRequest,
    configuration: &Configuration,
    leader: u8,
    gone: NodeSet,
) -> Option<CandidateLatency> {
    let member = &configuration.members()[usize::from(leader)];
    let costs = costs(request, configuration, leader, gone);
    let commit = commit_cost(configuration, Phase::Two, leader, &costs)?;
    let regions = configuration.units(FailureDomain::Region).into_iter();
    let clients = regions.filter(|region| !region.members.is_subset(gone)).map(|region| {
        let from = request.region_index(&region.name);
        let witnessed = witnessed_write(request, configuration, leader, from, gone);
        let (write, read) = client_latency(request, from, request.region_index(&member.region), commit, witnessed);
        ClientLatency {
            region: region.name,
            write,
            read,
        }
    });
    Some(CandidateLatency {
        node: member.node,
        region: member.region.clone(),
        commit,
        clients: clients.collect(),
    })
}

/// Returns the report for a cluster that cannot commit.
fn stopped(configuration: &Configuration, elections: bool, left: NodeSet) -> OutageReport {
    let more = |phase| {
        let of = |domain| configuration.slack(phase, domain, left).ok().flatten();
        Some(FailureCounts {
            nodes: of(FailureDomain::Node)?,
            zones: of(FailureDomain::Zone)?,
            regions: of(FailureDomain::Region)?,
        })
    };
    OutageReport {
        writes: false,
        elections,
        leader: None,
        candidates: Vec::new(),
        commit: None,
        election: None,
        quorum: Vec::new(),
        clients: Vec::new(),
        electing: more(Phase::One),
        committing: more(Phase::Two),
        hazards: configuration
            .hazards_with_regions()
            .iter()
            .map(ToString::to_string)
            .collect(),
    }
}

/// Returns the response time of each member to `leader`, which is `u64::MAX` for members that are down.
fn costs(request: &PlanRequest, configuration: &Configuration, leader: u8, gone: NodeSet) -> Vec<u64> {
    let members = 0..configuration.members().len() as u8;
    members
        .map(|member| round_trip(request, configuration, leader, member, gone))
        .collect()
}
