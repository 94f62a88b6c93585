//! Clusters and goals for the tests of survival goals.

use quorum::goal::{SurvivalGoal, Survive};
use quorum::latency::RoundTrips;
use quorum::{Configuration, Epoch, Member, NodeId, NodeSet, Proposal, SystemSpec};

/// Returns members in the regions `r0`, `r1` …, with the given sizes. Each member has its own zone.
pub(crate) fn cluster(sizes: &[usize]) -> Vec<Member> {
    let regions = sizes.iter().enumerate();
    let regions: Vec<String> = regions
        .flat_map(|(region, size)| vec![format!("r{region}"); *size])
        .collect();
    let mut members = super::members(&regions.iter().map(String::as_str).collect::<Vec<_>>());
    for member in &mut members {
        member.zone = format!("zone-{}", member.name);
    }
    members
}

/// Returns a goal that adapts, with its home in `r0`.
pub(crate) fn goal(survive: Survive) -> SurvivalGoal {
    SurvivalGoal {
        survive,
        home: Some("r0".into()),
        adapt: true,
    }
}

/// Returns the round trips from the first member: 70 ms for each step in the region's number, and up to 3 ms of noise.
pub(crate) fn round_trips(members: &[Member], mut seed: u64) -> RoundTrips {
    let mut trips = RoundTrips::default();
    for to in &members[1..] {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let region: u64 = to.region[1..].parse().expect("a number");
        trips.record(&members[0], to, region * 70_000 + (seed >> 33) % 3_000);
    }
    trips
}

pub(crate) fn nodes(set: NodeSet) -> Vec<NodeId> {
    set.iter().map(|index| NodeId(u64::from(index) + 1)).collect()
}

pub(crate) fn with_system(members: &[Member], system: SystemSpec) -> Configuration {
    let proposal = Proposal {
        epoch: Epoch(1),
        alpha: 16,
        system,
        members: members.to_vec(),
    };
    Configuration::new(proposal).expect("safe")
}
