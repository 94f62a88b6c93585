//! `/v1/copy`: copies a backup or a live etcd into this log, for `synod snapshot restore --keyspace` and `synod take-over`.
//!
//! `GET` tells the [`Terms`]; `POST` proposes one step ([`Proposed`]) and answers how far the copy is ([`Reached`]). Every step may be
//! repeated. A refusal is a sentence: with status 503 the step may succeed later or at another node, with 409 it will not.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use engine::builds;
use engine::requests::Failure;
use engine::shares::Cost;
use paxos::Refusal;
use serde::{Deserialize, Serialize};
use storage::machine::{Applied, Command, Copied, CopyChange, CopyStep, KvError, MirrorStep, Objection, Reply};
use tracing::info;
use transport::frames::MAX_FRAME;
use transport::wire::COPIES_SINCE;

use super::Pages;

/// The path, in each keyspace.
pub const PATH: &str = "/v1/copy";

/// A `POST` here fences a keyspace that has taken over from an etcd, and sends its clients to their other endpoints.
pub const BACK: &str = "/v1/copy/back";

/// Maximum size of a request: no larger step reaches a peer.
pub(super) const LONGEST: usize = MAX_FRAME / 3 * 4;

/// What a sender must know before the first step.
#[derive(Debug, Serialize, Deserialize)]
pub struct Terms {
    /// The limit of a key with its value.
    pub max_request_bytes: usize,
    /// The progress of the copy at this node, if one has begun.
    pub copied: Option<Copied>,
    /// The clients that have called this node in the last minute, while the keyspace follows a live etcd.
    pub callers: Vec<IpAddr>,
}

/// One step.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proposed {
    /// The command for the log, in base64.
    command: String,
}

impl Proposed {
    /// The request for this step.
    #[must_use]
    pub fn of(change: CopyChange) -> Proposed {
        let command = STANDARD.encode(Command::Copy(change).encode());
        Proposed { command }
    }
}

/// The progress of the copy after a step, or why the step of a mirror had no effect.
pub type Reached = Result<Copied, Objection>;

type Refused = (StatusCode, String);

pub(super) async fn terms(State(pages): State<Arc<Pages>>) -> Result<Json<Terms>, Refused> {
    check_builds(&pages)?;
    Ok(Json(Terms {
        max_request_bytes: pages.largest_request,
        copied: pages.present.copied().as_deref().cloned(),
        callers: pages.callers.lately(),
    }))
}

pub(super) async fn propose(
    State(pages): State<Arc<Pages>>,
    Json(proposed): Json<Proposed>,
) -> Result<Json<Reached>, Refused> {
    let payload = STANDARD.decode(proposed.command).unwrap_or_default().into();
    let Ok(Command::Copy(CopyChange { source, step })) = Command::decode(&payload) else {
        let reason = "this is no step of a copy that this node knows: use the command of the node's build";
        return Err((StatusCode::BAD_REQUEST, reason.to_owned()));
    };
    check_builds(&pages)?;
    let turn = match cost(&step, payload.len()) {
        Some(cost) => Some(
            pages
                .share
                .admit(cost, pages.request_timeout)
                .await
                .map_err(of_failure)?,
        ),
        None => None,
    };
    let left = turn.as_ref().map_or(pages.request_timeout, |turn| turn.left);
    let answer = pages.requests.propose(payload, left).await;
    let copied = match answer.map_err(of_failure)?.result.map_err(of_error)? {
        Reply::Copy(copied) => *copied,
        Reply::Objection(objection) => return Ok(Json(Err(objection))),
        other => unreachable!("{other:?} is no answer to a step of a copy"),
    };
    if let Some(event) = event(&step) {
        info!(source, copied.revision, copied.versions, copied.open, "{event}");
    }
    Ok(Json(Ok(copied)))
}

/// The answer is the keyspace's last revision.
pub(super) async fn hand_back(State(pages): State<Arc<Pages>>) -> Result<Json<i64>, Refused> {
    let Some(fence) = pages.present.copied().and_then(|copied| copied.fence()) else {
        return Err((StatusCode::CONFLICT, "it has not taken over from an etcd".to_owned()));
    };
    let answer = pages
        .requests
        .propose(Command::Alarm(fence).encode(), pages.request_timeout);
    let Applied { revision, result } = answer.await.map_err(of_failure)?;
    result.map_err(of_error)?;
    info!(
        revision = revision.0,
        "an operator sends the keyspace's clients back to etcd"
    );
    Ok(Json(revision.0))
}

/// Pages take turns beside quiet keyspaces, as a busy client does. Changes take none: the copy must keep up with its original.
fn cost(step: &CopyStep, bytes: usize) -> Option<Cost> {
    let versions = match step {
        CopyStep::Page { versions, .. } => versions,
        CopyStep::Mirror(change) => match &change.step {
            MirrorStep::Page(_, versions) => versions,
            MirrorStep::Compare(_, original) => return Some(Cost::Comparison(original.keys)),
            _ => return None,
        },
        _ => return None,
    };
    let keys = versions.len() as u64;
    Some(Cost::Page { keys, bytes })
}

/// The log's line for a step that operators may look for.
fn event(step: &CopyStep) -> Option<&'static str> {
    match step {
        CopyStep::Begin { .. } | CopyStep::Open(_) => Some("an operator restores a backup"),
        CopyStep::Mirror(change) => match change.step {
            MirrorStep::Claim(_) => Some("a command follows a live etcd"),
            MirrorStep::Open { .. } => Some("the keyspace takes the place of a live etcd"),
            MirrorStep::Abandon => Some("an operator gives up the take-over of a live etcd"),
            _ => None,
        },
        _ => None,
    }
}

fn check_builds(pages: &Pages) -> Result<(), Refused> {
    let known = builds::check(
        &pages.requests.status(),
        COPIES_SINCE,
        "restores and take-overs into a keyspace",
    );
    known.map_err(|reason| (StatusCode::SERVICE_UNAVAILABLE, reason))
}

fn of_failure(failure: Failure) -> Refused {
    if failure == Failure::Refused(Refusal::TooLarge) {
        let reason = format!("{failure}. Give every node the same [limits], and repeat the command");
        return (StatusCode::CONFLICT, reason);
    }
    (StatusCode::SERVICE_UNAVAILABLE, failure.to_string())
}

fn of_error(error: KvError) -> Refused {
    let anew = "Restore under another name, or first remove this keyspace with `synod keyspace delete NAME` and `synod keyspace purge NAME`";
    let reason = match error {
        KvError::TooLate => return (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        KvError::NotEmpty => format!("the keyspace has data, and a backup is restored only into an empty one. {anew}"),
        KvError::OtherCopy => format!(
            "the restore of another file, or with another --bump-revision, has begun in this keyspace, and repeating that command finishes it. {anew}"
        ),
        KvError::NoSpace => format!(
            "{error}: the copy needs more room than storage.quota_bytes allows, or an operator has raised the alarm NOSPACE"
        ),
        KvError::Corrupt => format!("{error}: end the keyspace's alarm first, with `etcdctl alarm disarm`"),
        error => error.to_string(),
    };
    (StatusCode::CONFLICT, reason)
}
