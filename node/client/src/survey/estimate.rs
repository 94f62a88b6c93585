//! Predicts latencies when only some round trips have been measured.
//!
//! An unmeasured round trip may have any length. Each prediction is therefore computed twice, with 0 and with infinity
//! for the unknown round trips, and is reported only if both results agree. Latency grows monotonically with round
//! trips, so the true value lies between the two.

use quorum::latency::{LatencyPrediction, RoundTrips, commit_cost};
use quorum::{Configuration, Phase};

/// The lower and upper bounds of a leader's commit and election latency, in microseconds.
struct LatencyBounds {
    commit: [Option<u64>; 2],
    election: [Option<u64>; 2],
}

/// Returns a prediction for each region that has a node that may lead. The regions are in the order in which those
/// nodes appear in the configuration.
pub fn predict(configuration: &Configuration, round_trips: &RoundTrips) -> Vec<LatencyPrediction> {
    let members = configuration.members();
    let mut regions: Vec<(&str, Vec<(u8, LatencyBounds)>)> = Vec::new();
    for leader in configuration.leaders() {
        let region = members[usize::from(leader)].region.as_str();
        let entry = (leader, costs(configuration, leader, round_trips));
        match regions.iter_mut().find(|(known, _)| *known == region) {
            Some((_, leaders)) => leaders.push(entry),
            None => regions.push((region, vec![entry])),
        }
    }
    let predicted = regions.into_iter().map(|(region, leaders)| {
        let most = |costs: &LatencyBounds| {
            let known = |cost: [Option<u64>; 2]| cost[1].unwrap_or(u64::MAX);
            (known(costs.commit), known(costs.election))
        };
        let (leader, best) = leaders
            .iter()
            .min_by_key(|(_, costs)| most(costs))
            .expect("a region is listed for one of its nodes");
        // Take the lower bound over all possible leaders in the region, because a node with unmeasured round trips may
        // be closer to a quorum than the best known one.
        let least = leaders.iter().filter_map(|(_, costs)| costs.commit[0]).min();
        let sure = |cost: [Option<u64>; 2]| cost[1].filter(|most| cost[0] == Some(*most));
        LatencyPrediction {
            region: region.to_owned(),
            leader: members[usize::from(*leader)].node,
            commit: sure([least, best.commit[1]]),
            election: sure(best.election),
        }
    });
    predicted.collect()
}

fn costs(configuration: &Configuration, leader: u8, round_trips: &RoundTrips) -> LatencyBounds {
    let members = configuration.members();
    let from = &members[usize::from(leader)];
    let [least, most] = [0, u64::MAX].map(|unknown| {
        let costs: Vec<u64> = members
            .iter()
            .map(|to| round_trips.between(from, to).unwrap_or(unknown))
            .collect();
        let cost = |phase| commit_cost(configuration, phase, leader, &costs);
        let (one, two) = (cost(Phase::One), cost(Phase::Two));
        // An election is a pre-vote round, which needs quorums of both phases, followed by phase 1.
        (two, one.zip(two).map(|(one, two)| one.max(two).saturating_add(one)))
    });
    LatencyBounds {
        commit: [least.0, most.0],
        election: [least.1, most.1],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> Configuration {
        let mut text = "system = \"counts 4/2\"\n".to_owned();
        for (node, region) in [(1, "us"), (2, "us"), (3, "eu"), (4, "eu"), (5, "ap")] {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
            );
        }
        Configuration::new(toml::from_str(&text).expect("a proposal")).expect("safe")
    }

    fn commits(configuration: &Configuration, round_trips: &RoundTrips) -> Vec<Option<u64>> {
        predict(configuration, round_trips)
            .iter()
            .map(|prediction| prediction.commit)
            .collect()
    }

    #[test]
    fn one_nodes_round_trips_predict_only_its_own_region() {
        let configuration = cluster();
        let members = configuration.members();
        let mut round_trips = RoundTrips::default();
        for (to, micros) in [(1, 1_500), (2, 75_000), (3, 75_000), (4, 150_000)] {
            round_trips.record(&members[0], &members[to], micros);
        }
        // The round trip between the two nodes in "eu" is unknown, and could have any length.
        assert_eq!(commits(&configuration, &round_trips), [Some(1_500), None, None]);
        let predicted = predict(&configuration, &round_trips);
        assert_eq!(predicted[0].election, Some(150_000), "the second farthest, twice");
        assert_eq!(predicted[1].election, None);
        round_trips.record(&members[2], &members[3], 1_200);
        round_trips.record(&members[4], &members[2], 230_000);
        round_trips.record(&members[4], &members[3], 230_000);
        assert_eq!(
            commits(&configuration, &round_trips),
            [Some(1_500), Some(1_200), Some(150_000)]
        );
        // With all round trips known, the result equals the planner's.
        assert_eq!(
            predict(&configuration, &round_trips),
            quorum::latency::predict(&configuration, &round_trips)
        );
    }
}
