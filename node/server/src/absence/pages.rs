//! `/v1/maintenance` and its old name `/v1/absence`, on the admin port.
//!
//! * `GET` lists the permits ([`PermitStatus`]), for any client
//! * `POST` requests a permit ([`PermitRequest`])
//! * `DELETE /v1/maintenance/NAME` ends a permit

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use quorum::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use status::MemberStatus;
use storage::machine::{PermitKind, MaintenancePermits};
use tokio::time::timeout;

use super::{Absence, Refused};
use crate::http::{Pages, drain, for_operators};

/// The path of these routes that nodes of every version serve.
pub const PATH: &str = "/v1/absence";

/// The standard name of [`PATH`]. The CLI keeps calling the old one, which nodes of every version serve.
const STANDARD_PATH: &str = "/v1/maintenance";

/// The time within which a node responds to a request for a permit.
pub const ANSWERED_WITHIN: Duration = Duration::from_secs(20);

/// The maximum duration of a permit in seconds, so that a forgotten permit cannot block upgrades forever.
const LONGEST: u64 = 24 * 3600;

/// A request for a maintenance permit.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// The name or number of the node that is to stop.
    pub node: String,
    /// How long the node may be down, in seconds.
    pub seconds: u64,
    /// Whether to grant the permit even if a log needs the node. Also accepted as `force`.
    #[serde(default, alias = "force")]
    pub anyway: bool,
    /// Whether the node will stop without renewing the permit first.
    #[serde(default)]
    pub taken: bool,
}

/// An active maintenance permit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OnLeave {
    /// The name of the node.
    pub node: String,
    /// The remaining time of the permit.
    pub seconds_left: u64,
    /// How the permit was obtained, and so whether it can still be withdrawn.
    pub kind: PermitKind,
}

pub(crate) fn router(absence: Arc<Absence>, pages: &Arc<Pages>) -> Router {
    let routes = |path: &str| {
        let changes = Router::new()
            .route(path, post(ask))
            .route(&format!("{path}/{{node}}"), delete(end));
        for_operators(changes, pages).route(path, get(list))
    };
    let leaves = routes(STANDARD_PATH).merge(routes(PATH)).with_state(absence);
    leaves.merge(drain::intent_router(pages))
}

/// Lists the permits. Without a quorum, it falls back to this node's own copy.
async fn list(State(absence): State<Arc<Absence>>) -> Json<Value> {
    let current = timeout(Duration::from_secs(1), absence.current()).await;
    let leaves = current.ok().and_then(Result::ok).or_else(|| absence.known());
    let leaves = leaves.unwrap_or_default();
    let status = absence.logs.default.status();
    let shown = status.members.iter().filter_map(|member| absence.show(&leaves, member));
    Json(json!({ "leaves": Vec::from_iter(shown) }))
}

async fn ask(State(absence): State<Arc<Absence>>, Json(request): Json<LeaveRequest>) -> Result<Json<OnLeave>, Refused> {
    let seconds = request.seconds;
    if !(1..=LONGEST).contains(&seconds) {
        return Err(Refused::Invalid(format!(
            "a maintenance permit lasts from 1 to {LONGEST} seconds, not {seconds}. Repeat the request to renew it"
        )));
    }
    let kind = match (request.anyway, request.taken) {
        (true, _) => PermitKind::Forced,
        (false, true) => PermitKind::Taken,
        (false, false) => PermitKind::Granted,
    };
    let member = absence.member(&request.node)?;
    let granted = timeout(ANSWERED_WITHIN, absence.grant(NodeId(member.node), seconds, kind)).await;
    granted.map_err(|_elapsed| Refused::NotNow("the leaders have not answered in time".to_owned()))??;
    let shown = absence.known().and_then(|leaves| absence.show(&leaves, &member));
    let shown = shown.ok_or_else(|| Refused::NotNow("the permit was ended right after it was granted".to_owned()))?;
    Ok(Json(shown))
}

async fn end(State(absence): State<Arc<Absence>>, Path(node): Path<String>) -> Result<Json<Value>, Refused> {
    let node = NodeId(absence.member(&node)?.node);
    let end = absence.current().await?.end(node);
    absence.end(end, "ended by an administrator").await?;
    Ok(Json(json!({ "outcome": "done" })))
}

impl Absence {
    /// Returns the member with this name or number.
    fn member(&self, word: &str) -> Result<MemberStatus, Refused> {
        let status = self.logs.default.status();
        if status.members.is_empty() {
            return Err(Refused::NotNow(
                "this node is starting and does not know the members yet".to_owned(),
            ));
        }
        let is_meant = |member: &&MemberStatus| member.name == word || word.parse() == Ok(member.node);
        status.members.iter().find(is_meant).cloned().ok_or_else(|| {
            let names: Vec<&str> = status.members.iter().map(|member| member.name.as_str()).collect();
            Refused::Unknown(format!("{word} is not a member; the members are {}", names.join(", ")))
        })
    }

    fn show(&self, leaves: &MaintenancePermits, member: &MemberStatus) -> Option<OnLeave> {
        let node = NodeId(member.node);
        let leave = leaves.nodes.get(&node)?;
        Some(OnLeave {
            node: member.name.clone(),
            seconds_left: self.left(node, leave).as_secs_f64().round() as u64,
            kind: leave.kind,
        })
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let (code, again, reason) = match self {
            Refused::Invalid(reason) => (StatusCode::BAD_REQUEST, false, reason),
            Refused::Unknown(reason) => (StatusCode::NOT_FOUND, false, reason),
            Refused::Unrecordable(reason) => (StatusCode::NOT_IMPLEMENTED, true, reason.to_string()),
            Refused::NotNow(reason) => (StatusCode::CONFLICT, true, reason),
        };
        let answer = json!({ "outcome": "refused", "reason": reason, "again": again });
        (code, Json(answer)).into_response()
    }
}
