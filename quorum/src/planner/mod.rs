//! Finds the best quorum system and leader for given nodes, round trips, clients and required fault tolerance.
//!
//! A [`PlanRequest`] holds the nodes and the requirements, and a [`Plan`] the result and its cost. Both are plain data,
//! for use in commands, web pages and files. [`plan`] compares the families of systems that have a short notation and,
//! if there are not too many, all systems that treat the nodes of a region alike. Phase 1 is always the dual of phase
//! 2, because a stricter phase 1 has only disadvantages.
//!
//! Systems are compared criterion by criterion: first rounded to two digits, so that a tenth of a millisecond does not
//! outweigh a later criterion, and then exactly. So the result is Pareto-optimal among the compared systems. It depends
//! only on the request.
//!
//! Costs are round trips, in microseconds: a commit waits for the nearest phase 2 quorum of its leader. Disks are not included.

mod choice;
mod families;
mod field;
mod home;
mod load;
mod outage;
mod shapes;
mod simplex;
mod wish;

pub use choice::{Choice, Plan, Reason, Wait};
pub use home::at_home;
pub use load::{Capacity, capacity};
pub use outage::{Outage, outage};
pub use wish::{Clients, Losses, Wish};

//ALIAS pub use crate::deprecated::in_planner::*;

use crate::resilience::Domain;
use crate::{Configuration, NodeSet, Phase, Proposal, QuorumSystem, SystemSpec};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use choice::Told;
use core::fmt;
use field::{Costs, Field, Judge, Seat};
use shapes::Remains;
use wish::counted;

/// The error for a request that has no plan, with an explanation for the user.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct Impossible(String);

impl fmt::Display for Impossible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for Impossible {}

/// Returns the best quorum systems and leaders for a request. The recommended choice comes first, followed by
/// alternatives with other leaders and other fault tolerance.
///
/// # Errors
/// [`PlanError`] if the request is invalid or cannot be satisfied.
pub fn plan(wish: &Wish) -> Result<Plan, Impossible> {
    let members = checked(wish, SystemSpec::Majority)?;
    if let Some(conflict) = conflict(wish, &members) {
        return Err(Impossible(conflict));
    }
    let field = Field::new(wish, &members);
    let mut search = Search::new(wish, &members, &field);
    search.run();
    let told = Told {
        wish,
        field: &field,
        demand: &search.demand,
    };
    let mut choices: Vec<Choice> = Vec::new();
    for goal in &search.goals {
        let Some(best) = search.best(goal) else { continue };
        let next = told.choice(&best.configuration, best.seat, goal.reason.clone());
        if let Some(allowed) = wish.commit_within.filter(|allowed| next.commit > *allowed) {
            if goal.reason == Reason::Recommended {
                return Err(Impossible(too_slow(wish, &members, &field, &next, allowed)));
            }
            continue;
        }
        let known = |choice: &Choice| (choice.leader, &choice.system) == (next.leader, &next.system);
        if !choices.iter().any(known) {
            choices.push(next);
        }
    }
    if choices
        .first()
        .is_none_or(|choice| choice.reason != Reason::Recommended)
    {
        return Err(Impossible(format!(
            "no system was found that survives the loss of {} while electing and of {} while committing",
            wish.electing, wish.committing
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
pub fn appraise(wish: &Wish, system: &SystemSpec) -> Result<Vec<Choice>, Impossible> {
    let configuration = checked(wish, system.clone())?;
    let field = Field::new(wish, &configuration);
    let told = Told {
        wish,
        field: &field,
        demand: &wish.demand(&configuration),
    };
    let judge = Judge::Rules(&configuration);
    let mut seats: Vec<(&Seat, Costs)> = Vec::new();
    for seat in field.seats() {
        let costs = field.costs(&judge, seat);
        match seats.iter_mut().find(|(known, _)| known.region == seat.region) {
            Some(known) if (costs.commit, costs.election) < (known.1.commit, known.1.election) => {
                *known = (seat, costs)
            }
            Some(_) => {}
            None => seats.push((seat, costs)),
        }
    }
    let choice = |(seat, _): &(&Seat, Costs)| told.choice(&configuration, seat, Reason::Asked);
    Ok(seats.iter().map(choice).collect())
}

/// Validates the request, and builds a configuration of its members with `system`.
fn checked(wish: &Wish, system: SystemSpec) -> Result<Configuration, Impossible> {
    if let Some(fault) = wish.fault() {
        return Err(Impossible(fault));
    }
    let mut members = wish.members.clone();
    members.sort_by_key(|member| member.node);
    let proposal = Proposal {
        epoch: crate::Epoch(1),
        alpha: 256,
        system,
        members,
    };
    Configuration::new(proposal).map_err(|faults| Impossible(faults.to_string()))
}

/// Explains why no system can tolerate the requested failures, if an election after one failure and a commit after
/// another would have no node in common.
fn conflict(wish: &Wish, members: &Configuration) -> Option<String> {
    for domain in Domain::ALL.into_iter().rev() {
        let (electing, committing) = (wish.electing.of(domain), wish.committing.of(domain));
        let there = members.units(domain).len();
        let needed = electing as usize + committing as usize + 1;
        if needed > there {
            let place = if domain == Domain::Node { "" } else { " with voters" };
            return Some(format!(
                "to survive the loss of {} while electing and of {} while committing takes {needed} {domain}s{place}, and there are \
                 {there}: with fewer, an election and a commit could go on without a node in common",
                counted(electing, domain),
                counted(committing, domain)
            ));
        }
    }
    for one in Domain::ALL {
        for two in Domain::ALL.into_iter().filter(|two| *two != one) {
            for away in losses(members, one, wish.electing.of(one)) {
                let rest = members.universe().minus(away);
                let other = losses(members, two, wish.committing.of(two))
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

/// Returns every set of members that the failure of `count` units removes, or nothing if there are too many.
fn losses(members: &Configuration, domain: Domain, count: u32) -> Vec<NodeSet> {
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
fn too_slow(wish: &Wish, members: &Configuration, field: &Field, quickest: &Choice, allowed: u64) -> String {
    let allowed = choice::millis(allowed);
    for domain in Domain::ALL.into_iter().rev() {
        let fatal = losses(members, domain, wish.electing.of(domain));
        let floor = field
            .seats()
            .iter()
            .filter_map(|seat| Some((Field::floor(seat, &fatal)?, seat)))
            .min_by_key(|(floor, _)| *floor);
        if let Some((floor, seat)) =
            floor.filter(|(floor, _)| !fatal.is_empty() && *floor > wish.commit_within.unwrap_or(0))
        {
            let leave = match wish.electing.of(domain) {
                1 => format!("the {domain}"),
                count => format!("any {count} {domain}s"),
            };
            let leader = &members.members()[usize::from(seat.leader)];
            return format!(
                "to survive the loss of {} while electing, commits must leave {leave}: {} at least, with the leader in {}; the limit is {allowed}",
                counted(wish.electing.of(domain), domain),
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

/// The constraints under which one choice of a plan is the best.
struct Goal {
    reason: Reason,
    electing: Losses,
    committing: Losses,
    /// The leader's required region, by its index in the request.
    region: Option<usize>,
}

/// The sort key of a quorum system, compared lexicographically. Lower is better.
type Rank = [u64; 18];

struct Found {
    rank: Rank,
    seat: usize,
    systems: Vec<Candidate>,
}

#[derive(Clone)]
enum Candidate {
    Named(Configuration),
    Shaped(u64),
}

struct Best<'a> {
    configuration: Configuration,
    seat: &'a Seat,
}

/// The maximum number of systems that are kept when they tie on every criterion.
const EQUALS: usize = 64;

struct Search<'a> {
    wish: &'a Wish,
    members: &'a Configuration,
    field: &'a Field,
    demand: Vec<(usize, u64)>,
    /// The phase 2 cells of each system from a named family, so that it is not examined twice.
    named: BTreeSet<u64>,
    goals: Vec<Goal>,
    found: Vec<Option<Found>>,
    examined: u64,
}

impl<'a> Search<'a> {
    fn new(wish: &'a Wish, members: &'a Configuration, field: &'a Field) -> Search<'a> {
        let mut goals = vec![Goal {
            reason: Reason::Recommended,
            electing: wish.electing,
            committing: wish.committing,
            region: None,
        }];
        let firsts = field.seats().iter().filter(|seat| seat.first);
        goals.extend(firsts.map(|seat| Goal {
            reason: Reason::Led {
                region: wish.regions[seat.region].clone(),
            },
            electing: wish.electing,
            committing: wish.committing,
            region: Some(seat.region),
        }));
        let (node, region) = (
            Losses {
                nodes: 1,
                ..Losses::default()
            },
            Losses {
                nodes: 1,
                zones: 0,
                regions: 1,
            },
        );
        for (electing, committing) in [(node, node), (region, node), (region, region)] {
            goals.push(Goal {
                reason: Reason::Survives { electing, committing },
                electing,
                committing,
                region: None,
            });
        }
        Search {
            wish,
            members,
            field,
            demand: wish.demand(members),
            named: BTreeSet::new(),
            found: goals.iter().map(|_| None).collect(),
            goals,
            examined: 0,
        }
    }

    fn run(&mut self) {
        let (field, members) = (self.field, self.members);
        let remains = field
            .shape
            .as_ref()
            .and_then(|shape| Some((shape, Remains::new(shape, members)?)));
        for configuration in families::all(members) {
            if let Some((shape, _)) = &remains
                && let Some(cells) = cells(shape, &configuration)
                && !self.named.insert(cells)
            {
                continue;
            }
            let survived = Phase::BOTH.map(|phase| choice::survived(&configuration, phase));
            let candidate = Candidate::Named(configuration.clone());
            self.consider(&candidate, &Judge::Rules(&configuration), survived);
        }
        let Some((shape, remains)) = remains else { return };
        shapes::each(shape, &mut |phase2| {
            if !self.named.contains(&phase2) {
                let both = shapes::with_dual(shape, phase2);
                let survived = both.map(|cells| remains.survived(cells));
                self.consider(&Candidate::Shaped(phase2), &Judge::Cells(both), survived);
            }
        });
    }

    fn consider(&mut self, candidate: &Candidate, judge: &Judge<'_>, survived: [Losses; 2]) {
        self.examined += 1;
        let suits = |goal: &Goal| survived[0].covers(goal.electing) && survived[1].covers(goal.committing);
        if !self.goals.iter().any(suits) {
            return;
        }
        let class = match candidate {
            Candidate::Named(configuration) if configuration.spec().is_known_of_old() => 0,
            Candidate::Named(_) => 1,
            Candidate::Shaped(_) => 2,
        };
        for (number, seat) in self.field.seats().iter().enumerate() {
            if !seat.first && matches!(judge, Judge::Cells(_)) {
                continue;
            }
            let rank = self.rank(&self.field.costs(judge, seat), seat, survived, class);
            for (goal, found) in self.goals.iter().zip(&mut self.found) {
                if !suits(goal) || goal.region.is_some_and(|region| region != seat.region) {
                    continue;
                }
                match found {
                    Some(known) if known.rank < rank => {}
                    Some(known) if known.rank == rank && known.seat == number => {
                        if known.systems.len() < EQUALS {
                            known.systems.push(candidate.clone());
                        }
                    }
                    Some(known) if known.rank == rank => {}
                    _ => {
                        *found = Some(Found {
                            rank,
                            seat: number,
                            systems: vec![candidate.clone()],
                        });
                    }
                }
            }
        }
    }

    fn rank(&self, costs: &Costs, seat: &Seat, [electing, committing]: [Losses; 2], class: u64) -> Rank {
        let requests: u64 = self.demand.iter().map(|(_, share)| share).sum();
        let waits = self.demand.iter().map(|(region, share)| {
            let (write, read) = choice::waits(self.wish, *region, seat.region, costs.commit);
            let reads = u64::from(self.wish.reads);
            share * (write * (100 - reads) + read * reads)
        });
        let mean = waits.sum::<u64>() / requests.max(1);
        let less = |count: u32| 64 - u64::from(count);
        [
            // This is 0 for every system within the latency limit. If none is, the fastest one ranks first.
            costs.commit.saturating_sub(self.wish.commit_within.unwrap_or(u64::MAX)),
            rounded(mean),
            rounded(costs.region_down),
            less(electing.regions),
            less(committing.regions),
            rounded(costs.node_down),
            rounded(costs.election),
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
    fn best(&self, goal: &Goal) -> Option<Best<'a>> {
        let position = self.goals.iter().position(|known| core::ptr::eq(known, goal))?;
        let found = self.found[position].as_ref()?;
        let mut best: Option<(f64, Configuration)> = None;
        for candidate in &found.systems {
            let configuration = match candidate {
                Candidate::Named(configuration) => configuration.clone(),
                Candidate::Shaped(cells) => self.shaped(*cells)?,
            };
            let capacity = choice::capacity_of(&configuration).unwrap_or(0.0);
            if best.as_ref().is_none_or(|(known, _)| capacity > known + 1e-6) {
                best = Some((capacity, configuration));
            }
        }
        let (_, configuration) = best?;
        let seat = &self.field.seats()[found.seat];
        Some(Best { configuration, seat })
    }

    fn shaped(&self, cells: u64) -> Option<Configuration> {
        let shape = self.field.shape.as_ref()?;
        let names: Vec<String> = self
            .members
            .units(Domain::Region)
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

/// Returns the cells that hold a phase 2 quorum, if the system treats the nodes of a region alike and phase 1 is the
/// dual.
fn cells(shape: &field::Shape, configuration: &Configuration) -> Option<u64> {
    let alike = match configuration.spec() {
        SystemSpec::Majority | SystemSpec::Counts { .. } | SystemSpec::Rules { .. } | SystemSpec::Weighted { .. } => {
            true
        }
        SystemSpec::GridOf { layout, .. } => *layout == crate::Layout::Regions,
        SystemSpec::Zones { .. } => configuration.units(Domain::Zone).len() == shape.regions.len(),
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

/// Truncated to two digits, so that nearly equal values count as equal at first.
fn rounded(micros: u64) -> u64 {
    let mut unit = 1;
    while micros / unit >= 100 {
        unit *= 10;
    }
    micros / unit * unit
}
