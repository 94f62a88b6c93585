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
use storage::machine::{MaintenancePermits, PermitKind};
use tokio::time::timeout;

use super::{MaintenanceManager, PermitError};
use crate::directory::AdminState;
use crate::http::{drain, require_admin};

/// The old path of these routes, which nodes of every version serve.
pub const PATH: &str = "/v1/absence";

/// The current name of [`PATH`]. The CLI calls the old path, because nodes of every version serve it.
const STANDARD_PATH: &str = "/v1/maintenance";

/// The time within which a node responds to a request for a permit.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum duration of a permit in seconds, so that a forgotten permit cannot block upgrades forever.
const MAX_PERMIT_SECONDS: u64 = 24 * 3600;

/// A request for a maintenance permit.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PermitRequest {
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
pub struct PermitStatus {
    /// The name of the node.
    pub node: String,
    /// The remaining time of the permit.
    pub seconds_left: u64,
    /// How the permit was obtained, and so whether it can still be withdrawn.
    pub kind: PermitKind,
}

pub(crate) fn router(absence: Arc<MaintenanceManager>, pages: &Arc<AdminState>) -> Router {
    let routes = |path: &str| {
        let changes = Router::new()
            .route(path, post(request_permit))
            .route(&format!("{path}/{{node}}"), delete(end));
        require_admin(changes, pages).route(path, get(list))
    };
    let leaves = routes(STANDARD_PATH).merge(routes(PATH)).with_state(absence);
    leaves.merge(drain::intent_router(pages))
}

/// Lists the permits. Without a quorum, it falls back to this node's own copy.
async fn list(State(absence): State<Arc<MaintenanceManager>>) -> Result<Json<Value>, PermitError> {
    let current = timeout(Duration::from_secs(1), absence.read_permits()).await;
    let leaves = current.ok().and_then(Result::ok).or_else(|| absence.cached_permits());
    let leaves = leaves.ok_or_else(super::permits_unknown)?;
    let status = absence.logs.default.status();
    let shown = status.members.iter().filter_map(|member| absence.show(&leaves, member));
    Ok(Json(json!({ "leaves": Vec::from_iter(shown) })))
}

async fn request_permit(
    State(absence): State<Arc<MaintenanceManager>>,
    Json(request): Json<PermitRequest>,
) -> Result<Json<PermitStatus>, PermitError> {
    let seconds = request.seconds;
    if !(1..=MAX_PERMIT_SECONDS).contains(&seconds) {
        return Err(PermitError::Invalid(format!(
            "a maintenance permit lasts from 1 to {MAX_PERMIT_SECONDS} seconds, not {seconds}. Repeat the request to renew it"
        )));
    }
    let kind = match (request.anyway, request.taken) {
        (true, _) => PermitKind::Forced,
        (false, true) => PermitKind::Taken,
        (false, false) => PermitKind::Granted,
    };
    let member = absence.member(&request.node)?;
    let granted = timeout(RESPONSE_TIMEOUT, absence.grant(NodeId(member.node), seconds, kind)).await;
    granted.map_err(|_elapsed| PermitError::Unavailable("the leaders have not answered in time".to_owned()))??;
    let shown = absence
        .cached_permits()
        .and_then(|leaves| absence.show(&leaves, &member));
    let shown =
        shown.ok_or_else(|| PermitError::Unavailable("the permit was ended right after it was granted".to_owned()))?;
    Ok(Json(shown))
}

async fn end(
    State(absence): State<Arc<MaintenanceManager>>,
    Path(node): Path<String>,
) -> Result<Json<Value>, PermitError> {
    let node = NodeId(absence.member(&node)?.node);
    let end = absence.read_permits().await?.end(node);
    absence.end(end, "ended by an administrator").await?;
    Ok(Json(json!({ "outcome": "done" })))
}

impl MaintenanceManager {
    /// Returns the member with this name or number.
    fn member(&self, word: &str) -> Result<MemberStatus, PermitError> {
        let status = self.logs.default.status();
        if status.members.is_empty() {
            return Err(PermitError::Unavailable(
                "this node is starting and does not know the members yet".to_owned(),
            ));
        }
        let is_meant = |member: &&MemberStatus| member.name == word || word.parse() == Ok(member.node);
        status.members.iter().find(is_meant).cloned().ok_or_else(|| {
            let names: Vec<&str> = status.members.iter().map(|member| member.name.as_str()).collect();
            PermitError::UnknownNode(format!("{word} is not a member; the members are {}", names.join(", ")))
        })
    }

    fn show(&self, leaves: &MaintenancePermits, member: &MemberStatus) -> Option<PermitStatus> {
        let node = NodeId(member.node);
        let leave = leaves.nodes.get(&node)?;
        Some(PermitStatus {
            node: member.name.clone(),
            seconds_left: self.remaining(node, leave).as_secs_f64().round() as u64,
            kind: leave.kind,
        })
    }
}

impl IntoResponse for PermitError {
    fn into_response(self) -> Response {
        let (code, again, reason) = match self {
            PermitError::Invalid(reason) => (StatusCode::BAD_REQUEST, false, reason),
            PermitError::UnknownNode(reason) => (StatusCode::NOT_FOUND, false, reason),
            PermitError::Unsupported(reason) => (StatusCode::NOT_IMPLEMENTED, true, reason.to_string()),
            PermitError::Unavailable(reason) => (StatusCode::CONFLICT, true, reason),
        };
        let answer = json!({ "outcome": "refused", "reason": reason, "again": again });
        (code, Json(answer)).into_response()
    }
}
