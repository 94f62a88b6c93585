//! The errors of keyspace requests. Each message includes a suggested fix.

use admin_api::keyspaces::no_quorum_advice;
use control::assessment::Refusal;
use engine::requests::RequestError;
use paxos::{RejectionReason, UnknownOutcome};
use settings::keyspace::DEFAULT;
use storage::machine::KvError;

use crate::directory::LookupError;

/// The failure of a keyspace request.
pub(crate) struct KeyspaceError {
    /// Whether the same request may succeed later or on another node.
    pub(crate) retryable: bool,
    /// Whether the request has failed only because its change lock was not confirmed (M12).
    pub(super) is_lock_lost: bool,
    /// Whether the request, or a part of it, may have taken effect.
    pub(crate) is_outcome_unknown: bool,
    pub(crate) reason: String,
}

/// Returns whether a request has failed for lack of a quorum.
pub(super) fn lacks_quorum(failure: RequestError) -> bool {
    matches!(
        failure,
        RequestError::Refused(RejectionReason::NoLeader | RejectionReason::NoQuorum)
            | RequestError::Unknown(UnknownOutcome::TimedOut)
    )
}

impl KeyspaceError {
    pub(super) fn permanent(reason: impl ToString) -> KeyspaceError {
        KeyspaceError {
            retryable: false,
            is_lock_lost: false,
            is_outcome_unknown: false,
            reason: reason.to_string(),
        }
    }

    /// Returns the error for a change that its assessment does not admit. `command` can accept its risks.
    pub(super) fn refused(refusal: &Refusal, command: &str) -> KeyspaceError {
        KeyspaceError {
            retryable: refusal.is_temporary(),
            ..KeyspaceError::permanent(refusal.with_advice(&format!("the field `accept` over HTTP, or {command}")))
        }
    }

    pub(super) fn temporary(reason: impl ToString) -> KeyspaceError {
        KeyspaceError {
            retryable: true,
            is_lock_lost: false,
            is_outcome_unknown: false,
            reason: reason.to_string(),
        }
    }

    pub(super) fn lock_lost(error: RequestError) -> KeyspaceError {
        KeyspaceError {
            is_lock_lost: error == RequestError::ChangeLockLost,
            ..KeyspaceError::temporary(error)
        }
    }

    pub(super) fn unknown(name: &str) -> KeyspaceError {
        KeyspaceError::permanent(format!(
            "there is no keyspace \"{name}\" in this cluster: `synod keyspace list` shows all, `synod keyspace create` creates one"
        ))
    }

    pub(super) fn default_is_permanent() -> KeyspaceError {
        KeyspaceError::permanent(
            "the keyspace default cannot be deleted, because it stores the list of all others. `etcdctl del --prefix ''` removes its keys",
        )
    }

    pub(super) fn deleted(name: &str) -> KeyspaceError {
        KeyspaceError::permanent(format!(
            "{name} is deleted, and keeps its name and its data for a day. `synod keyspace undelete {name}` restores it; \
             `synod keyspace purge {name}` erases it now, and frees the name"
        ))
    }

    /// Returns the error for a keyspace that this node does not serve.
    pub(super) fn unserved(name: &str, reason: &LookupError) -> KeyspaceError {
        KeyspaceError::temporary(format!(
            "{reason}. Try another node (--endpoints). If all fail: {}",
            no_quorum_advice(name)
        ))
    }

    /// Returns the error for a proposal that failed in the log of the keyspace `name`.
    pub(super) fn proposal_failed(name: &str, failure: RequestError) -> KeyspaceError {
        KeyspaceError::request_failed(name, failure).with_unknown_outcome_if(failure.is_outcome_unknown())
    }

    pub(super) fn with_unknown_outcome_if(mut self, may_have_effect: bool) -> KeyspaceError {
        self.is_outcome_unknown |= may_have_effect && self.retryable;
        self
    }

    /// Records that an earlier attempt may have taken effect. Even a permanent rejection does not rule that out, because
    /// that effect may be its cause.
    pub(super) fn after_unknown_outcome_if(mut self, may_have_effect: bool) -> KeyspaceError {
        self.is_outcome_unknown |= may_have_effect;
        self
    }

    /// Adds what the `earlier` attempt of the same request may have changed, unless this error says the same.
    pub(super) fn after(mut self, earlier: &KeyspaceError) -> KeyspaceError {
        if earlier.is_outcome_unknown && self.reason != earlier.reason {
            self.reason = format!("{}. An earlier attempt has failed too: {}", self.reason, earlier.reason);
        }
        self.after_unknown_outcome_if(earlier.is_outcome_unknown)
    }

    /// Returns the error for a request that failed in the log of the keyspace `name`.
    pub(super) fn request_failed(name: &str, failure: RequestError) -> KeyspaceError {
        KeyspaceError::temporary(if !lacks_quorum(failure) {
            format!("{failure}. Repeat the command, or try another node (--endpoints)")
        } else if name == DEFAULT {
            format!(
                "the keyspace default, which stores the list of keyspaces, has no quorum ({failure}). \
                 `synod status` shows the members that are missing: bring them back, and repeat the command"
            )
        } else {
            format!("{name} has no quorum ({failure}). {}", no_quorum_advice(name))
        })
    }
}

/// Each request is validated before it is proposed, so the state machine rejects it only after a concurrent change.
impl From<KvError> for KeyspaceError {
    fn from(objection: KvError) -> KeyspaceError {
        KeyspaceError::permanent(format!(
            "another administrator has changed this keyspace meanwhile ({objection}): see `synod keyspace list`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use serde_json::Value;

    use super::*;

    #[tokio::test]
    async fn a_proposal_that_may_still_commit_is_not_reported_as_refused() {
        for (failure, outcome) in [
            (RequestError::Unknown(UnknownOutcome::TimedOut), "unknown"),
            (RequestError::Stopping, "unknown"),
            (RequestError::Refused(RejectionReason::NoLeader), "refused"),
        ] {
            let response = KeyspaceError::proposal_failed("orders", failure).into_response();
            assert_eq!(response.status(), 503);
            let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
            assert_eq!(serde_json::from_slice::<Value>(&body).unwrap()["outcome"], outcome);
        }
    }

    #[test]
    fn a_failed_retry_reports_what_the_first_attempt_may_have_changed() {
        for may_have_effect in [false, true] {
            let first = KeyspaceError::temporary("it may reject writes").with_unknown_outcome_if(may_have_effect);
            let error = KeyspaceError::temporary("no quorum").after(&first);
            assert_eq!(error.is_outcome_unknown, may_have_effect);
            assert!(error.reason.starts_with("no quorum"));
            assert_eq!(error.reason.ends_with("it may reject writes"), may_have_effect);
            let error = KeyspaceError::permanent("it is deleted").after(&first);
            assert_eq!((error.is_outcome_unknown, error.retryable), (may_have_effect, false));
        }
    }
}
