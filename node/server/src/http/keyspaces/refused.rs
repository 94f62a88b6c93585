//! Why a wish is not granted, and the next step.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use engine::requests::Failure;
use paxos::{Doubt, Refusal};
use serde_json::json;
use settings::keyspace::DEFAULT;
use storage::machine::KvError;
use tracing::info;

use crate::http::LookupError;

/// A refusal.
pub(super) struct Refused {
    /// Whether the same wish may be granted a little later, or by another node.
    pub(super) again: bool,
    pub(super) reason: String,
}

/// The next steps for a keyspace whose log has no quorum.
#[must_use]
pub fn without_quorum(name: &str) -> String {
    format!(
        "`synod status --keyspace {name}` shows the members that are missing: bring them back. If its quorum is lost for good, \
         `synod keyspace delete {name} --accept-risk lost-writes` gives it up, and `synod recover --keyspace {name}` then saves what is left"
    )
}

/// Whether a log has failed for want of a quorum.
pub(super) fn lacks_quorum(failure: Failure) -> bool {
    matches!(
        failure,
        Failure::Refused(Refusal::NoLeader | Refusal::NoQuorum) | Failure::Unknown(Doubt::TimedOut)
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
            "there is no keyspace \"{name}\" in this cluster: `synod keyspace list` shows all, `synod keyspace create` makes one"
        ))
    }

    pub(super) fn default_stays() -> Refused {
        Refused::for_good(
            "the keyspace default is always there, because it has the list of all others. `etcdctl del --prefix ''` removes its keys",
        )
    }

    pub(super) fn deleted(name: &str) -> Refused {
        Refused::for_good(format!(
            "{name} is deleted, and keeps its name and its data for a day. `synod keyspace undelete {name}` has it back; \
             `synod keyspace purge {name}` erases it now, and frees the name"
        ))
    }

    /// This node does not serve the keyspace.
    pub(super) fn unserved(name: &str, reason: &LookupError) -> Refused {
        Refused::for_now(format!(
            "{reason}. Ask another node (--endpoint). If none can do it: {}",
            without_quorum(name)
        ))
    }

    /// The log of this keyspace has not done what was asked.
    pub(super) fn by_log(name: &str, failure: Failure) -> Refused {
        Refused::for_now(if !lacks_quorum(failure) {
            format!("{failure}. Repeat the command, or ask another node (--endpoint)")
        } else if name == DEFAULT {
            format!(
                "the keyspace default, which has the list of keyspaces, has no quorum ({failure}). \
                 `synod status` shows the members that are missing: bring them back, and repeat the command"
            )
        } else {
            format!("{name} has no quorum ({failure}). {}", without_quorum(name))
        })
    }
}

/// Each wish is checked before it is proposed, so the state machine objects only to one that another has overtaken.
impl From<KvError> for Refused {
    fn from(objection: KvError) -> Refused {
        Refused::for_good(format!(
            "another operator has changed this keyspace meanwhile ({objection}): see `synod keyspace list`"
        ))
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let Refused { again, reason } = self;
        info!(%reason, "it is refused");
        let code = if again {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            StatusCode::CONFLICT
        };
        let answer = json!({ "outcome": "refused", "reason": reason, "again": again });
        (code, Json(answer)).into_response()
    }
}
