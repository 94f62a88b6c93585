//! Failures of object storage, described without secrets.
//!
//! The library's messages quote response bodies, in which S3 repeats the access key and the session token. So only the
//! status and the error code of a response are kept.

use std::error::Error;

use object_store::client::HttpError;
use thiserror::Error;

/// A request to object storage failed, or its client cannot be created.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{url}: {}{}", .cause, .kind.advice())]
pub struct BucketError {
    /// The kind of failure.
    pub kind: BucketErrorKind,
    url: String,
    cause: String,
}

/// The kinds of [`BucketError`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum BucketErrorKind {
    /// The credentials are wrong, or lack a permission.
    Denied,
    /// The bucket does not exist.
    NoSuchBucket,
    /// The object does not exist.
    NotFound,
    /// The server still asked to slow down after all retries.
    Throttled,
    /// No response arrived.
    Unreachable,
    /// An option or a variable is invalid.
    Misconfigured,
    /// Any other failure.
    Other,
}

impl BucketErrorKind {
    fn advice(self) -> &'static str {
        match self {
            BucketErrorKind::Denied => ". Access is denied: check the credentials and their permissions",
            BucketErrorKind::NoSuchBucket => ". The bucket does not exist: create it, or correct the URL",
            BucketErrorKind::NotFound => ". The object does not exist",
            BucketErrorKind::Throttled => ". The server is throttling requests: try again later",
            BucketErrorKind::Unreachable => {
                ". No response: check the endpoint, the network and that credentials are set"
            }
            BucketErrorKind::Misconfigured => ". Check the endpoint, the region and the variables with the credentials",
            BucketErrorKind::Other => "",
        }
    }
}

impl BucketError {
    pub(super) fn new(kind: BucketErrorKind, url: String, cause: String) -> BucketError {
        BucketError { kind, url, cause }
    }

    /// Describes the failure of a request for `url`.
    pub(super) fn of_request(url: String, error: &object_store::Error) -> BucketError {
        // The library's type for responses is private, so the status is available only as text.
        if let Some((status, code)) = status_and_code(&error.to_string()) {
            let cause = format!("the server responded with {status} {code}");
            return BucketError::new(classify(status, code), url, cause.trim_end().to_owned());
        }
        let denied = |cause: &std::io::Error| cause.kind() == std::io::ErrorKind::PermissionDenied;
        let kind = match error {
            object_store::Error::NotFound { .. } => BucketErrorKind::NotFound,
            _ if causes(error).any(|cause| cause.is::<HttpError>()) => BucketErrorKind::Unreachable,
            _ if causes(error).any(|cause| cause.downcast_ref().is_some_and(denied)) => BucketErrorKind::Denied,
            _ => BucketErrorKind::Other,
        };
        BucketError::new(kind, url, root_cause(error))
    }
}

fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| Error::source(*error))
}

/// Returns the innermost message, up to the first quotation, response body or query, any of which may hold a secret.
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    let text = causes(error).last().unwrap_or(error).to_string();
    let start = text.split(['"', '<', '{', '?', '\n']).next().unwrap_or_default();
    start.trim_end_matches([' ', ':']).to_owned()
}

/// Extracts the HTTP status and the provider's error code from the library's message.
fn status_and_code(text: &str) -> Option<(u16, &str)> {
    let status = text.split_once("status code: ")?.1.get(..3)?.parse().ok()?;
    let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));
    let is_word = |code: &&str| code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
    Some((status, code.map(|(code, _)| code).filter(is_word).unwrap_or_default()))
}

fn classify(status: u16, code: &str) -> BucketErrorKind {
    match (status, code) {
        (_, "NoSuchBucket" | "ContainerNotFound") => BucketErrorKind::NoSuchBucket,
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => BucketErrorKind::Denied,
        (404, _) => BucketErrorKind::NotFound,
        (429, _) | (_, "SlowDown" | "ServerBusy") => BucketErrorKind::Throttled,
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed") => BucketErrorKind::Misconfigured,
        _ => BucketErrorKind::Other,
    }
}
