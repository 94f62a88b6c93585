//! Changes of users and authentication while clients write (U1, U2). This module generates the administrator's
//! requests, and wraps clients' commands with the auth revision as a node does. It also has the reference model that
//! predicts the results of both.

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::machine::auth::{AuthChange, AuthState, ROOT};
use storage::machine::{Command, GuardedCommand, KvError};
use test_common::random::Random;

/// Generates a random request of an administrator. Many of these fail, because a prerequisite is missing or the change
/// was already made.
pub(crate) fn change(random: &mut Random) -> AuthChange {
    let add = |name: &str| AuthChange::AddUser {
        name: name.to_owned(),
        password: String::new(),
    };
    match random.below(8) {
        0 => add(ROOT),
        1 => AuthChange::GrantRole {
            user: ROOT.to_owned(),
            role: ROOT.to_owned(),
        },
        2 | 3 => add("ann"),
        4 => AuthChange::DeleteUser { name: "ann".to_owned() },
        5 | 6 => AuthChange::Enable {
            secret: Bytes::from_static(b"secret"),
        },
        _ => AuthChange::Disable,
    }
}

/// Returns the payload that a node with this auth state proposes for a client that has all permissions.
pub(crate) fn guarded(auth: &AuthState, payload: Bytes) -> Bytes {
    if !auth.enabled {
        return payload;
    }
    let auth = auth.revision;
    Command::Guarded(GuardedCommand { auth, payload }).encode()
}

/// The reference model of the users, according to the log.
#[derive(Debug, Default)]
pub(crate) struct ReferenceUsers {
    enabled: bool,
    /// The number of changes to users and roles. The auth revision is one higher.
    changes: u64,
    names: BTreeSet<String>,
    root_has_role: bool,
}

impl ReferenceUsers {
    /// Returns the client's command, unless the auth state has changed since the command was authorized.
    pub(crate) fn authorize(&self, command: Command) -> Result<Command, KvError> {
        let needs = match &command {
            Command::Put(_) | Command::DeleteRange(_) | Command::LeaseRevoke(_) | Command::Auth(_) => true,
            Command::Txn(txn) => !txn.is_read_only(),
            Command::Guarded(guarded) => {
                if self.enabled && guarded.auth != self.changes + 1 {
                    return Err(KvError::AuthMoved);
                }
                return guarded.command().ok_or(KvError::Malformed);
            }
            _ => false,
        };
        if self.enabled && needs {
            return Err(KvError::AuthMoved);
        }
        Ok(command)
    }

    /// R17: raises the auth revision, if users were ever changed.
    pub(crate) fn jump(&mut self, by: u32) {
        if self.changes > 0 {
            self.changes += u64::from(by);
        }
    }

    /// Applies one of the changes that [`change`] draws.
    pub(crate) fn change(&mut self, change: &AuthChange) -> Result<(), KvError> {
        let changed = match change {
            AuthChange::Enable { .. } => {
                if !self.enabled && !self.names.contains(ROOT) {
                    return Err(KvError::NoRootUser);
                }
                if !self.enabled && !self.root_has_role {
                    return Err(KvError::NoRootRole);
                }
                self.enabled = true;
                // No permission has changed.
                false
            }
            AuthChange::Disable => std::mem::take(&mut self.enabled),
            AuthChange::AddUser { name, .. } => {
                if !self.names.insert(name.clone()) {
                    return Err(KvError::UserExists);
                }
                true
            }
            AuthChange::DeleteUser { name } => {
                if !self.names.remove(name) {
                    return Err(KvError::UserNotFound);
                }
                true
            }
            AuthChange::GrantRole { .. } => {
                if !self.names.contains(ROOT) {
                    return Err(KvError::UserNotFound);
                }
                !std::mem::replace(&mut self.root_has_role, true)
            }
            other => unreachable!("no client asks for {other:?}"),
        };
        self.changes += u64::from(changed);
        Ok(())
    }
}
