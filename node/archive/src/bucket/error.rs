//! Failures of object storage, described without secrets.
//!
//! The library's messages quote response bodies, in which S3 repeats the access key and the session token. So only the
//! status, the error code and the explanation are kept, the last without anything that may be a credential.

use std::error::Error;

use object_store::client::HttpError;
use thiserror::Error;

/// The longest explanation that an error repeats.
const MAX_EXPLANATION_CHARS: usize = 400;
/// The length of an AWS access key, the shortest credential that a provider generates.
const MIN_TOKEN_BYTES: usize = 20;
const REDACTED: &str = "[redacted]";

/// A request to object storage failed, or its client cannot be created.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{url}: {}{}", .cause, .kind.advice())]
pub struct BucketError {
    /// The kind of failure.
    pub kind: BucketErrorKind,
    url: String,
    cause: String,
    is_stall: bool,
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
    /// The object is in a storage class that cannot be read directly.
    ColdStorage,
    /// The server still asked to slow down after all retries.
    Throttled,
    /// The server has an internal error, or a proxy cannot reach it.
    ServerError,
    /// The store does not implement the request.
    Unsupported,
    /// No response arrived.
    Unreachable,
    /// An option or a variable is invalid.
    Misconfigured,
    /// Any other failure.
    Other,
}

impl BucketErrorKind {
    /// Returns whether the same request may succeed later without any change.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self, Self::Throttled | Self::ServerError | Self::Unreachable)
    }

    fn advice(self) -> &'static str {
        match self {
            BucketErrorKind::Denied => ". Access is denied: check the credentials and their permissions",
            BucketErrorKind::NoSuchBucket => ". The bucket does not exist: create it, or correct the URL",
            BucketErrorKind::NotFound => ". The object does not exist",
            BucketErrorKind::ColdStorage => ". Retrieve the object from cold storage with the provider's tools",
            BucketErrorKind::Throttled => ". The server is throttling requests: try again later",
            BucketErrorKind::Unreachable => {
                ". No response: check the endpoint, the network and that credentials are set"
            }
            BucketErrorKind::Misconfigured => ". Check the endpoint, the region and the variables with the credentials",
            BucketErrorKind::ServerError | BucketErrorKind::Unsupported | BucketErrorKind::Other => "",
        }
    }
}

impl BucketError {
    pub(super) fn new(kind: BucketErrorKind, url: String, cause: String) -> BucketError {
        BucketError {
            kind,
            url,
            cause,
            is_stall: false,
        }
    }

    pub(super) fn stalled(url: String, cause: String) -> BucketError {
        BucketError {
            is_stall: true,
            ..BucketError::new(BucketErrorKind::Unreachable, url, cause)
        }
    }

    /// Returns the URL of the request, if it has timed out without progress.
    pub(crate) fn stalled_url(&self) -> Option<&str> {
        self.is_stall.then_some(self.url.as_str())
    }

    /// Describes the failure of a request for `url`.
    pub(super) fn of_request(url: String, error: &object_store::Error, secrets: &[String]) -> BucketError {
        // The library's type for responses is private, so the status is available only as text.
        let text = error.to_string();
        if let Some((status, code)) = status_and_code(&text).or_else(|| Some((batch_status(&text)?, ""))) {
            let mut cause = format!("the server responded with {status} {code}")
                .trim_end()
                .to_owned();
            if let Some(explanation) = explanation(&text) {
                cause += &format!(": {}", redact(&explanation, secrets));
            }
            return BucketError::new(classify(status, code), url, cause);
        }
        if text.contains("redirect without LOCATION") {
            let cause = "the bucket is in another region than --bucket-region, backup.region or AWS_REGION names";
            return BucketError::new(BucketErrorKind::Misconfigured, url, cause.to_owned());
        }
        let denied = |cause: &std::io::Error| cause.kind() == std::io::ErrorKind::PermissionDenied;
        let kind = match error {
            object_store::Error::NotFound { .. } => BucketErrorKind::NotFound,
            object_store::Error::NotImplemented { .. } | object_store::Error::NotSupported { .. } => {
                BucketErrorKind::Unsupported
            }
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

/// Extracts the HTTP status of a deletion that has failed inside a batch, whose own status is that of a success.
pub(super) fn batch_status(text: &str) -> Option<u16> {
    let (_, failure) = text.split_once("Bulk delete request failed")?;
    failure.rsplit_once("(code: ")?.1.get(..3)?.parse().ok()
}

/// Extracts the first line of the server's explanation from a body in XML, JSON or plain text.
fn explanation(text: &str) -> Option<String> {
    let body = text.split_once("status code: ")?.1.split_once(": ")?.1.trim();
    let message = if let Some((_, rest)) = body.split_once("<Message>") {
        let entities = [
            ("&quot;", "\""),
            ("&#34;", "\""),
            ("&apos;", "'"),
            ("&#39;", "'"),
            ("&lt;", "<"),
            ("&gt;", ">"),
            ("&amp;", "&"),
        ];
        let escaped = rest.split('<').next()?.to_owned();
        entities
            .iter()
            .fold(escaped, |text, (entity, plain)| text.replace(entity, plain))
    } else if body.contains(['<', '{']) {
        let json: serde_json::Value = serde_json::from_str(body).ok()?;
        let fields = ["/error/message", "/error_description", "/message"];
        fields
            .iter()
            .find_map(|field| json.pointer(field)?.as_str())?
            .to_owned()
    } else {
        body.to_owned()
    };
    Some(message.trim().lines().next()?.trim_end_matches('.').to_owned())
}

/// Removes the known credentials, and whatever looks like one that the client has fetched by itself.
fn redact(text: &str, secrets: &[String]) -> String {
    let mut text = text.replace(char::is_control, " ");
    let is_token = |word: &&str| {
        let has = |class: fn(&u8) -> bool| word.as_bytes().iter().any(class);
        word.len() >= MIN_TOKEN_BYTES && (has(u8::is_ascii_digit) || !has(u8::is_ascii_lowercase))
    };
    let is_suspect = |word: &&str| {
        word.split(|c: char| !c.is_ascii_alphanumeric())
            .any(|part| is_token(&part))
    };
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/=%_-".contains(c));
    let tokens: Vec<String> = words.filter(is_suspect).map(str::to_owned).collect();
    let mut hidden: Vec<&String> = secrets
        .iter()
        .chain(&tokens)
        .filter(|secret| !secret.is_empty())
        .collect();
    // One credential may contain another.
    hidden.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    for secret in hidden {
        text = text.replace(secret, REDACTED);
    }
    text.chars().take(MAX_EXPLANATION_CHARS).collect()
}

fn classify(status: u16, code: &str) -> BucketErrorKind {
    match (status, code) {
        (_, "NoSuchBucket" | "ContainerNotFound") => BucketErrorKind::NoSuchBucket,
        (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => BucketErrorKind::ColdStorage,
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => BucketErrorKind::Denied,
        (404, _) => BucketErrorKind::NotFound,
        (429, _) | (_, "SlowDown" | "ServerBusy") => BucketErrorKind::Throttled,
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed") => BucketErrorKind::Misconfigured,
        (501, _) | (_, "NotImplemented") => BucketErrorKind::Unsupported,
        (408 | 500.., _) | (_, "RequestTimeout") => BucketErrorKind::ServerError,
        _ => BucketErrorKind::Other,
    }
}
