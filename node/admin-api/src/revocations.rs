//! Revoked node certificates.

use quorum::NodeId;
use serde::{Deserialize, Serialize};

/// A `GET`, and a `POST` of a [`RevocationRequest`], return every [`RevokedNode`].
pub const PATH: &str = "/v1/revocations";

/// An administrator's request, which is safe to repeat. Times are the starts of certificates' validity periods, as Unix
/// timestamps.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RevocationRequest {
    /// Revokes certificates. Those that are already revoked stay so.
    Revoke {
        /// The node.
        node: NodeId,
        /// Revokes only the certificates from before this time.
        issued_before: Option<i64>,
        /// Whether to disconnect a node that a log needs.
        #[serde(default)]
        force: bool,
    },
    /// Revokes the certificates of a member from before the one that it uses now.
    RevokeOlder {
        /// The member.
        node: NodeId,
        /// Refuses if the certificate in use is from before this time.
        issued_since: Option<i64>,
    },
    /// Accepts certificates again. It revokes none.
    Allow {
        /// The node.
        node: NodeId,
        /// Accepts only the certificates from this time on.
        issued_since: Option<i64>,
    },
}

/// A node with revoked certificates. Times are Unix timestamps.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub struct RevokedNode {
    /// The node.
    pub node: NodeId,
    /// The time of the revocation.
    pub revoked_at: i64,
    /// If set, only the certificates whose validity begins before this time are revoked.
    pub issued_before: Option<i64>,
}
