//! Finds the best quorum system and leader for given nodes, round trips, clients and required fault tolerance.
//!
//! A [`PlanRequest`] contains the nodes and the requirements, and a [`Plan`] the result and its cost. Both are plain
//! data, for use in commands, web pages and files. [`plan`] compares the families of systems that have a short
//! notation. If there are not too many, it also compares all systems in which the nodes of a region are
//! interchangeable. Phase 1 is always the dual of phase 2 (the loosest rule that is still safe), because a stricter
//! phase 1 has only disadvantages.
//!
//! Systems are compared criterion by criterion, in two passes. The first pass uses values rounded to two digits, so
//! that a tenth of a millisecond does not outweigh a later criterion. The second breaks ties with the exact values. So
//! the result is Pareto-optimal among the compared systems. It depends only on the request.
//!
//! The search stops evaluating a system once its first criteria lose for every entry of the plan. That never changes
//! the result.
//!
//! Costs are round trips, in microseconds: a commit waits for the nearest phase 2 quorum of its leader. Disks are not included.

mod choice;
mod families;
mod home;
mod load;
mod outage;
mod request;
mod search;
mod shapes;
mod simplex;
mod topology;
mod votes;

pub use choice::{ChoiceReason, ClientLatency, Plan, PlanChoice};
pub(crate) use home::{distance, is_noticeably_longer};
pub use home::{plan_durable_for_home, plan_for_home};
pub use load::{NodeCapacity, capacity};
pub use outage::{CandidateLatency, OutageReport, outage, worst_commit};
pub use request::{ClientShare, FailureCounts, PlanRequest};

use crate::resilience::FailureDomain;
use crate::{Configuration, NodeSet, Proposal, QuorumSystem, SystemSpec};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use choice::ChoiceBuilder;
use core::fmt;
use request::counted;
use search::PlanSearch;
use topology::{LeaderCandidate, QuorumCheck, SystemCosts, Topology};

/// The error for a request that has no plan, with an explanation for the user.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct PlanError(String);

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for PlanError {}

/// Returns the best quorum systems and leaders for a request. The recommended choice comes first, followed by
/// alternatives with other leaders and other fault tolerance.
///
/// # Errors
/// [`PlanError`] if the request is invalid or cannot be satisfied.
pub fn plan(request: &PlanRequest) -> Result<Plan, PlanError> {
    let members = build_configuration(request, SystemSpec::Majority)?;
    if let Some(find_conflict) = find_conflict(request, &members) {
        return Err(PlanError(find_conflict));
    }
    let field = Topology::new(request, &members);
    let mut search = PlanSearch::new(request, &members, &field);
    search.run();
    let told = ChoiceBuilder {
        request,
        topology: &field,
        demand: &search.demand,
    };
    let mut choices: Vec<PlanChoice> = Vec::new();
    for goal in &search.goals {
        let Some(best) = search.best(goal) else { continue };
        let next = told.build(&best.configuration, best.seat, goal.reason.clone());
        if let Some(allowed) = request.commit_within.filter(|allowed| next.commit > *allowed) {
            if goal.reason == ChoiceReason::Recommended {
                return Err(PlanError(explain_latency_limit(
                    request, &members, &field, &next, allowed,
                )));
            }
            continue;
        }
        let known = |choice: &PlanChoice| (choice.leader, &choice.system) == (next.leader, &next.system);
        if !choices.iter().any(known) {
            choices.push(next);
        }
    }
    if choices
        .first()
        .is_none_or(|choice| choice.reason != ChoiceReason::Recommended)
    {
        return Err(PlanError(format!(
            "no system was found that survives the loss of {} while electing and of {} while committing",
            request.electing, request.committing
        )));
    }
    Ok(Plan {
        choices,
        examined: search.examined,
    })
}

/// Returns the latency and fault tolerance of `system` with the leader in each possible region. Within a region, the
/// node with the fastest commits leads.
///
/// # Errors
/// [`PlanError`] if the request or the system is invalid.
pub fn evaluate(request: &PlanRequest, system: &SystemSpec) -> Result<Vec<PlanChoice>, PlanError> {
    let configuration = build_configuration(request, system.clone())?;
    let field = Topology::new(request, &configuration);
    let told = ChoiceBuilder {
        request,
        topology: &field,
        demand: &request.demand(&configuration),
    };
    let judge = QuorumCheck::Rules(&configuration);
    let mut seats: Vec<(&LeaderCandidate, SystemCosts)> = Vec::new();
    for seat in field.candidates() {
        let costs = field.costs(&judge, seat);
        match seats.iter_mut().find(|(known, _)| known.region == seat.region) {
            Some(known) if (costs.commit, costs.election) < (known.1.commit, known.1.election) => {
                *known = (seat, costs)
            }
            Some(_) => {}
            None => seats.push((seat, costs)),
        }
    }
    let choice = |(seat, _): &(&LeaderCandidate, SystemCosts)| told.build(&configuration, seat, ChoiceReason::Asked);
    Ok(seats.iter().map(choice).collect())
}

/// Validates the request, and builds a configuration of its members with `system`.
fn build_configuration(request: &PlanRequest, system: SystemSpec) -> Result<Configuration, PlanError> {
    if let Some(fault) = request.validation_error() {
        return Err(PlanError(fault));
    }
    let mut members = request.members.clone();
    members.sort_by_key(|member| member.node);
    let proposal = Proposal {
        epoch: crate::Epoch(1),
        alpha: 256,
        system,
        members,
    };
    Configuration::new(proposal).map_err(|faults| PlanError(faults.to_string()))
}

/// Checks whether the requested fault tolerance is impossible, and if so returns an explanation. It is impossible if
/// the survivors of one failure must be able to elect, the survivors of another must be able to commit, and the two
/// groups have no node in common.
fn find_conflict(request: &PlanRequest, members: &Configuration) -> Option<String> {
    for domain in FailureDomain::ALL.into_iter().rev() {
        let (electing, committing) = (request.electing.of(domain), request.committing.of(domain));
        let there = members.units(domain).len();
        let needed = electing as usize + committing as usize + 1;
        if needed > there {
            let place = if domain == FailureDomain::Node {
                ""
            } else {
                " with voters"
            };
            return Some(format!(
                "to survive the loss of {} while electing and of {} while committing takes {needed} {domain}s{place}, and there are \
                 {there}: with fewer, an election and a commit could go on without a node in common",
                counted(electing, domain),
                counted(committing, domain)
            ));
        }
    }
    for one in FailureDomain::ALL {
        for two in FailureDomain::ALL.into_iter().filter(|two| *two != one) {
            for away in losses(members, one, request.electing.of(one)) {
                let rest = members.universe().minus(away);
                let other = losses(members, two, request.committing.of(two))
                    .into_iter()
                    .find(|lost| rest.is_subset(*lost));
                if let Some(other) = other {
                    let names = |set: NodeSet| {
                        let names: Vec<&str> = set
                            .iter()
                            .map(|index| members.members()[usize::from(index)].name.as_str())
                            .collect();
                        names.join(", ")
                    };
                    return Some(format!(
                        "an election without {} and a commit without {} would have no node in common",
                        names(away),
                        names(other)
                    ));
                }
            }
        }
    }
    None
}

/// Returns the set of lost members for each way in which `count` units of `domain` can fail. The result is empty if
/// there are too many units.
fn losses(members: &Configuration, domain: FailureDomain, count: u32) -> Vec<NodeSet> {
    let units = members.units(domain);
    if count == 0 || units.len() > 16 {
        return Vec::new();
    }
    let sets = (0..1_u32 << units.len()).filter(|lost| lost.count_ones() == count);
    let members = |lost: u32| {
        let gone = units.iter().enumerate().filter(move |(unit, _)| lost >> unit & 1 == 1);
        gone.fold(NodeSet::EMPTY, |set, (_, unit)| set | unit.members)
    };
    sets.map(members).collect()
}

/// Explains why commits cannot be as fast as required. `quickest` is the choice with the fastest commits.
fn explain_latency_limit(
    request: &PlanRequest,
    members: &Configuration,
    field: &Topology,
    quickest: &PlanChoice,
    allowed: u64,
) -> String {
    let allowed = choice::millis(allowed);
    for domain in FailureDomain::ALL.into_iter().rev() {
        let fatal = losses(members, domain, request.electing.of(domain));
        let floor = field
            .candidates()
            .iter()
            .filter_map(|seat| Some((Topology::min_commit_latency(seat, &fatal)?, seat)))
            .min_by_key(|(floor, _)| *floor);
        if let Some((floor, seat)) =
            floor.filter(|(floor, _)| !fatal.is_empty() && *floor > request.commit_within.unwrap_or(0))
        {
            let leave = match request.electing.of(domain) {
                1 => format!("the {domain}"),
                count => format!("any {count} {domain}s"),
            };
            let leader = &members.members()[usize::from(seat.leader)];
            return format!(
                "to survive the loss of {} while electing, commits must leave {leave}: {} at least, with the leader in {}; the limit is {allowed}",
                counted(request.electing.of(domain), domain),
                choice::millis(floor),
                leader.region
            );
        }
    }
    format!(
        "the fastest commit with the requested fault tolerance takes {}, with the leader in {} ({}); the limit is {allowed}",
        choice::millis(quickest.commit),
        quickest.region,
        quickest.why
    )
}
