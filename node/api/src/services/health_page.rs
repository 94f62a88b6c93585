//! The HTTP health endpoints of the client port, as in etcd.
//!
//! * `/health`: whether requests succeed and no alarm is raised. `?serializable=true` checks local reads only, `?exclude=NOSPACE` ignores
//!   an alarm.
//! * `/livez`, `/readyz`: see [`probes`](crate::probes). `/readyz?exclude=linearizable_read` also succeeds in a partition, where the node
//!   serves serializable reads.

use std::time::{Duration, Instant};

use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use http::StatusCode;
use proto::etcdserverpb::AlarmType;
use serde_json::json;
use storage::machine::Range;

use crate::Api;
use crate::probes::{CheckNameParam, ProbeError, ProbeRequest, UrlQuery, live_checks, ready_checks};

/// How long a probe waits for a read. Clients of these endpoints rarely wait longer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The names of etcd's checks.
const CORRUPTION_CHECK: &str = "data_corruption";
const SERIALIZABLE_CHECK: &str = "serializable_read";
const LINEARIZABLE_CHECK: &str = "linearizable_read";
const NON_LEARNER_CHECK: &str = "non_learner";

pub(crate) fn router(api: Api) -> Router {
    Router::new()
        .route("/health", get(health))
        .route("/livez", get(livez))
        .route("/livez/{check}", get(livez))
        .route("/readyz", get(readyz))
        .route("/readyz/{check}", get(readyz))
        .with_state(api)
}

/// Returns only the routes of etcd's individual checks, such as `/readyz/linearizable_read`. The admin port serves
/// these routes too, but has its own `/readyz`, which needs no quorum.
pub(crate) fn individual_checks(api: Api) -> Router {
    let only = |name: &str| Some(Path(name.to_owned()));
    let live = get(move |api, query| livez(api, only(SERIALIZABLE_CHECK), query));
    let mut router = Router::new().route(&format!("/livez/{SERIALIZABLE_CHECK}"), live);
    for name in [
        CORRUPTION_CHECK,
        SERIALIZABLE_CHECK,
        LINEARIZABLE_CHECK,
        NON_LEARNER_CHECK,
    ] {
        let ready = get(move |api, query| readyz(api, only(name), query));
        router = router.route(&format!("/readyz/{name}"), ready);
    }
    router.with_state(api)
}

async fn livez(State(api): State<Api>, only: CheckNameParam, query: UrlQuery) -> Response {
    let asked = ProbeRequest::new(only, query);
    let status = api.status();
    let mut checks = live_checks(&status);
    if asked.wants(SERIALIZABLE_CHECK) {
        // The liveness check passes while the node is replaying its journal or fetching a snapshot, because a restart
        // would not help.
        let has_state = status.recovered && api.check_state_readable().is_ok();
        let read = if has_state {
            api.check_local_read().await
        } else {
            Ok(())
        };
        checks.push((SERIALIZABLE_CHECK, read));
    }
    asked.respond(checks)
}

async fn readyz(State(api): State<Api>, only: CheckNameParam, query: UrlQuery) -> Response {
    let asked = ProbeRequest::new(only, query);
    let status = api.status();
    let mut checks = live_checks(&status);
    checks.extend(ready_checks(&status, api.ready_lag, api.other_keyspaces.as_deref()));
    let corrupt = !api.alarms_of(AlarmType::Corrupt).is_empty();
    let undamaged = if corrupt { Err(ProbeError::Corrupt) } else { Ok(()) };
    checks.push((CORRUPTION_CHECK, undamaged));
    if asked.wants(SERIALIZABLE_CHECK) {
        checks.push((SERIALIZABLE_CHECK, api.check_local_read().await));
    }
    if asked.wants(LINEARIZABLE_CHECK) {
        checks.push((LINEARIZABLE_CHECK, api.check_linearizable_read().await));
    }
    // Unlike in etcd, a learner serves all calls and therefore counts as ready. It fails the `non_learner` check only
    // when that check is requested individually.
    if status.member(status.node).is_none_or(|member| member.voter) {
        checks.push((NON_LEARNER_CHECK, Ok(())));
    } else if asked.is_single() {
        checks.push((NON_LEARNER_CHECK, Err(ProbeError::Learner)));
    }
    asked.respond(checks)
}

impl Api {
    /// Checks that this node's local state can be read.
    async fn check_local_read(&self) -> Result<(), ProbeError> {
        self.check_state_readable()?;
        let any = Range {
            key: Bytes::from_static(&[0]),
            keys_only: true,
            ..Range::default()
        };
        let (client, until) = (self.response_budget.client(None), Instant::now() + PROBE_TIMEOUT);
        let read = self.read_range(&client, any, Some(until)).await;
        Ok(read.map(drop)?)
    }

    /// Checks that a linearizable read succeeds. Fails immediately if this node already knows that there is no leader
    /// or no quorum.
    async fn check_linearizable_read(&self) -> Result<(), ProbeError> {
        let status = self.status();
        match status.leader {
            None => Err(ProbeError::NoLeader),
            Some(_) if !status.healthy => Err(ProbeError::NoQuorum),
            Some(_) => Ok(self.read_barrier(PROBE_TIMEOUT).await?),
        }
    }
}

async fn health(State(api): State<Api>, Query(asked): Query<Vec<(String, String)>>) -> Response {
    match unhealthy_reason(&api, &asked) {
        None => Json(json!({ "health": "true", "reason": "" })).into_response(),
        Some(reason) => {
            let page = Json(json!({ "health": "false", "reason": reason }));
            (StatusCode::SERVICE_UNAVAILABLE, page).into_response()
        }
    }
}

fn unhealthy_reason(api: &Api, asked: &[(String, String)]) -> Option<String> {
    let asks = |name: &str, value: &str| asked.iter().any(|(key, given)| key == name && given == value);
    let alarms = api.alarms_of(AlarmType::None);
    let mut alarms = alarms.iter().map(|alarm| alarm.alarm().as_str_name());
    if let Some(alarm) = alarms.find(|alarm| !asks("exclude", alarm)) {
        return Some(format!("ALARM {alarm}"));
    }
    let status = api.status();
    let serializable = asks("serializable", "true");
    if let Some(reason) = status.health_errors(serializable).next() {
        return Some(reason);
    }
    match status.leader {
        _ if serializable => None,
        None => Some("RAFT NO LEADER".to_owned()),
        Some(_) if !status.can_commit() => Some("etcdserver: no quorum".to_owned()),
        Some(_) => None,
    }
}
