//! Classifies the responses of the admin API.
//!
//! Status 503 means that this node cannot serve the call now. It does not show that the call had no effect, because
//! proxies and the import routes also send it after a timeout. Only a [`FailureBody`] or an authentication challenge
//! shows that.

use admin_api::{FailureBody, FailureOutcome};
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::admin_http::{PLACED_ELSEWHERE, RequestError, TextResponse};

/// Why one endpoint has not served a call.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The cluster rejects the call, so every node would.
    Rejected,
    /// The node has refused the call, and says that it may succeed later or on another node.
    TryLater,
    /// The call has not reached its handler: the node is down, or does not serve the keyspace yet.
    Unavailable,
    /// The call may have taken effect.
    Unknown,
    /// The node's version lacks the route, or a field of the request.
    Unsupported,
    /// The node is outside the keyspace's regions.
    PlacedElsewhere,
    /// The node does not accept the credentials or the form of the request. A node with other settings may.
    Denied,
}

/// The failure of a call at one endpoint.
#[derive(Debug)]
pub struct EndpointFailure {
    pub(super) kind: FailureKind,
    pub(super) reason: String,
}

impl EndpointFailure {
    pub(super) fn unavailable(reason: String) -> EndpointFailure {
        EndpointFailure {
            kind: FailureKind::Unavailable,
            reason,
        }
    }
}

impl From<RequestError> for EndpointFailure {
    fn from(error: RequestError) -> EndpointFailure {
        let kind = match error {
            RequestError::InvalidEndpoint(_)
            | RequestError::InvalidRequest(_)
            | RequestError::Runtime(_)
            | RequestError::Connect { .. } => FailureKind::Unavailable,
            RequestError::Token(_) | RequestError::NoNodeKey(_) | RequestError::NodeKey(_) => FailureKind::Denied,
            _ => FailureKind::Unknown,
        };
        EndpointFailure {
            kind,
            reason: error.to_string(),
        }
    }
}

/// A call has failed.
#[derive(Debug, Error)]
pub enum AdminError {
    /// The cluster has rejected the call permanently.
    #[error("{0}")]
    Rejected(String),
    /// The outcome of a call that is not idempotent is unknown.
    #[error("{0}. The request may have taken effect, so it was not sent again")]
    NotRepeated(String),
    /// No endpoint has decided the call.
    #[error("{}{}", if self.has(FailureKind::TryLater) { "try again later: " } else { "" }, self.reason())]
    AllFailed(Vec<EndpointFailure>),
}

impl AdminError {
    /// Adds that some attempt of the call may have taken effect, unless this error already has that attempt's failure.
    pub(super) fn after_unknown_outcome(self) -> AdminError {
        const NOTE: &str = "earlier attempt of this request may have taken effect";
        match self {
            AdminError::Rejected(reason) => AdminError::Rejected(format!("{reason}. An {NOTE}")),
            error if error.has(FailureKind::Unknown) => error,
            AdminError::AllFailed(mut failures) => {
                let (kind, reason) = (FailureKind::Unknown, format!("an {NOTE}"));
                failures.push(EndpointFailure { kind, reason });
                AdminError::AllFailed(failures)
            }
            error @ AdminError::NotRepeated(_) => error,
        }
    }

    /// Returns whether some endpoint has failed in this way.
    #[must_use]
    pub fn has(&self, kind: FailureKind) -> bool {
        match self {
            AdminError::Rejected(_) => kind == FailureKind::Rejected,
            AdminError::NotRepeated(_) => kind == FailureKind::Unknown,
            AdminError::AllFailed(failures) => failures.iter().any(|failure| failure.kind == kind),
        }
    }

    /// Returns whether all endpoints are outside the keyspace's regions.
    #[must_use]
    pub fn is_placed_elsewhere(&self) -> bool {
        let is_outside = |failure: &EndpointFailure| failure.kind == FailureKind::PlacedElsewhere;
        matches!(self, AdminError::AllFailed(failures) if failures.iter().all(is_outside))
    }

    /// Returns whether the call may be repeated, and may then succeed with the same endpoints and credentials.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, AdminError::AllFailed(_)) && !self.has(FailureKind::Denied) && !self.is_placed_elsewhere()
    }

    /// Returns the distinct reasons, without advice on repeating the call. Those that nodes have stated come first.
    #[must_use]
    pub fn reason(&self) -> String {
        let mut failures = match self {
            AdminError::Rejected(reason) | AdminError::NotRepeated(reason) => return reason.clone(),
            AdminError::AllFailed(failures) => Vec::from_iter(failures),
        };
        failures.sort_by_key(|failure| {
            (
                failure.kind != FailureKind::TryLater,
                failure.kind != FailureKind::Unknown,
            )
        });
        let mut reasons = Vec::new();
        for failure in failures {
            if !reasons.contains(&failure.reason.as_str()) {
                reasons.push(&failure.reason);
            }
        }
        reasons.join("; ")
    }
}

/// Parses a response of `endpoint`.
pub(super) fn parse_response<T: DeserializeOwned>(
    endpoint: &str,
    response: &TextResponse,
) -> Result<T, EndpointFailure> {
    let text = response.body.trim();
    if response.code == 200 {
        return serde_json::from_str(text).map_err(|error| EndpointFailure {
            kind: FailureKind::Unknown,
            reason: format!("{endpoint}: invalid response: {error}"),
        });
    }
    if let Ok(FailureBody { outcome, reason, again }) = serde_json::from_str(text) {
        let kind = match outcome {
            FailureOutcome::Unknown => FailureKind::Unknown,
            FailureOutcome::Refused if again => FailureKind::TryLater,
            FailureOutcome::Refused => FailureKind::Rejected,
        };
        return Err(EndpointFailure { kind, reason });
    }
    let kind = match response.code {
        // An unknown route has no text. This is from a node that has not opened a new keyspace, another port, or a proxy.
        404 if !text.is_empty() => FailureKind::Unavailable,
        404 | 422 => FailureKind::Unsupported,
        409 => FailureKind::Rejected,
        PLACED_ELSEWHERE => FailureKind::PlacedElsewhere,
        500.. if response.is_challenge => FailureKind::Unavailable,
        300..500 => FailureKind::Denied,
        _ => FailureKind::Unknown,
    };
    let reason = match kind {
        FailureKind::Unsupported => {
            let endpoint = endpoint.to_owned();
            RequestError::Unsupported { endpoint }.to_string()
        }
        _ if text.is_empty() => format!("{endpoint}: HTTP status {}", response.code),
        FailureKind::Rejected => text.to_owned(),
        _ => format!("{endpoint}: {text}"),
    };
    Err(EndpointFailure { kind, reason })
}
