//! The credentials that a node holds besides its own key. The status is public, so it names only their kinds.

use serde::{Deserialize, Serialize};

/// What a node holds, and what it knows about replaced tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialsStatus {
    /// The credentials that stay valid when the node is removed.
    pub held: Vec<HeldCredential>,
    /// The number of replacements of tokens in the node's state.
    pub token_replacements: usize,
    /// Whether `admin.token_file` lists a token that has been replaced.
    pub lists_replaced_token: bool,
}

/// A kind of credential.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HeldCredential {
    /// `admin.token_file` has a valid token instead of its hash.
    AdminToken,
    /// The node's environment names a token file for commands.
    CommandToken,
    /// Access to a bucket with backups.
    Bucket,
    /// The key of the client port or the admin port, if that is not the node's own.
    ServerKey,
    /// Other private keys beside the node's, such as those of its region's pods.
    OtherKeys,
    /// A kind that a newer release reports.
    #[serde(other)]
    Unknown,
}
