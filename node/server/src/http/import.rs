//! `/v1/migration`: imports a backup or a live etcd into this log, for `synod snapshot restore --keyspace` and
//! `synod migrate`.
//!
//! `GET` returns the [`ImportInfo`]. `POST` proposes one step ([`StepRequest`]) and returns the progress of the import
//! ([`StepResponse`]). Every step is idempotent. Errors are plain text: after status 503 the step may succeed later or
//! on another node, and after 409 it will not.

use std::sync::Arc;

use admin_api::import::{ImportInfo, StepRequest, StepResponse};
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use base::audit::Outcome;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use engine::requests::RequestError;
use paxos::RejectionReason;
use status::capacity::CapacityError;
use storage::machine::{Command, CopyStep, KvError, LogCommand, MirrorPage, MirrorStep};
use transport::frames::MAX_FRAME;

use super::audit::AuditEntry;
use crate::admin::import::{self, ImportError};
use crate::directory::AdminState;

/// The maximum size of a request body. A larger step would not fit into a frame to a peer.
pub(super) const MAX_BODY_BYTES: usize = MAX_FRAME / 3 * 4;

pub(super) type ErrorResponse = (StatusCode, String);

pub(super) fn router() -> Router<Arc<AdminState>> {
    let step = post(propose).layer(DefaultBodyLimit::max(MAX_BODY_BYTES));
    Router::new()
        .route("/v1/migration", step.get(import_info))
        .route("/v1/migration/rollback", post(roll_back))
        .route("/v1/migration/check", post(check))
        .route("/v1/migration/page", post(page))
        .route("/v1/migration/address/{name}", get(has_address))
}

async fn import_info(State(log): State<Arc<AdminState>>) -> Result<Json<ImportInfo>, ErrorResponse> {
    render(import::read_info(&log))
}

async fn propose(
    State(log): State<Arc<AdminState>>,
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<StepRequest>,
) -> Result<Json<StepResponse>, ErrorResponse> {
    let payload = Bytes::from(STANDARD.decode(request.command).unwrap_or_default());
    match audited_action(&payload) {
        Some(action) => audit.action(action),
        None => audit.skip(),
    }
    let result = import::propose(&log, payload).await;
    if let Ok(Err(rejection)) = &result {
        audit.reason(rejection);
        audit.record(Outcome::Failed);
    }
    render(result)
}

/// Returns the action of a step that begins or ends an import. The many steps in between are not audited.
fn audited_action(payload: &Bytes) -> Option<&'static str> {
    let Ok(LogCommand::Store(Command::Copy(change))) = LogCommand::decode(payload) else {
        return None;
    };
    match change.step {
        CopyStep::Begin { .. } => Some("restore.begin"),
        CopyStep::Open(_) => Some("restore.finish"),
        CopyStep::Mirror(change) => match change.step {
            MirrorStep::Claim(_) => Some("migration.begin"),
            MirrorStep::Open { .. } => Some("migration.finish"),
            MirrorStep::Abandon => Some("migration.abort"),
            _ => None,
        },
        _ => None,
    }
}

async fn has_address(State(log): State<Arc<AdminState>>, Path(name): Path<String>) -> Json<bool> {
    Json(log.others.as_ref().is_none_or(|others| others.names.has_address(&name)))
}

async fn check(State(log): State<Arc<AdminState>>) -> Result<Json<bool>, ErrorResponse> {
    render(import::check(&log).await)
}

async fn page(State(log): State<Arc<AdminState>>, Json(first): Json<Bytes>) -> Result<Json<MirrorPage>, ErrorResponse> {
    render(import::read_page(&log, first).await)
}

async fn roll_back(State(log): State<Arc<AdminState>>) -> Result<Json<i64>, ErrorResponse> {
    render(import::roll_back(&log).await)
}

pub(super) fn render<T>(result: Result<T, ImportError>) -> Result<Json<T>, ErrorResponse> {
    result.map(Json).map_err(|error| match error {
        ImportError::Capacity(error) => capacity_response(error),
        ImportError::Request(error) => request_error_response(error),
        ImportError::Rejected(error) => kv_error_response(error),
        ImportError::UnknownStep => (StatusCode::BAD_REQUEST, error.to_string()),
        ImportError::NotMigrating | ImportError::NotMigrated => (StatusCode::CONFLICT, error.to_string()),
        ImportError::Starting
        | ImportError::StateIncomplete
        | ImportError::StateClosed
        | ImportError::Read(_)
        | ImportError::Task(_) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    })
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

fn request_error_response(failure: RequestError) -> ErrorResponse {
    if failure == RequestError::Refused(RejectionReason::TooLarge) {
        let reason = format!("{failure}. Give every node the same [limits], and repeat the command");
        return (StatusCode::CONFLICT, reason);
    }
    (StatusCode::SERVICE_UNAVAILABLE, failure.to_string())
}

fn kv_error_response(error: KvError) -> ErrorResponse {
    let anew = "Restore under another name or, unless it is `default`, first remove this keyspace with `synod keyspace delete NAME` and \
                `synod keyspace purge NAME`";
    let reason = match error {
        KvError::TooLate | KvError::AuthMoved => return (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        KvError::NotEmpty => format!("the keyspace has data, and a backup is restored only into an empty one. {anew}"),
        KvError::OtherCopy => format!(
            "the restore of another file, or with other flags for its revision or password, has begun in this keyspace, and repeating that command finishes it. {anew}"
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
    use storage::machine::{CopyChange, CopyStep, MirrorChange, MirrorRange, MirrorStep, SourceObservation};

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
        let audit = AuditEntry::new(base::audit::Event::automatic("test", ""));
        propose(State(state), Extension(audit), Json(request))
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
