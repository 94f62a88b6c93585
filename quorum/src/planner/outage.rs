//! Which operations still work when some members are down, and at what latency.

use super::choice::{client_latency, round_trip, witnessed_write};
use super::{ClientLatency, FailureCounts, PlanError, PlanRequest, build_configuration};
use crate::latency::commit_cost;
use crate::resilience::FailureDomain;
use crate::{Configuration, NodeId, NodeSet, Phase, QuorumSystem, SystemSpec};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The availability and latency of a cluster with some members down. Times are in microseconds.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct OutageReport {
    /// Whether writes can be committed, under the present leader or the next one.
    pub writes: bool,
    /// Whether a new leader can be elected.
    pub elections: bool,
    /// The leader: the present one or, if it is lost, the possible leader with the fastest commits.
    pub leader: Option<NodeId>,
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

/// Evaluates a cluster with this system and `leader` while the members in `gone` are down. `gone` may be empty.
///
/// # Errors
/// [`PlanError`] if the request or the system is invalid.
pub fn outage(
    request: &PlanRequest,
    system: &SystemSpec,
    leader: Option<NodeId>,
    gone: &[NodeId],
) -> Result<OutageReport, PlanError> {
    let configuration = build_configuration(request, system.clone())?;
    let members = configuration.members();
    let index = |node: NodeId| {
        let found = members.iter().position(|member| member.node == node)?;
        u8::try_from(found).ok()
    };
    let gone: NodeSet = gone.iter().filter_map(|node| index(*node)).collect();
    let left = configuration.universe().minus(gone);
    let elections = configuration.is_quorum(Phase::One, left) && !(configuration.leaders() & left).is_empty();
    let there = leader
        .and_then(index)
        .filter(|leader| (configuration.leaders() & left).contains(*leader));
    let successors = if elections {
        configuration.leaders() & left
    } else {
        NodeSet::EMPTY
    };
    let candidates = there.map_or(successors, NodeSet::single);
    let led = candidates
        .iter()
        .filter_map(|leader| {
            let costs = costs(request, &configuration, leader, gone);
            let commit = commit_cost(&configuration, Phase::Two, leader, &costs)?;
            Some((commit, leader, costs))
        })
        .min_by_key(|(commit, leader, _)| (*commit, *leader));
    let Some((commit, leader, costs)) = led else {
        return Ok(OutageReport {
            leader: there.map(|leader| members[usize::from(leader)].node),
            ..stopped(&configuration, elections, left)
        });
    };
    let home = request.region_index(&members[usize::from(leader)].region);
    let quorum = configuration.pick(Phase::Two, &costs).unwrap_or_default();
    let phase1 = commit_cost(&configuration, Phase::One, leader, &costs);
    let clients = configuration
        .units(FailureDomain::Region)
        .into_iter()
        .filter(|region| !(region.members & left).is_empty());
    let clients = clients.map(|region| {
        let from = request.region_index(&region.name);
        let witnessed = witnessed_write(request, &configuration, leader, from, gone);
        let (write, read) = client_latency(request, from, home, commit, witnessed);
        ClientLatency {
            region: region.name,
            write,
            read,
        }
    });
    Ok(OutageReport {
        writes: true,
        leader: Some(members[usize::from(leader)].node),
        commit: Some(commit),
        election: phase1.map(|phase1| phase1.max(commit).saturating_add(phase1)),
        quorum: quorum.iter().map(|index| members[usize::from(index)].node).collect(),
        clients: clients.collect(),
        ..stopped(&configuration, elections, left)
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
