//! `/v1/migration` and its old name `/v1/copy`: imports a backup or a live etcd into this log, for
//! `synod snapshot restore --keyspace` and `synod migrate`.
//!
//! `GET` returns the [`ImportInfo`]. `POST` proposes one step ([`StepRequest`]) and returns the progress of the import
//! ([`StepResponse`]). Every step is idempotent. Errors are plain text: after status 503 the step may succeed later or
//! on another node, and after 409 it will not.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use engine::capacity::{CapacityError, LogCapacity, admit_bulk_write};
use engine::peer_versions;
use engine::probes::ProbeError;
use engine::requests::RequestError;
use engine::throttle::RequestCost;
use paxos::RejectionReason;
use serde::{Deserialize, Serialize};
use storage::machine::{
    Alarm, Command, CommandResult, CopyChange, CopyProgress, CopyStep, GuardedCommand, KvError, MirrorPage,
    MirrorRejection, MirrorStep, Reader, Reply,
};
use storage::tables::{RocksTables, TablesError};
use tracing::info;
use transport::frames::MAX_FRAME;
use transport::wire::LOG_RESTORE_SINCE;

use super::{AdminState, require_admin};

/// The path for the steps of an import, in each keyspace.
pub const PATH: &str = "/v1/copy";

/// A `POST` here rolls a migration back. It fences the keyspace, so that clients fail over to their other endpoints.
pub const ROLLBACK_PATH: &str = "/v1/copy/back";

/// A `POST` here is a dry run: it returns an error if import steps would fail. Otherwise it returns whether an import
/// has begun or could begin.
pub const CHECK_PATH: &str = "/v1/copy/check";

/// A `POST` of a key returns the [`MirrorPage`] that starts at that key, while the keyspace is being migrated.
pub const PAGE_PATH: &str = "/v1/copy/page";

/// A `GET` of this path followed by `/NAME`, in `default`, returns whether this node has a host name or port at which
/// clients could reach a keyspace named `NAME`.
pub const ADDRESS_PATH: &str = "/v1/copy/address";

/// The maximum size of a request body. A larger step would not fit into a frame to a peer.
const MAX_BODY_BYTES: usize = MAX_FRAME / 3 * 4;

/// The information that an importing client needs before its first step.
#[derive(Debug, Serialize, Deserialize)]
pub struct ImportInfo {
    /// The maximum size of a key together with its value.
    pub max_request_bytes: usize,
    /// The progress of the import on this node, if one has begun.
    pub copied: Option<CopyProgress>,
    /// The addresses of the clients that have sent requests to this node in the last minute. Recorded only during a
    /// migration.
    pub callers: Vec<IpAddr>,
    /// The disk space of the members, and the quota. Older builds omit this field.
    #[serde(default)]
    pub capacity: LogCapacity,
}

/// The request for one step of an import.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepRequest {
    /// The command for the log, in base64.
    command: String,
}

impl StepRequest {
    /// Creates the request for this step.
    #[must_use]
    pub fn of(change: CopyChange) -> StepRequest {
        let command = STANDARD.encode(Command::Copy(change).encode());
        StepRequest { command }
    }
}

/// The progress of the import after a step, or the reason why a migration step had no effect.
pub type StepResponse = Result<CopyProgress, MirrorRejection>;

type ErrorResponse = (StatusCode, String);

/// Returns the routes under `/v1/migration`, and the same routes under their old name `/v1/copy`. The CLI calls the old
/// paths, because nodes of every version serve them.
pub(super) fn router(pages: &Arc<AdminState>) -> Router<Arc<AdminState>> {
    let routes = |[steps, rollback, precheck, read_page, address]: [&str; 5]| {
        let changes = Router::new()
            .route(steps, post(propose).layer(DefaultBodyLimit::max(MAX_BODY_BYTES)))
            .route(rollback, post(roll_back))
            .route(precheck, post(check))
            .route(read_page, post(page));
        require_admin(changes, pages)
            .route(steps, get(import_info))
            .route(&format!("{address}/{{name}}"), get(has_address))
    };
    let standard = [
        "/v1/migration",
        "/v1/migration/rollback",
        "/v1/migration/check",
        "/v1/migration/page",
        "/v1/migration/address",
    ];
    routes(standard).merge(routes([PATH, ROLLBACK_PATH, CHECK_PATH, PAGE_PATH, ADDRESS_PATH]))
}

async fn import_info(State(pages): State<Arc<AdminState>>) -> Result<Json<ImportInfo>, ErrorResponse> {
    // An incomplete state would report that no import has begun.
    let incomplete = || (StatusCode::SERVICE_UNAVAILABLE, ProbeError::StateIncomplete.to_string());
    if !pages.state.is_complete() {
        return Err(incomplete());
    }
    check_versions(&pages)?;
    let reader = pages.state.reader(&|| false).map_err(|_| incomplete())?;
    Ok(Json(ImportInfo {
        max_request_bytes: pages.largest_request,
        copied: reader.copy_progress().as_deref().cloned(),
        callers: pages.callers.addresses(),
        capacity: LogCapacity::of(&pages.requests.status()),
    }))
}

async fn propose(
    State(pages): State<Arc<AdminState>>,
    Json(proposed): Json<StepRequest>,
) -> Result<Json<StepResponse>, ErrorResponse> {
    let payload = STANDARD.decode(proposed.command).unwrap_or_default().into();
    let Ok(Command::Copy(CopyChange { source, step })) = Command::decode(&payload) else {
        let reason = "this node does not know this import step: use the CLI of the node's version";
        return Err((StatusCode::BAD_REQUEST, reason.to_owned()));
    };
    check_versions(&pages)?;
    if carries_versions(&step) {
        admit_bulk_write(&pages.requests.status(), payload.len() as u64).map_err(capacity_response)?;
    }
    let turn = match cost(&step, payload.len()) {
        Some(cost) => Some(
            pages
                .throttle
                .admit(cost, pages.request_timeout)
                .await
                .map_err(request_error_response)?,
        ),
        None => None,
    };
    let left = turn.as_ref().map_or(pages.request_timeout, |turn| turn.remaining);
    let answer = pages.requests.propose(payload, left).await;
    let copied = match answer
        .map_err(request_error_response)?
        .result
        .map_err(kv_error_response)?
    {
        Reply::Copy(copied) => *copied,
        Reply::Objection(objection) => return Ok(Json(Err(objection))),
        other => unreachable!("{other:?} is not a reply to an import step"),
    };
    if let Some(event) = event(&step) {
        info!(source, copied.revision, copied.versions, copied.open, "{event}");
    }
    Ok(Json(Ok(copied)))
}

async fn has_address(State(pages): State<Arc<AdminState>>, Path(name): Path<String>) -> Json<bool> {
    Json(
        pages
            .others
            .as_ref()
            .is_none_or(|others| others.names.has_address(&name)),
    )
}

async fn check(State(pages): State<Arc<AdminState>>) -> Result<Json<bool>, ErrorResponse> {
    check_versions(&pages)?;
    let is_usable = read_current(&pages, |reader| {
        Ok(reader.copy_progress().is_some() || reader.is_blank()?)
    })
    .await?;
    let alarms = pages.state.alarms();
    for (alarm, error) in [(Alarm::Corrupt, KvError::Corrupt), (Alarm::NoSpace, KvError::NoSpace)] {
        if is_usable && alarms.has(alarm) {
            return Err(kv_error_response(error));
        }
    }
    Ok(Json(is_usable))
}

async fn page(
    State(pages): State<Arc<AdminState>>,
    Json(first): Json<Bytes>,
) -> Result<Json<MirrorPage>, ErrorResponse> {
    let page = read_current(&pages, |reader| {
        let follows = reader
            .copy_progress()
            .is_some_and(|copied| !copied.open && copied.mirror.is_some());
        follows.then(|| reader.mirror_page(first)).transpose()
    });
    let page = page.await?.map(Json);
    page.ok_or_else(|| {
        (
            StatusCode::CONFLICT,
            "the keyspace is not being migrated from an etcd".to_owned(),
        )
    })
}

/// Runs a linearizable read on the state.
async fn read_current<T: Send + 'static>(
    pages: &AdminState,
    read: impl FnOnce(&Reader<RocksTables>) -> Result<T, TablesError> + Send + 'static,
) -> Result<T, ErrorResponse> {
    let unavailable = |reason: String| (StatusCode::SERVICE_UNAVAILABLE, reason);
    let barrier = pages.requests.read_barrier(pages.request_timeout).await;
    barrier.map_err(request_error_response)?;
    let reader = pages.state.reader(&|| false);
    let reader = reader.map_err(|_| unavailable("this node is installing a snapshot, or is stopping".to_owned()))?;
    let read = tokio::task::spawn_blocking(move || read(&reader)).await;
    let read = read.map_err(|error| unavailable(error.to_string()))?;
    read.map_err(|error| unavailable(error.to_string()))
}

/// Rolls the migration back, and returns the keyspace's last revision.
async fn roll_back(State(pages): State<Arc<AdminState>>) -> Result<Json<i64>, ErrorResponse> {
    let (copied, auth) = read_current(&pages, |reader| Ok((reader.copy_progress(), reader.auth().revision))).await?;
    let Some(fence) = copied.and_then(|copied| copied.fence()) else {
        let reason = "the keyspace has not completed a migration from an etcd. Before the switch, use --abort instead";
        return Err((StatusCode::CONFLICT, reason.to_owned()));
    };
    // U2: with authentication enabled, an alarm takes effect only with the current auth revision. The admin port has
    // already authenticated the administrator.
    let payload = Command::Alarm(fence).encode();
    let command = Command::Guarded(GuardedCommand { auth, payload }).encode();
    let answer = pages.requests.propose(command, pages.request_timeout);
    let CommandResult { revision, result } = answer.await.map_err(request_error_response)?;
    result.map_err(kv_error_response)?;
    info!(revision = revision.0, "migration rolled back, keyspace fenced");
    Ok(Json(revision.0))
}

/// Returns whether a step adds data to the store. Other steps must succeed on a full disk too, so that an import can be
/// finished or aborted.
fn carries_versions(step: &CopyStep) -> bool {
    match step {
        CopyStep::Page { .. } => true,
        CopyStep::Mirror(change) => matches!(change.step, MirrorStep::Page(..) | MirrorStep::Changes { .. }),
        _ => false,
    }
}

fn capacity_response(error: CapacityError) -> ErrorResponse {
    if error == CapacityError::Unmeasured {
        return (StatusCode::SERVICE_UNAVAILABLE, error.to_string());
    }
    let reason = format!(
        "the import has stopped, because {error}. Then repeat the command; or get the space back with `synod keyspace delete NAME` and \
         `synod keyspace purge NAME`"
    );
    (StatusCode::CONFLICT, reason)
}

/// Returns the cost of a step for throttling. Pages are throttled like a busy client. Incremental changes are not,
/// because the migration must keep up with its source.
fn cost(step: &CopyStep, bytes: usize) -> Option<RequestCost> {
    let versions = match step {
        CopyStep::Page { versions, .. } => versions,
        CopyStep::Mirror(change) => match &change.step {
            MirrorStep::Page(_, versions) => versions,
            MirrorStep::Compare(_, original) => return Some(RequestCost::Comparison(original.keys)),
            _ => return None,
        },
        _ => return None,
    };
    let keys = versions.len() as u64;
    Some(RequestCost::Page { keys, bytes })
}

/// Returns the log message for a step, if the step is a milestone that administrators may search the log for.
fn event(step: &CopyStep) -> Option<&'static str> {
    match step {
        CopyStep::Begin { .. } => Some("restore from backup started"),
        CopyStep::Open(_) => Some("restore from backup complete"),
        CopyStep::Mirror(change) => match change.step {
            MirrorStep::Claim(_) => Some("migration from etcd started or resumed"),
            MirrorStep::Open { .. } => Some("migration switched over, keyspace opened"),
            MirrorStep::Abandon => Some("migration aborted"),
            _ => None,
        },
        _ => None,
    }
}

fn check_versions(pages: &AdminState) -> Result<(), ErrorResponse> {
    let known = peer_versions::check(
        &pages.requests.status(),
        LOG_RESTORE_SINCE,
        "restores and migrations into a keyspace",
    );
    known.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
}

fn request_error_response(failure: RequestError) -> ErrorResponse {
    if failure == RequestError::Refused(RejectionReason::TooLarge) {
        let reason = format!("{failure}. Give every node the same [limits], and repeat the command");
        return (StatusCode::CONFLICT, reason);
    }
    (StatusCode::SERVICE_UNAVAILABLE, failure.to_string())
}

fn kv_error_response(error: KvError) -> ErrorResponse {
    let anew = "Restore under another name, or first remove this keyspace with `synod keyspace delete NAME` and `synod keyspace purge NAME`";
    let reason = match error {
        KvError::TooLate | KvError::AuthMoved => return (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        KvError::NotEmpty => format!("the keyspace has data, and a backup is restored only into an empty one. {anew}"),
        KvError::OtherCopy => format!(
            "the restore of another file, or with another --bump-revision, has begun in this keyspace, and repeating that command finishes it. {anew}"
        ),
        KvError::NoSpace => format!(
            "{error}: the import needs more space than storage.quota_bytes allows, or an administrator has raised the alarm NOSPACE"
        ),
        KvError::Corrupt => format!("{error}: clear the keyspace's alarm first, with `etcdctl alarm disarm`"),
        error => error.to_string(),
    };
    (StatusCode::CONFLICT, reason)
}

#[cfg(test)]
mod tests {
    use status::{MemberStatus, NodeStatus};
    use storage::machine::{MirrorChange, MirrorRange, SourceObservation};

    use super::*;
    use crate::http::tests::test_state;

    /// Returns the error for a migration step on a node with this disk headroom and quota.
    async fn error_for(step: MirrorStep, headroom: u64, quota: u64) -> ErrorResponse {
        let member = MemberStatus {
            headroom_bytes: Some(headroom),
            ..MemberStatus::default()
        };
        let state = test_state(NodeStatus {
            members: vec![member],
            store_quota_bytes: quota,
            ..NodeStatus::default()
        });
        state.requests.close();
        let step = CopyStep::Mirror(
            MirrorChange {
                turn: 1,
                sighting: SourceObservation::default(),
                step,
            }
            .into(),
        );
        let request = StepRequest::of(CopyChange { source: 1, step });
        propose(State(state), Json(request))
            .await
            .expect_err("there is no core")
    }

    #[tokio::test]
    async fn migration_pages_and_changes_need_free_space_and_quota() {
        let extent = MirrorRange {
            at: 1,
            first: Bytes::new(),
            end: None,
        };
        let changes = MirrorStep::Changes {
            after: 1,
            part: 0,
            versions: Vec::new(),
            more: false,
        };
        // The test has no core, so a step that passes the checks then fails with `Stopping`.
        let proposed = request_error_response(RequestError::Stopping);
        for step in [MirrorStep::Page(extent, Vec::new()), changes] {
            for (headroom, quota, setting) in [(1, 0, "storage.reserve_bytes"), (1 << 30, 1, "storage.quota_bytes")] {
                let (code, message) = error_for(step.clone(), headroom, quota).await;
                assert!(
                    code == StatusCode::CONFLICT && message.contains(setting),
                    "{code}: {message}"
                );
            }
            assert_eq!(error_for(step, 1 << 30, 0).await, proposed);
        }
        assert_eq!(
            error_for(MirrorStep::Abandon, 0, 1).await,
            proposed,
            "an abort needs no space"
        );
    }
}
