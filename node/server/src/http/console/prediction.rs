//! The planner's predictions for the running cluster.
//!
//! The planner uses the round-trip times that the nodes have measured. A latency that depends on an unknown round trip
//! is `null`: each latency is computed twice, with zero and with infinity for the unknown round trips, and counts as
//! known only if both results are equal.

use quorum::planner::{ClientLatency, FailureCounts, OutageReport, PlanError, PlanRequest, outage, plan};
use quorum::succession::Leadership;
use quorum::{NodeId, SystemSpec};
use serde::Serialize;

use super::survey::ClusterSurvey;

/// The maximum number of voters for the planner. With more voters, planning takes too long.
const MAX_PLANNED_VOTERS: usize = 15;
/// The stand-in for an infinite round-trip time, in microseconds.
pub(super) const INFINITE_ROUND_TRIP: u64 = 1 << 40;

/// An [`OutageReport`] whose latencies may be unknown. All times are in microseconds.
#[derive(Serialize)]
pub(super) struct OutageTimes {
    writes: bool,
    elections: bool,
    leader: Option<u64>,
    /// The members of which one leads, the most likely first.
    pub(super) candidates: Vec<Candidate>,
    pub(super) commit: Option<u64>,
    election: Option<u64>,
    quorum: Vec<NodeId>,
    clients: Vec<RegionLatency>,
    electing: Option<FailureCounts>,
    committing: Option<FailureCounts>,
    hazards: Vec<String>,
}

/// A member that may lead, and the latencies under it.
#[derive(Serialize)]
pub(super) struct Candidate {
    pub(super) node: NodeId,
    region: String,
    pub(super) commit: Option<u64>,
    clients: Vec<RegionLatency>,
}

#[derive(Serialize)]
struct RegionLatency {
    region: String,
    write: Option<u64>,
}

/// Two versions of the planner's input for the cluster. Unknown round-trip times are zero in `least`, and infinite in
/// `most`.
#[derive(Clone)]
pub(super) struct PlannerInput {
    least: PlanRequest,
    most: PlanRequest,
    pub(super) leadership: Leadership,
    /// A pair of regions without a measured round-trip time, if any.
    unknown: Option<(String, String)>,
}

/// The reason why the planner has no recommendation.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoPlanError {
    #[error("no reachable node has measured the round-trip time between {0} and {1}")]
    UnknownRoundTrip(String, String),
    #[error("planning for more than {MAX_PLANNED_VOTERS} voters takes too long here: run `synod quorum plan`")]
    TooManyVoters,
}

impl PlannerInput {
    pub(super) fn new(survey: &ClusterSurvey) -> PlannerInput {
        let members = survey.live.newest().members().to_vec();
        let regions = survey.regions();
        let measured = survey.round_trips(&regions);
        let filled = |unknown: u64| {
            let row = |row: &Vec<Option<u64>>| row.iter().map(|trip| trip.unwrap_or(unknown)).collect();
            measured.iter().map(row).collect::<Vec<Vec<u64>>>()
        };
        let least = PlanRequest {
            everywhere: survey.everywhere(),
            reluctance: survey.live.reluctance_settings(),
            ..PlanRequest::with_defaults(members, regions.clone(), filled(0))
        };
        let most = PlanRequest {
            round_trips: filled(INFINITE_ROUND_TRIP),
            ..least.clone()
        };
        let mut places = (0..regions.len()).flat_map(|from| (0..regions.len()).map(move |to| (from, to)));
        let unknown = places.find(|(from, to)| measured[*from][*to].is_none());
        PlannerInput {
            least,
            most,
            leadership: survey.live.leadership(),
            unknown: unknown.map(|(from, to)| (regions[from].clone(), regions[to].clone())),
        }
    }

    /// Predicts the latencies of `system` without the nodes in `gone`. The region of a `leader` is the home.
    pub(super) fn predict(
        &self,
        system: &SystemSpec,
        leader: Option<NodeId>,
        gone: &[NodeId],
    ) -> Result<OutageTimes, PlanError> {
        let moved = leader.map(|leader| self.least.leadership_under(leader));
        let compute = |request| outage(request, system, moved.as_ref().unwrap_or(&self.leadership), gone);
        let least = compute(&self.least)?;
        let most = if self.unknown.is_some() {
            compute(&self.most)?
        } else {
            least.clone()
        };
        Ok(OutageTimes::of(least, &most))
    }

    /// Checks that the planner can make recommendations for the cluster.
    pub(super) fn check_plannable(&self) -> Result<(), NoPlanError> {
        if let Some((from, to)) = &self.unknown {
            return Err(NoPlanError::UnknownRoundTrip(from.clone(), to.clone()));
        }
        let voters = self.least.members.iter().filter(|member| member.role.votes());
        if voters.count() > MAX_PLANNED_VOTERS {
            return Err(NoPlanError::TooManyVoters);
        }
        Ok(())
    }

    /// Returns the best quorum systems and leaders for the cluster. This is slow.
    pub(super) fn plan(&self) -> Result<Vec<(SystemSpec, NodeId)>, PlanError> {
        let choices = plan(&self.least)?.choices.into_iter();
        Ok(choices.map(|choice| (choice.system, choice.leader)).collect())
    }
}

impl OutageTimes {
    fn of(least: OutageReport, most: &OutageReport) -> OutageTimes {
        let sure = |least: Option<u64>, most: Option<u64>| least.filter(|_| least == most);
        let same_leader = least.leader == most.leader;
        let clients = |near: &[ClientLatency], far: &[ClientLatency]| {
            Vec::from_iter(near.iter().map(|near| {
                let far = far.iter().find(|far| far.region == near.region);
                RegionLatency {
                    region: near.region.clone(),
                    write: sure(Some(near.write), far.map(|far| far.write)),
                }
            }))
        };
        let candidates = least.candidates.iter().map(|near| {
            let far = most.candidates.iter().find(|far| far.node == near.node);
            Candidate {
                node: near.node,
                region: near.region.clone(),
                commit: sure(Some(near.commit), far.map(|far| far.commit)),
                clients: clients(&near.clients, far.map_or(&[], |far| &far.clients)),
            }
        });
        OutageTimes {
            candidates: candidates.collect(),
            writes: least.writes,
            elections: least.elections,
            leader: least.leader.filter(|_| same_leader).map(|leader| leader.0),
            commit: sure(least.commit, most.commit),
            election: sure(least.election, most.election),
            clients: clients(&least.clients, &most.clients),
            quorum: if least.quorum == most.quorum {
                least.quorum
            } else {
                Vec::new()
            },
            electing: least.electing,
            committing: least.committing,
            hazards: least.hazards,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::Member;

    use super::*;

    /// Returns a cluster with two nodes in "us", two in "eu" and one in "ap". Node 1, in "us", is the leader. The
    /// round-trip time between "eu" and "ap" is unknown.
    fn input() -> PlannerInput {
        let regions = ["us", "eu", "ap"].map(str::to_owned).to_vec();
        let member = |(node, region): (u64, &str)| -> Member {
            let text = format!("node = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n");
            toml::from_str(&text).expect("a member")
        };
        let members: Vec<Member> = (1..).zip(["us", "us", "eu", "eu", "ap"]).map(member).collect();
        let request = |unknown: u64| PlanRequest {
            members: members.clone(),
            regions: regions.clone(),
            round_trips: vec![
                vec![1_000, 70_000, 150_000],
                vec![70_000, 1_000, unknown],
                vec![150_000, unknown, 0],
            ],
            clients: Vec::new(),
            reads: 0,
            leases: false,
            everywhere: None,
            electing: FailureCounts::default(),
            committing: FailureCounts::default(),
            commit_within: None,
            reluctance: Default::default(),
        };
        PlannerInput {
            least: request(0),
            most: request(INFINITE_ROUND_TRIP),
            leadership: request(0).leadership_under(NodeId(1)),
            unknown: Some(("eu".to_owned(), "ap".to_owned())),
        }
    }

    fn told(gone: &[u64]) -> OutageTimes {
        let gone: Vec<NodeId> = gone.iter().copied().map(NodeId).collect();
        input()
            .predict(&SystemSpec::Majority, None, &gone)
            .expect("a majority is safe")
    }

    #[test]
    fn a_time_that_depends_on_an_unknown_distance_is_not_told() {
        let every_day = told(&[]);
        assert_eq!(every_day.commit, Some(70_000));
        let waits: Vec<Option<u64>> = every_day.clients.iter().map(|wait| wait.write).collect();
        // The votes of "eu" may reach "ap" before those of "us", depending on the unknown distance.
        assert_eq!(waits, [Some(71_000), Some(70_500), None]);
        // Only "eu" and "ap" remain, and the round-trip time between them is unknown.
        let without_us = told(&[1, 2]);
        assert!(without_us.writes && without_us.elections);
        // The order of succession does not depend on it.
        assert_eq!((without_us.commit, without_us.leader), (None, Some(3)));
        assert!(without_us.clients.iter().all(|wait| wait.write.is_none()));
        assert!(
            input()
                .check_plannable()
                .expect_err("a round-trip time is unknown")
                .to_string()
                .contains("between eu and ap")
        );
    }
}
