//! The error responses of the keyspace routes, each with the next step.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use engine::requests::RequestError;
use paxos::{UnknownOutcome, RejectionReason};
use serde_json::json;
use settings::keyspace::DEFAULT;
use storage::machine::KvError;
use tracing::info;

use crate::http::LookupError;

/// The rejection of a keyspace request.
pub(super) struct Refused {
    /// Whether the same request may succeed later or on another node.
    pub(super) again: bool,
    pub(super) reason: String,
}

/// Returns the next steps for a keyspace whose log has no quorum.
#[must_use]
pub fn without_quorum(name: &str) -> String {
    format!(
        "`synod status --keyspace {name}` shows the members that are missing: bring them back. If its quorum is permanently lost, \
         `synod keyspace delete {name} --accept-risk lost-writes` gives it up, and `synod recover --keyspace {name}` then saves what is left"
    )
}

/// Returns whether a request has failed for lack of a quorum.
pub(super) fn lacks_quorum(failure: RequestError) -> bool {
    matches!(
        failure,
        RequestError::Refused(RejectionReason::NoLeader | RejectionReason::NoQuorum) | RequestError::Unknown(UnknownOutcome::TimedOut)
    )
}

impl Refused {
    pub(super) fn for_good(reason: impl ToString) -> Refused {
        Refused {
            again: false,
            reason: reason.to_string(),
        }
    }

    pub(super) fn for_now(reason: impl ToString) -> Refused {
        Refused {
            again: true,
            reason: reason.to_string(),
        }
    }

    pub(super) fn unknown(name: &str) -> Refused {
        Refused::for_good(format!(
            "there is no keyspace \"{name}\" in this cluster: `synod keyspace list` shows all, `synod keyspace create` creates one"
        ))
    }

    pub(super) fn default_stays() -> Refused {
        Refused::for_good(
            "the keyspace default cannot be deleted, because it stores the list of all others. `etcdctl del --prefix ''` removes its keys",
        )
    }

    pub(super) fn deleted(name: &str) -> Refused {
        Refused::for_good(format!(
            "{name} is deleted, and keeps its name and its data for a day. `synod keyspace undelete {name}` restores it; \
             `synod keyspace purge {name}` erases it now, and frees the name"
        ))
    }

    /// Returns the error for a keyspace that this node does not serve.
    pub(super) fn unserved(name: &str, reason: &LookupError) -> Refused {
        Refused::for_now(format!(
            "{reason}. Try another node (--endpoints). If all fail: {}",
            without_quorum(name)
        ))
    }

    /// Returns the error for a request that failed in the log of the keyspace `name`.
    pub(super) fn by_log(name: &str, failure: RequestError) -> Refused {
        Refused::for_now(if !lacks_quorum(failure) {
            format!("{failure}. Repeat the command, or try another node (--endpoints)")
        } else if name == DEFAULT {
            format!(
                "the keyspace default, which stores the list of keyspaces, has no quorum ({failure}). \
                 `synod status` shows the members that are missing: bring them back, and repeat the command"
            )
        } else {
            format!("{name} has no quorum ({failure}). {}", without_quorum(name))
        })
    }
}

/// Each request is validated before it is proposed, so the state machine rejects it only after a concurrent change.
impl From<KvError> for Refused {
    fn from(objection: KvError) -> Refused {
        Refused::for_good(format!(
            "another administrator has changed this keyspace meanwhile ({objection}): see `synod keyspace list`"
        ))
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let Refused { again, reason } = self;
        info!(%reason, "keyspace change rejected");
        let code = if again {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            StatusCode::CONFLICT
        };
        let answer = json!({ "outcome": "refused", "reason": reason, "again": again });
        (code, Json(answer)).into_response()
    }
}
