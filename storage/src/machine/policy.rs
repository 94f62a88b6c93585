//! The policy of a keyspace: whether it requires its own client CA, and its size limit.
//!
//! The policy is a row of the keyspace's own state. So every replica, backup and archive that has the keys also has the
//! policy, and a rollback leaves it unchanged. The state machine only stores it; the nodes enforce it.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

use super::apply::StateMachine;
use super::format::StateFormat;
use super::parts::StatePart;
use super::progress::SharedState;
use super::reader::Reader;
use super::reply::Reply;
use super::{keys, tagged};
use crate::tables::{TableBatch, Tables, TablesError};

/// Whether the clients of a keyspace need a certificate from the keyspace's own CA.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ClientCaRequirement {
    /// No requirement was ever recorded.
    #[default]
    Unset,
    /// An administrator or a restore has required a CA, which no replica has loaded yet.
    Pending,
    /// A CA is required, and a replica has had its file.
    Installed,
    /// An administrator has dropped the requirement.
    Dropped,
}

impl ClientCaRequirement {
    /// Returns whether only the clients of the keyspace's own CA may be served.
    #[must_use]
    pub fn is_required(self) -> bool {
        matches!(self, ClientCaRequirement::Pending | ClientCaRequirement::Installed)
    }
}

/// The restrictions on the clients of a keyspace.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyspacePolicy {
    /// The requirement of an own client CA.
    pub client_ca: ClientCaRequirement,
    /// The size of the store, in bytes, above which clients cannot add data.
    pub size_limit: Option<NonZeroU64>,
}

impl KeyspacePolicy {
    /// Decodes a row of a snapshot. Returns `None` if it is another row.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the row is invalid.
    pub fn from_row(table_key: &[u8], value: &[u8]) -> Result<Option<KeyspacePolicy>, TablesError> {
        let is_policy = table_key == keys::POLICY;
        is_policy.then(|| tagged::decode_row(table_key, value)).transpose()
    }

    /// Returns the row for the keyspace `default` of a new cluster, which cannot have its own CA.
    pub(super) fn bootstrap_row(mut self) -> Option<Vec<u8>> {
        self.client_ca = ClientCaRequirement::Unset;
        self.is_set().then(|| tagged::encode_row(&self))
    }

    /// Returns whether the state has a row for this policy.
    pub(super) fn is_set(self) -> bool {
        self != KeyspacePolicy::default()
    }

    fn apply(&mut self, command: PolicyCommand) {
        match command {
            PolicyCommand::LimitSize(bytes) => self.size_limit = bytes,
            PolicyCommand::DropClientCa => self.client_ca = ClientCaRequirement::Dropped,
            PolicyCommand::RequireClientCa if !self.client_ca.is_required() => {
                self.client_ca = ClientCaRequirement::Pending;
            }
            PolicyCommand::ReplaceClientCa { expected, new } if self.client_ca == expected => self.client_ca = new,
            PolicyCommand::RequireClientCa | PolicyCommand::ReplaceClientCa { .. } => {}
        }
    }
}

/// A command that changes the policy. Since format 8. It changes no key, and applies even if the store rejects writes.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PolicyCommand {
    /// Sets or removes the size limit.
    LimitSize(Option<NonZeroU64>),
    /// Requires an own client CA.
    RequireClientCa,
    /// Drops that requirement.
    DropClientCa,
    /// Compares and swaps the requirement, so that a node with an outdated state cannot undo a newer change.
    ReplaceClientCa {
        /// The requirement on which the node has based its decision.
        expected: ClientCaRequirement,
        /// The new requirement.
        new: ClientCaRequirement,
    },
}

/// The policy, and whether it has changes that are not in the tables yet.
pub(super) struct PolicyState {
    pub(super) current: KeyspacePolicy,
    /// Whether the policy has changed since the state was opened.
    has_changed: bool,
    dirty: bool,
}

impl StatePart for PolicyState {
    fn load(tables: &impl Tables) -> Result<PolicyState, TablesError> {
        let current = tagged::load_row(tables, keys::POLICY)?;
        Ok(PolicyState {
            current,
            has_changed: false,
            dirty: false,
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if !std::mem::take(&mut self.dirty) {
            return;
        }
        if self.current.is_set() {
            batch.put(keys::POLICY, &tagged::encode_row(&self.current));
        } else {
            batch.delete(keys::POLICY);
        }
    }

    fn min_format(&self) -> StateFormat {
        if self.current.is_set() {
            StateFormat::Policies
        } else {
            StateFormat::AFTER_USE.required_if(self.has_changed)
        }
    }

    fn publish(&self, shared: &SharedState<impl Tables>) {
        shared.publish_policy(self.current);
    }
}

impl<T: Tables> StateMachine<T> {
    pub(super) fn change_policy(&mut self, command: PolicyCommand) -> Reply {
        let before = self.policy.current;
        self.policy.current.apply(command);
        let changed = self.policy.current != before;
        if changed {
            self.digest.bytes(&tagged::encode_row(&self.policy.current));
            self.policy.dirty = true;
            self.policy.has_changed = true;
        }
        Reply::Policy { changed }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the policy as of the applied slot or a later one.
    #[must_use]
    pub fn policy(&self) -> KeyspacePolicy {
        self.shared().policy()
    }
}

#[cfg(test)]
mod tests;
