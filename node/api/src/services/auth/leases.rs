//! Permissions on leases. As in etcd, they derive from the permissions on the lease's keys.
//!
//! | call | permission needed on every key of the lease |
//! |---|---|
//! | keep-alive, revoke, a put that attaches a key | write |
//! | time to live with keys, listing all leases | read |

use bytes::Bytes;
use storage::machine::auth::Access;
use tonic::Status;

use super::guard::{Principal, require};
use crate::Api;
use crate::error::from_state_error;
use crate::reads::scheduling::run_blocking;

impl Api {
    /// Returns the keys that are attached to a lease.
    pub(crate) async fn keys_of_lease(&self, lease: i64) -> Result<Vec<Bytes>, Status> {
        let store = self.inner.store.clone();
        let keys = run_blocking(move || store.lease_keys(lease)).await?;
        keys.map_err(|unread| from_state_error(unread, &self.status()))
    }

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
        let (store, user) = (self.inner.store.clone(), user.to_owned());
        let permitted = run_blocking(move || {
            let auth = store.auth();
            let asker = Principal::new(&user, &auth);
            for lease in leases {
                let keys = store.lease_keys(lease)?;
                if keys.iter().any(|key| asker.check_access(access, key, b"").is_err()) {
                    return Ok(!auth.enabled);
                }
            }
            Ok(true)
        });
        permitted
            .await?
            .map_err(|unread| from_state_error(unread, &self.status()))
    }
}
