//! The named admin tokens and the revoked node certificates, which are part of the replicated state of `default`.
//!
//! U6: no backup file has a token, and a restored cluster starts without any of these records. An archived log is
//! therefore replayed on a state that lacks the earlier tokens. To give the same digest and state format there, both
//! depend only on the commands, not on their effects.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use quorum::NodeId;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::apply::StateMachine;
use super::format::StateFormat;
use super::mutant::{StorageMutant, mutated};
use super::parts::StatePart;
use super::progress::SharedState;
use super::reader::Reader;
use super::reply::Reply;
use super::{keys, tagged};
use crate::tables::{TableBatch, Tables, TablesError};

/// What the holder of an admin token may do.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AdminRole {
    /// May make requests that change nothing, such as dry runs.
    Viewer,
    /// May also read all data.
    Backup,
    /// A viewer who may also request maintenance permits, drain nodes and transfer leadership.
    Maintainer,
    /// May do everything.
    Admin,
}

/// A text is not the name of an [`AdminRole`].
#[derive(Copy, Clone, PartialEq, Eq, Debug, Error)]
#[error("the roles are viewer, backup, maintainer and admin")]
pub struct UnknownRoleError;

impl AdminRole {
    /// All roles.
    pub const ALL: &[AdminRole] = &[Self::Viewer, Self::Backup, Self::Maintainer, Self::Admin];

    /// Returns whether this role may do everything that `other` may.
    #[must_use]
    pub fn includes(self, other: AdminRole) -> bool {
        self == other || self == AdminRole::Admin || other == AdminRole::Viewer
    }
}

impl fmt::Display for AdminRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AdminRole::Viewer => "viewer",
            AdminRole::Backup => "backup",
            AdminRole::Maintainer => "maintainer",
            AdminRole::Admin => "admin",
        })
    }
}

impl FromStr for AdminRole {
    type Err = UnknownRoleError;

    fn from_str(text: &str) -> Result<AdminRole, UnknownRoleError> {
        let found = AdminRole::ALL.iter().find(|role| role.to_string() == text);
        found.copied().ok_or(UnknownRoleError)
    }
}

/// A named admin token. Times are in seconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TokenRecord {
    /// The SHA-256 hash of the secret.
    pub hash: [u8; 32],
    /// The role.
    pub role: AdminRole,
    /// The caller who created the token.
    pub created_by: String,
    /// The time of the creation.
    pub created_at: u64,
    /// The time from which the token is rejected, if there is one.
    pub expires_at: Option<u64>,
}

/// The revocation of a node's certificates, or the record of its removal. Times are in seconds since 1970.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeRevocation {
    /// The time of the revocation or removal. A node that is not a member joins only with a certificate whose validity
    /// begins at this time or later.
    pub revoked_at: i64,
    /// Certificates whose validity begins before this time are rejected.
    pub issued_before: i64,
}

impl NodeRevocation {
    /// The value of `issued_before` in the record of a removal.
    pub const NO_CERTIFICATES: i64 = 0;

    /// Returns whether any certificate is revoked.
    #[must_use]
    pub fn covers_certificates(&self) -> bool {
        self.issued_before != Self::NO_CERTIFICATES
    }
}

/// The tokens and the revocations.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AccessRecords {
    /// The tokens by name. A revoked token is removed.
    pub tokens: BTreeMap<String, TokenRecord>,
    /// The nodes with revoked certificates, and those that were removed.
    pub revoked_nodes: BTreeMap<NodeId, NodeRevocation>,
}

impl AccessRecords {
    /// The maximum number of tokens.
    pub const MAX_TOKENS: usize = 1000;
    /// The maximum number of nodes with revoked certificates.
    pub const MAX_REVOKED_NODES: usize = 4096;

    /// Decodes a row of a state. Returns `None` for any other row, and for an invalid one.
    #[must_use]
    pub fn from_row(table_key: &[u8], value: &[u8]) -> Option<AccessRecords> {
        is_access_row(table_key).then(|| tagged::decode_row(table_key, value).ok())?
    }

    /// Applies a command, and returns whether it took effect.
    fn apply(&mut self, command: AccessCommand) -> bool {
        match command {
            AccessCommand::CreateToken { name, token } => {
                let is_free = !self.tokens.contains_key(&name) && self.tokens.len() < Self::MAX_TOKENS;
                if is_free {
                    self.tokens.insert(name, token);
                }
                is_free
            }
            AccessCommand::RevokeToken { name } => self.tokens.remove(&name).is_some(),
            AccessCommand::RevokeNode { node, revocation } => {
                let fits = self.revoked_nodes.contains_key(&node) || self.revoked_nodes.len() < Self::MAX_REVOKED_NODES;
                if fits {
                    self.revoked_nodes.insert(node, revocation);
                }
                fits
            }
            AccessCommand::AllowNode { node } => self.revoked_nodes.remove(&node).is_some(),
        }
    }
}

/// A change of the [`AccessRecords`]. Since format 7. It changes no key, and applies even if the store rejects writes.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccessCommand {
    /// Adds a token, unless its name is taken or there are too many.
    CreateToken {
        /// The name of the token.
        name: String,
        /// The token.
        token: TokenRecord,
    },
    /// Removes a token.
    RevokeToken {
        /// The name of the token.
        name: String,
    },
    /// Adds or replaces the revocation of a node, unless there are too many.
    RevokeNode {
        /// The node.
        node: NodeId,
        /// The revocation.
        revocation: NodeRevocation,
    },
    /// Removes the revocation of a node.
    AllowNode {
        /// The node.
        node: NodeId,
    },
}

/// The records, and whether they have changes that are not in the tables yet.
pub(super) struct AccessState {
    pub(super) records: Arc<AccessRecords>,
    /// Whether the state has the row, which older builds do not understand.
    was_ever_used: bool,
    dirty: bool,
}

impl StatePart for AccessState {
    fn load(tables: &impl Tables) -> Result<AccessState, TablesError> {
        Ok(AccessState {
            records: Arc::new(tagged::load_row(tables, keys::ACCESS)?),
            was_ever_used: tables.get(keys::ACCESS)?.is_some(),
            dirty: false,
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.dirty) {
            batch.put(keys::ACCESS, &tagged::encode_row(&*self.records));
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Rollbacks.required_if(self.was_ever_used)
    }

    fn publish(&self, shared: &SharedState<impl Tables>) {
        shared.publish_access(&self.records);
    }
}

/// Returns whether a row holds the records, which have no meaning in another cluster.
pub(super) fn is_access_row(table_key: &[u8]) -> bool {
    table_key == keys::ACCESS
}

/// U6: returns the value of a row as it is written to a backup, without tokens.
pub(crate) fn remove_tokens<'v>(table_key: &[u8], value: Cow<'v, [u8]>) -> Cow<'v, [u8]> {
    match AccessRecords::from_row(table_key, &value) {
        Some(mut records) if !mutated(StorageMutant::TokensBackedUp) => {
            records.tokens.clear();
            tagged::encode_row(&records).into()
        }
        _ => value,
    }
}

impl<T: Tables> StateMachine<T> {
    pub(super) fn change_access(&mut self, command: AccessCommand) -> Reply {
        self.digest.bytes(&command.encode());
        (self.access.was_ever_used, self.access.dirty) = (true, true);
        let changed = Arc::make_mut(&mut self.access.records).apply(command);
        Reply::Access { changed }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the tokens and revocations as of the applied slot or a later one.
    #[must_use]
    pub fn access(&self) -> Arc<AccessRecords> {
        self.shared().access()
    }
}

#[cfg(test)]
mod tests;
