//! Permissions on leases. As in etcd, they derive from the permissions on the lease's keys.
//!
//! | call | permission needed on every key of the lease |
//! |---|---|
//! | keep-alive, revoke, a put that attaches a key | write |
//! | time to live with keys, listing all leases | read |

use std::sync::Arc;

use storage::machine::auth::{Access, AuthState};
use storage::machine::{KeyValueRef, KvError, Page};
use tonic::Status;

use super::guard::require;
use super::read_permissions::ReadPermissions;
use crate::Api;
use crate::error::from_kv_error;
use crate::reads::scheduling::run_blocking;

/// Checks a user's access to the keys of a lease while they are read, and stops the read at the first denial.
#[derive(Clone)]
pub(crate) struct LeaseKeyCheck {
    auth: Arc<AuthState>,
    /// `None` while authentication is disabled.
    user: Option<String>,
    access: Access,
    is_denied: bool,
}

impl LeaseKeyCheck {
    pub(crate) fn new(auth: Arc<AuthState>, user: Option<&str>, access: Access) -> LeaseKeyCheck {
        LeaseKeyCheck {
            user: user.filter(|_| auth.enabled).map(str::to_owned),
            auth,
            access,
            is_denied: false,
        }
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.is_denied
    }

    /// Checks that the keys may be sent to the user. They may be newer than the permissions that they were checked
    /// against, so the call is authorized again if those differ from the `current` ones.
    pub(crate) fn confirm_read(&self, current: &AuthState) -> Result<(), Status> {
        let is_unchanged = match &self.user {
            Some(user) => ReadPermissions::of(&self.auth, user) == ReadPermissions::of(current, user),
            None => !current.enabled,
        };
        if !is_unchanged {
            return Err(from_kv_error(KvError::AuthMoved));
        }
        require(!self.is_denied)
    }
}

impl Page for LeaseKeyCheck {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        if let Some(user) = &self.user {
            self.is_denied |= !self.auth.permits(user, self.access, found.key, b"");
        }
        !self.is_denied
    }

    fn holds(&mut self, _: usize) -> bool {
        true
    }

    fn clear(&mut self) {}
}

impl Api {
    /// Checks that `user` may keep a lease alive. A read barrier is used only if the local state denies access, so a
    /// permitted keep-alive needs no extra round trip.
    pub(crate) async fn check_keep_alive(&self, user: &str, lease: i64) -> Result<(), Status> {
        if self.can_access_lease_keys(user, Access::Write, vec![lease]).await? {
            return Ok(());
        }
        // The permission may just have been granted, or the key deleted, and this node may not have applied that yet.
        self.read_barrier(self.inner.default_timeout).await?;
        require(self.can_access_lease_keys(user, Access::Write, vec![lease]).await?)
    }

    /// Returns whether `user` has `access` to all keys of `leases`.
    pub(super) async fn can_access_lease_keys(
        &self,
        user: &str,
        access: Access,
        leases: Vec<i64>,
    ) -> Result<bool, Status> {
        let store = self.inner.store.clone();
        let mut check = LeaseKeyCheck::new(store.auth(), Some(user), access);
        let is_permitted = run_blocking(move || {
            for lease in leases {
                if store.lease_keys(lease, &mut check, &|| true)?.is_none() {
                    return Ok(false);
                }
            }
            Ok(true)
        });
        is_permitted.await?.map_err(|error| self.state_error(error))
    }
}
