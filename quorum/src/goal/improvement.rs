//! Finds a system that survives more than a given one, without slower commits or a new risk to durability.

use super::search::Search;
use crate::latency::{RoundTrips, commit_cost};
use crate::planner::is_noticeably_longer;
use crate::resilience::FailureDomain;
use crate::{Configuration, Member, NodeSet, Phase, Proposal, QuorumSystem};
use alloc::string::String;
use alloc::vec::Vec;

/// The assumed round trip to another region that was not measured, in microseconds.
const UNKNOWN_ROUND_TRIP: u64 = 1_000_000;

/// A system that survives every loss that another survives, and more.
///
/// The compared losses are those of one or two nodes, zones or regions. A loss is survived if the other nodes can both
/// elect a leader and commit.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct Improvement {
    /// The same members with the better system.
    pub configuration: Configuration,
    /// The names of the voters in a loss that only the better system survives.
    pub example: Vec<String>,
}

/// Returns a system that survives more than `present`, and whose commits in the region `home` are not noticeably
/// slower. It can lose acknowledged writes only with the kind of failure domain with which `present` can.
#[must_use]
pub fn find_improvement(present: &Configuration, home: &str, round_trips: &RoundTrips) -> Option<Improvement> {
    let mut domains = FailureDomain::ALL.into_iter().rev();
    let durable = domains.find(|domain| present.hazards_of(*domain).is_empty())?;
    let best = Search::new(durable, Some(home), present, round_trips).best(NodeSet::EMPTY)?;
    let better = Configuration::new(Proposal {
        system: best.to_spec(present),
        ..present.proposal().clone()
    })
    .ok()?;
    if is_noticeably_longer(commit(&better, home, round_trips)?, commit(present, home, round_trips)?) {
        return None;
    }
    // Regions come first, because they make the most convincing example.
    let units = FailureDomain::ALL
        .into_iter()
        .rev()
        .flat_map(|domain| present.units(domain));
    let units: Vec<NodeSet> = units.map(|unit| unit.members).collect();
    let pairs = units
        .iter()
        .flat_map(|one| units.iter().map(move |other| *one | *other));
    let mut example = None;
    for lost in units.iter().copied().chain(pairs) {
        let survives = |system: &Configuration| system.missing_quorum(system.universe().minus(lost)).is_none();
        match (survives(present), survives(&better)) {
            (true, false) => return None,
            (false, true) => example = example.or(Some(lost)),
            _ => {}
        }
    }
    Some(Improvement {
        example: super::names(present, example?),
        configuration: better,
    })
}

/// Returns the commit latency of the best leader in `home`.
fn commit(configuration: &Configuration, home: &str, round_trips: &RoundTrips) -> Option<u64> {
    let members = configuration.members();
    let from_home = |leader: u8| {
        let from = Some(&members[usize::from(leader)]).filter(|from| from.region == home)?;
        let assumed = |to: &Member| if to.region == home { 0 } else { UNKNOWN_ROUND_TRIP };
        let trips = members
            .iter()
            .map(|to| round_trips.between(from, to).unwrap_or(assumed(to)));
        commit_cost(configuration, Phase::Two, leader, &trips.collect::<Vec<_>>())
    };
    configuration.leaders().iter().filter_map(from_home).min()
}
