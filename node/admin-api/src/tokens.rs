//! Named admin tokens, and the replacement of a token in the nodes' token files.

use serde::{Deserialize, Serialize};
use storage::machine::AdminRole;

/// A `GET` returns the [`TokenList`], and a `POST` of a [`TokenRequest`] returns a [`CreatedToken`]. A `DELETE` of this
/// path followed by `/NAME` revokes a token.
pub const PATH: &str = "/v1/tokens";

/// A `POST` of a [`ReplacementRequest`] returns a [`ReplacementStatus`]. It may be repeated.
pub const REPLACEMENT_PATH: &str = "/v1/token-replacement";

/// How long before its creation a token that expires is accepted, in seconds. Without this bound, a node whose clock is
/// far ahead would create tokens that outlast their lifetime, and one whose clock was reset would accept expired ones.
pub const MAX_CLOCK_SKEW_SECONDS: u64 = 300;

/// A request for a new token.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// The name, which the audit log shows.
    pub name: String,
    /// The role.
    pub role: AdminRole,
    /// The lifetime; `None` for a token that does not expire.
    #[serde(default)]
    pub expires_in_seconds: Option<u64>,
}

/// A token without its hash. Times are in seconds since 1970.
#[derive(Debug, Serialize, Deserialize)]
pub struct TokenStatus {
    /// The name.
    pub name: String,
    /// The role.
    pub role: AdminRole,
    /// The caller who created the token.
    pub created_by: String,
    /// The time of the creation.
    pub created_at: u64,
    /// The time from which the token is rejected, if there is one.
    pub expires_at: Option<u64>,
    /// Whether that time has passed on this node.
    pub expired: bool,
}

/// A new token. No node keeps its secret.
#[derive(Serialize, Deserialize)]
pub struct CreatedToken {
    /// The secret.
    pub secret: String,
    /// The token's other properties.
    #[serde(flatten)]
    pub status: TokenStatus,
}

/// All tokens.
#[derive(Debug, Serialize, Deserialize)]
pub struct TokenList {
    /// The tokens, by name.
    pub tokens: Vec<TokenStatus>,
    /// Whether the list may be outdated, because the node has no quorum.
    pub stale: bool,
}

/// A request to replace a token of the nodes' token files. Both hashes have the form `sha256:HASH`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplacementRequest {
    /// The hash of the token that stops working.
    pub old: String,
    /// The hash of the token that gets its role.
    pub new: String,
}

/// The progress of a replacement that is committed.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReplacementStatus {
    /// The names of the members that may not have applied it.
    pub unconfirmed: Vec<String>,
}
