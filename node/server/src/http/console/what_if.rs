//! `POST /v1/what-if`: the effect of losing nodes, and the cost of other quorum systems.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use base::shell::quote;
use client::findings::{Condition, Level};
use client::survey::availability::Availability;
use client::survey::leadership::leader_command;
use client::systems::{SystemError, replace_system};
use control::verdict::{Observation, ToleranceCache, Verdict, judge};
use quorum::{Configuration, NodeId};
use serde::{Deserialize, Serialize};
use settings::keyspace::DEFAULT;

use super::compute::ComputeError;
use super::prediction::{OutageTimes, PlannerInput};
use super::survey::ClusterSurvey;
use super::{ConsoleState, effects};
use crate::http::AdminState;

/// Maximum number of systems in a request.
const MAX_SYSTEMS: usize = 32;
/// Maximum length of a system's text.
const MAX_SYSTEM_BYTES: usize = 4096;

/// The request of `/v1/what-if`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WhatIfRequest {
    /// The nodes that are assumed to have failed, besides those that do not vote now.
    #[serde(default)]
    gone: Vec<NodeId>,
    /// The quorum systems to compare with the current one.
    #[serde(default)]
    systems: Vec<AskedSystem>,
    /// Whether to add the planner's recommendations.
    #[serde(default)]
    best: bool,
}

/// A quorum system as text, under the present leader or under another one.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
enum AskedSystem {
    Text(String),
    Led { system: String, leader: NodeId },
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
    /// What the loss of the nodes in `gone` would do.
    effects: Vec<Condition>,
}

#[derive(Default, Serialize)]
struct SystemRow {
    system: String,
    /// The texts in the request that the row stands for.
    asked: Vec<String>,
    /// The reason why the system is invalid. The fields after `fault_kind` are then empty.
    fault: Option<String>,
    fault_kind: Option<FaultKind>,
    told: Option<OutageTimes>,
    /// The leader that the planner recommends for this system.
    best_leader: Option<NodeId>,
    /// The commands that lead to the predicted latencies.
    commands: Vec<String>,
    /// Whether those commands move the leader.
    #[serde(skip)]
    is_moved: bool,
}

#[derive(Copy, Clone, Serialize)]
#[serde(rename_all = "snake_case")]
enum FaultKind {
    /// The text is no quorum system.
    Mistyped,
    /// Two of its quorums do not intersect.
    Unsafe,
    /// It does not fit the members.
    Unfit,
}

pub(super) async fn answer(
    State(default): State<Arc<AdminState>>,
    Extension(console): Extension<Arc<ConsoleState>>,
    Json(mut question): Json<WhatIfRequest>,
) -> Response {
    let is_too_long = |asked: &AskedSystem| asked.parts().0.len() > MAX_SYSTEM_BYTES;
    if question.systems.len() > MAX_SYSTEMS || question.systems.iter().any(is_too_long) {
        let reason =
            format!("at most {MAX_SYSTEMS} systems can be compared, of at most {MAX_SYSTEM_BYTES} bytes each\n");
        return (StatusCode::BAD_REQUEST, reason).into_response();
    }
    let survey = match ClusterSurvey::collect(&default, &console.peers).await {
        Ok(survey) => survey,
        Err(error) => return error.into_response(),
    };
    let no_plan = match add_recommendations(&mut question, &survey, &console).await {
        Ok(no_plan) => no_plan,
        Err(error) => return error.into_response(),
    };
    let observation = default.observe().await.ok();
    let respond = move || WhatIfResponse {
        no_plan,
        ..simulate(&survey, &question, observation)
    };
    console.simulations.run(respond).await.map(Json).into_response()
}

/// Adds the planner's choices to the systems, if they are requested. Returns the reason if there are none.
async fn add_recommendations(
    question: &mut WhatIfRequest,
    survey: &ClusterSurvey,
    console: &ConsoleState,
) -> Result<Option<String>, ComputeError> {
    if !question.best {
        return Ok(None);
    }
    let input = PlannerInput::new(survey);
    if let Err(reason) = input.check_plannable() {
        return Ok(Some(reason.to_string()));
    }
    let found = console.recommender.get(survey.live.newest().epoch(), input).await?;
    let choices = match found.choices.as_ref().ok_or(ComputeError::Failed)? {
        Ok(choices) => choices,
        Err(reason) => return Ok(Some(reason.to_string())),
    };
    question
        .systems
        .extend(choices.iter().map(|(system, leader)| AskedSystem::Led {
            system: system.to_string(),
            leader: *leader,
        }));
    Ok(None)
}

fn simulate(survey: &ClusterSurvey, question: &WhatIfRequest, mut observation: Option<Observation>) -> WhatIfResponse {
    let (input, current) = (PlannerInput::new(survey), survey.live.newest());
    let down = Availability::evaluate(&survey.live).unavailable();
    let gone = [&down[..], &question.gone].concat();
    let systems = compare(&input, current, &question.systems, &gone);
    let verdict = observation.as_mut().map(|observation| {
        observation.assumed_down = question.gone.iter().copied().collect();
        // This thread has a low priority, so it must not lock the cache that scrapes use.
        judge(observation, &mut ToleranceCache::default())
    });

    let mut effects = Vec::new();
    if !question.gone.is_empty() {
        effects = match observation.as_ref().zip(verdict.as_ref()) {
            Some((observation, verdict)) => effects::describe_keyspaces(observation, verdict),
            None => vec![Condition::new(
                Level::Warn,
                "This node cannot tell which keyspaces would stop.",
            )],
        };
        let commit = input
            .predict(current.spec(), None, &down)
            .ok()
            .and_then(|before| before.commit);
        let works = verdict
            .as_ref()
            .is_some_and(|it| it.keyspaces[0].state == control::verdict::State::Working);
        let (after, leader) = (systems[0].told.as_ref().filter(|_| works), input.leadership.leader);
        effects.extend(after.and_then(|after| effects::describe_leader(after, leader, commit, current.members())));
    }
    WhatIfResponse {
        systems,
        no_plan: None,
        verdict,
        effects,
    }
}

/// Returns a row for the current system, and one for each other system or leader that is asked for.
fn compare(input: &PlannerInput, current: &Configuration, asked: &[AskedSystem], gone: &[NodeId]) -> Vec<SystemRow> {
    let mut rows = vec![SystemRow::new(input, current, None, gone)];
    for (text, leader) in asked.iter().map(AskedSystem::parts) {
        let row = match replace_system(current, text) {
            Ok(configuration) => SystemRow::new(input, &configuration, leader, gone),
            Err(error) => SystemRow::invalid(text, &error),
        };
        let moved_to = |row: &SystemRow| row.best_leader.filter(|_| row.is_moved);
        let same = rows
            .iter()
            .position(|known| known.system == row.system && moved_to(known) == moved_to(&row));
        let index = same.unwrap_or_else(|| {
            rows.push(row);
            rows.len() - 1
        });
        rows[index].best_leader = rows[index].best_leader.or(leader);
        rows[index].asked.push(text.to_owned());
    }
    rows
}

impl AskedSystem {
    fn parts(&self) -> (&str, Option<NodeId>) {
        match self {
            AskedSystem::Text(system) => (system, None),
            AskedSystem::Led { system, leader } => (system, Some(*leader)),
        }
    }
}

impl SystemRow {
    fn new(input: &PlannerInput, configuration: &Configuration, leader: Option<NodeId>, gone: &[NodeId]) -> SystemRow {
        let system = configuration.spec().to_string();
        let region = leader
            .and_then(|leader| configuration.member(leader))
            .map(|member| &member.region);
        let relocation = region.and_then(|region| leader_command(DEFAULT, configuration, &input.leadership, region));
        let is_moved = relocation.is_some();
        let apply = format!("synod quorum apply --system {} --dry-run", quote(&system));
        match input.predict(configuration.spec(), leader.filter(|_| is_moved), gone) {
            Ok(told) => SystemRow {
                system,
                told: Some(told),
                best_leader: leader,
                commands: std::iter::once(apply).chain(relocation).collect(),
                is_moved,
                ..SystemRow::default()
            },
            Err(error) => SystemRow {
                system,
                fault: Some(error.to_string()),
                fault_kind: Some(FaultKind::Unfit),
                ..SystemRow::default()
            },
        }
    }

    fn invalid(text: &str, error: &SystemError) -> SystemRow {
        let (kind, label) = match error {
            SystemError::Syntax(_) => (FaultKind::Mistyped, ""),
            _ if error.is_unsafe() => (FaultKind::Unsafe, "unsafe: "),
            _ => (FaultKind::Unfit, ""),
        };
        SystemRow {
            system: text.to_owned(),
            fault: Some(format!("{label}{error}")),
            fault_kind: Some(kind),
            ..SystemRow::default()
        }
    }
}
