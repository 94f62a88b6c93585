//! `POST /v1/what-if`: the effect of losing nodes, and the cost of other quorum systems, computed by the planner.
//!
//! The planner uses the round-trip times that the nodes have measured. A latency that depends on an unknown round trip
//! is `null`: each latency is computed twice, with zero and with infinity for the unknown round trips, and counts as
//! known only if both results are equal.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use control::verdict::{ToleranceCache, Verdict, judge};
use quorum::planner::{FailureCounts, OutageReport, PlanError, PlanRequest, outage, plan};
use quorum::succession::Leadership;
use quorum::{NodeId, SystemSpec};
use serde::{Deserialize, Serialize};

use super::ConsoleState;
use super::compute::ComputeError;
use super::view::ClusterSurvey;
use crate::http::AdminState;

/// Maximum number of systems in a request.
const MAX_SYSTEMS: usize = 12;
/// Maximum length of a system's text.
const MAX_SYSTEM_BYTES: usize = 4096;
/// The maximum number of voters for the planner. With more voters, planning takes too long.
const MAX_PLANNED_VOTERS: usize = 15;
/// The stand-in for an infinite round-trip time, in microseconds.
const INFINITE_ROUND_TRIP: u64 = 1 << 40;

/// The request of `/v1/what-if`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WhatIfRequest {
    /// The nodes that are assumed to have failed.
    #[serde(default)]
    gone: Vec<u64>,
    /// The quorum systems to compare with the current one.
    #[serde(default)]
    systems: Vec<String>,
    /// Whether to add the planner's recommendations.
    #[serde(default)]
    best: bool,
}

/// The response of `/v1/what-if`. It lists the current quorum system first, then the requested systems, then those that
/// the planner recommends.
#[derive(Serialize)]
struct WhatIfResponse {
    systems: Vec<SystemRow>,
    /// The reason why the planner has no recommendation.
    no_plan: Option<String>,
    /// The state that all keyspaces would be in; `None` while this node cannot judge them.
    verdict: Option<Verdict>,
}

#[derive(Serialize)]
struct SystemRow {
    system: String,
    /// The reason why the system is invalid. The other fields are then empty.
    fault: Option<String>,
    told: Option<OutageTimes>,
    /// The leader that the planner recommends for this system.
    best_leader: Option<u64>,
}

/// An [`OutageReport`] whose latencies may be unknown. All times are in microseconds.
#[derive(Serialize)]
struct OutageTimes {
    writes: bool,
    elections: bool,
    leader: Option<u64>,
    commit: Option<u64>,
    election: Option<u64>,
    quorum: Vec<NodeId>,
    clients: Vec<RegionLatency>,
    electing: Option<FailureCounts>,
    committing: Option<FailureCounts>,
    hazards: Vec<String>,
}

#[derive(Serialize)]
struct RegionLatency {
    region: String,
    write: Option<u64>,
}

pub(super) async fn answer(
    State(admin_state): State<Arc<AdminState>>,
    Extension(console): Extension<Arc<ConsoleState>>,
    Json(question): Json<WhatIfRequest>,
) -> Response {
    if question.systems.len() > MAX_SYSTEMS || question.systems.iter().any(|system| system.len() > MAX_SYSTEM_BYTES) {
        let reason =
            format!("at most {MAX_SYSTEMS} systems can be compared, of at most {MAX_SYSTEM_BYTES} bytes each\n");
        return (StatusCode::BAD_REQUEST, reason).into_response();
    }
    let survey = match ClusterSurvey::collect(&admin_state, &console).await {
        Ok(survey) => survey,
        Err(reason) => return (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    };
    let observation = admin_state.observe().await.ok();
    let respond = move || {
        let verdict = observation.map(|mut observation| {
            observation.assumed_down = question.gone.iter().copied().map(NodeId).collect();
            // This thread has a low priority, so it must not lock the cache that scrapes use.
            judge(&observation, &mut ToleranceCache::default())
        });
        compare(&survey, &question, verdict)
    };
    match console.compute.run(respond).await {
        Ok(answer) => Json(answer).into_response(),
        Err(unanswered) => unanswered.into_response(),
    }
}

impl IntoResponse for ComputeError {
    fn into_response(self) -> Response {
        let (code, reason) = match self {
            ComputeError::Full => (
                StatusCode::SERVICE_UNAVAILABLE,
                "too many requests at the same time: try again\n",
            ),
            ComputeError::Failed => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "the computation failed; see the log\n",
            ),
        };
        (code, reason).into_response()
    }
}

fn compare(survey: &ClusterSurvey, question: &WhatIfRequest, verdict: Option<Verdict>) -> WhatIfResponse {
    let input = PlannerInput::new(survey);
    let gone: Vec<NodeId> = question.gone.iter().copied().map(NodeId).collect();
    let members = &input.least.members;
    let now = survey.live.newest().spec().clone();
    let mut rows = vec![input.row(now.to_string(), Ok(now), &gone, None)];
    for text in &question.systems {
        let system = SystemSpec::read(text, members).map_err(|fault| fault.to_string());
        let named = system.as_ref().map_or_else(|_| text.clone(), ToString::to_string);
        if rows.iter().all(|row| row.system != named) {
            rows.push(input.row(named, system, &gone, None));
        }
    }
    let mut no_plan = None;
    if question.best {
        match input.plan() {
            Ok(choices) => {
                for (system, leader) in choices {
                    let named = system.to_string();
                    match rows.iter_mut().find(|row| row.system == named) {
                        Some(row) => _ = row.best_leader.get_or_insert(leader.0),
                        None => rows.push(input.row(named, Ok(system), &gone, Some(leader.0))),
                    }
                }
            }
            Err(reason) => no_plan = Some(reason.to_string()),
        }
    }
    WhatIfResponse {
        systems: rows,
        no_plan,
        verdict,
    }
}

/// Two versions of the planner's input for the cluster. Unknown round-trip times are zero in `least`, and infinite in
/// `most`.
struct PlannerInput {
    least: PlanRequest,
    most: PlanRequest,
    leadership: Leadership,
    /// A pair of regions without a measured round-trip time, if any.
    unknown: Option<(String, String)>,
}

/// The reason why the planner has no recommendation.
#[derive(Debug, thiserror::Error)]
enum NoPlanError {
    #[error("no reachable node has measured the round-trip time between {0} and {1}")]
    UnknownRoundTrip(String, String),
    #[error("planning for more than {MAX_PLANNED_VOTERS} voters takes too long here: run `synod quorum plan`")]
    TooManyVoters,
    #[error("{0}")]
    Impossible(PlanError),
}

impl PlannerInput {
    fn new(survey: &ClusterSurvey) -> PlannerInput {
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

    fn row(
        &self,
        named: String,
        system: Result<SystemSpec, String>,
        gone: &[NodeId],
        best_leader: Option<u64>,
    ) -> SystemRow {
        let told = system.and_then(|system| {
            let compute = |request| outage(request, &system, &self.leadership, gone).map_err(|it| it.to_string());
            let least = compute(&self.least)?;
            let most = if self.unknown.is_some() {
                compute(&self.most)?
            } else {
                least.clone()
            };
            Ok(OutageTimes::of(least, &most))
        });
        SystemRow {
            system: named,
            fault: told.as_ref().err().cloned(),
            told: told.ok(),
            best_leader,
        }
    }

    /// Returns the best quorum systems and leaders for the cluster.
    fn plan(&self) -> Result<Vec<(SystemSpec, NodeId)>, NoPlanError> {
        if let Some((from, to)) = &self.unknown {
            return Err(NoPlanError::UnknownRoundTrip(from.clone(), to.clone()));
        }
        let voters = self.least.members.iter().filter(|member| member.role.votes());
        if voters.count() > MAX_PLANNED_VOTERS {
            return Err(NoPlanError::TooManyVoters);
        }
        let planned = plan(&self.least).map_err(NoPlanError::Impossible)?;
        let choices = planned.choices.into_iter();
        Ok(choices.map(|choice| (choice.system, choice.leader)).collect())
    }
}

impl OutageTimes {
    fn of(least: OutageReport, most: &OutageReport) -> OutageTimes {
        let sure = |least: Option<u64>, most: Option<u64>| least.filter(|_| least == most);
        let same_leader = least.leader == most.leader;
        let clients = least.clients.iter().map(|wait| {
            let far = most.clients.iter().find(|far| far.region == wait.region);
            RegionLatency {
                region: wait.region.clone(),
                write: sure(Some(wait.write), far.map(|far| far.write)),
            }
        });
        OutageTimes {
            writes: least.writes,
            elections: least.elections,
            leader: least.leader.filter(|_| same_leader).map(|leader| leader.0),
            commit: sure(least.commit, most.commit),
            election: sure(least.election, most.election),
            clients: clients.collect(),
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
        let row = input().row("majority".to_owned(), Ok(SystemSpec::Majority), &gone, None);
        row.told.expect("a majority is safe")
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
        assert_eq!((without_us.commit, without_us.leader), (None, None));
        assert!(without_us.clients.iter().all(|wait| wait.write.is_none()));
        assert!(
            input()
                .plan()
                .expect_err("a round-trip time is unknown")
                .to_string()
                .contains("between eu and ap")
        );
    }
}
