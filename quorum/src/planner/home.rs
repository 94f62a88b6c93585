//! The quorum system for a log whose leader and clients are in one region.
//!
//! Measured round trips fluctuate, but the choice should be stable. So the search does not use the measurements
//! directly, only the order of the regions by their distance from the home region, quantized to steps that a user would
//! notice.

use super::{ClientShare, FailureCounts, PlanChoice, PlanError, PlanRequest, evaluate, plan};
use crate::goal::find_improvement;
use crate::latency::RoundTrips;
use crate::resilience::FailureDomain;
use crate::{Configuration, SystemSpec};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

/// A round trip is noticeably longer if it is longer by at least this many microseconds and by at least a fifth.
const NOTICEABLE_MICROS: u64 = 5_000;

/// The round trip that the search assumes within a region. Each step of distance adds `STEP_MICROS`.
const LOCAL_ROUND_TRIP_MICROS: u64 = 1_000;
const STEP_MICROS: u64 = 10_000;

/// Returns the default quorum system of a log in `home`. It is [the fastest one](plan_for_home), except that
/// with two regions every commit reaches both. If a region has a single voter, commits would depend on that node, so
/// the result is then the cluster's own system or a majority.
///
/// # Errors
/// As [`plan_for_home`].
pub fn plan_durable_for_home(
    cluster: &Configuration,
    home: &str,
    measured: &RoundTrips,
) -> Result<SystemSpec, PlanError> {
    let usual = plan_request(cluster, home, measured)?;
    let durable = usual.clone().with_two_site_durability();
    if durable == usual {
        return plan_for_home(cluster, home, measured);
    }
    let own = find_led_from(home, evaluate(&usual, cluster.spec())?)?;
    let is_durable = cluster.hazards_of(FailureDomain::Region).is_empty();
    let is_available = own.electing.covers(usual.electing) && own.committing.covers(usual.committing);
    if durable.committing.nodes == 0 {
        return Ok(if is_durable || is_available {
            own.system
        } else {
            SystemSpec::Majority
        });
    }
    // All systems whose commits reach the other region are equally fast.
    if is_durable && is_available {
        return Ok(own.system);
    }
    Ok(find_led_from(home, plan(&durable)?.choices)?.system)
}

fn find_led_from(home: &str, choices: Vec<PlanChoice>) -> Result<PlanChoice, PlanError> {
    let found = choices.into_iter().find(|choice| choice.region == home);
    found.ok_or_else(|| PlanError(format!("no member in {home} may lead")))
}

/// Returns the quorum system with the fastest commits in `home` among those that tolerate the [default
/// failures](FailureCounts::default_for). Among systems that are about equally fast, it prefers the cluster's own, and
/// then one that is as fault tolerant as the cluster's. If the cluster's own is not `majority` and has an
/// [improvement](find_improvement), the result is that improvement.
///
/// # Errors
/// [`PlanError`] if a round trip from `home` is unknown, or no system tolerates the default failures.
pub fn plan_for_home(cluster: &Configuration, home: &str, measured: &RoundTrips) -> Result<SystemSpec, PlanError> {
    let usual = plan_request(cluster, home, measured)?;
    let own = find_led_from(home, evaluate(&usual, cluster.spec())?)?;
    // With two voters, the fastest quorum would be a single disk.
    if usual.electing.nodes == 0 {
        return Ok(own.system);
    }
    let fastest = find_led_from(home, plan(&usual)?.choices)?;
    let is_as_fast = |choice: &PlanChoice| choice.commit / STEP_MICROS <= fastest.commit / STEP_MICROS;
    if is_as_fast(&own) && own.electing.covers(usual.electing) && own.committing.covers(usual.committing) {
        // Majorities stay, because they need no attention when members change.
        let better = find_improvement(cluster, home, measured).filter(|_| own.system != SystemSpec::Majority);
        return Ok(better.map_or(own.system, |better| better.configuration.spec().clone()));
    }
    // Compute the cluster's own fault tolerance. A failure is tolerated only if both phases tolerate it.
    let most = |domain| (own.electing.of(domain).min(own.committing.of(domain))).max(usual.electing.of(domain));
    let losses = FailureCounts {
        nodes: most(FailureDomain::Node),
        zones: most(FailureDomain::Zone),
        regions: most(FailureDomain::Region),
    };
    let strong = plan(&PlanRequest {
        electing: losses,
        committing: losses,
        ..usual
    });
    let strong = strong
        .and_then(|plan| find_led_from(home, plan.choices))
        .ok()
        .filter(is_as_fast);
    Ok(strong.unwrap_or(fastest).system)
}

/// Builds the default request for clients in the home region, with quantized distances.
fn plan_request(cluster: &Configuration, home: &str, measured: &RoundTrips) -> Result<PlanRequest, PlanError> {
    let mut regions: Vec<String> = cluster.members().iter().map(|member| member.region.clone()).collect();
    regions.sort_unstable();
    regions.dedup();
    let Some(place) = regions.iter().position(|region| region == home) else {
        return Err(PlanError(format!("no member is in {home}")));
    };
    let distances = regions.iter().map(|region| distance(cluster, home, region, measured));
    let steps = steps(&distances.collect::<Result<Vec<u64>, _>>()?);
    let farthest = steps.iter().copied().max().unwrap_or(0);
    let trip = |from: usize, to: usize| {
        let steps = match (from, to) {
            _ if from == to => 0,
            (one, other) | (other, one) if one == place => steps[other],
            _ => farthest,
        };
        LOCAL_ROUND_TRIP_MICROS + steps * STEP_MICROS
    };
    let all = || 0..regions.len();
    let round_trips = all().map(|from| all().map(|to| trip(from, to)).collect()).collect();
    Ok(PlanRequest {
        clients: vec![ClientShare {
            region: home.to_string(),
            share: 1,
        }],
        ..PlanRequest::with_defaults(cluster.members().to_vec(), regions, round_trips)
    })
}

/// Returns the shortest measured round trip between the home region and `region`. It is 0 for the home region itself
/// and for a region without voters.
pub(crate) fn distance(
    cluster: &Configuration,
    home: &str,
    region: &str,
    measured: &RoundTrips,
) -> Result<u64, PlanError> {
    let members = || cluster.members().iter();
    let theirs = || members().filter(|member| member.region == region && member.role.votes());
    if region == home || theirs().next().is_none() {
        return Ok(0);
    }
    let ours = members().filter(|member| member.region == home);
    let pairs = ours.flat_map(|one| theirs().flat_map(move |other| [(one, other), (other, one)]));
    let known = pairs.filter_map(|(from, to)| measured.between(from, to)).min();
    known.ok_or_else(|| PlanError(format!("the round trip between {home} and {region} is not known")))
}

/// Returns whether a user would notice that one round trip, in microseconds, is longer than the other.
pub(crate) fn is_noticeably_longer(trip: u64, other: u64) -> bool {
    trip.saturating_sub(other) >= NOTICEABLE_MICROS.max(other / 5)
}

/// Quantizes the distances. Each distance becomes a step count, which starts at 0 and rises by one wherever the sorted
/// distances become noticeably longer.
fn steps(distances: &[u64]) -> Vec<u64> {
    let mut sorted = distances.to_vec();
    sorted.sort_unstable();
    let mut edges: Vec<u64> = Vec::new();
    for distance in sorted {
        let last = edges.last().copied().unwrap_or(0);
        if is_noticeably_longer(distance, last) {
            edges.push(distance);
        }
    }
    let reached = |distance: &u64| edges.iter().filter(|edge| *edge <= distance).count() as u64;
    distances.iter().map(reached).collect()
}
