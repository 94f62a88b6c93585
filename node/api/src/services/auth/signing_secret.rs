//! Creates a new token signing secret for a cluster that was restored from a backup.
//!
//! Reading a backup must not allow anybody to sign tokens, so a backup contains no signing secret (see `seal` in
//! `storage`). The first login creates a new secret and replicates it through the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring::rand::{SecureRandom, SystemRandom};
use storage::machine::auth::{AuthChange, AuthState};
use tonic::Status;

use crate::Api;

/// Generates a random secret.
pub(super) fn generate_secret() -> Result<Bytes, Status> {
    let mut secret = [0; 32];
    let filled = SystemRandom::new().fill(&mut secret);
    filled.map_err(|_| Status::internal("synod: the OS random number generator failed"))?;
    Ok(Bytes::copy_from_slice(&secret))
}

impl Api {
    /// Returns the users and roles, after creating a signing secret if there is none.
    pub(super) async fn ensure_signing_secret(&self, timeout: Duration) -> Result<Arc<AuthState>, Status> {
        let auth = self.inner.store.auth();
        if !auth.enabled || auth.signing_key().is_some() {
            return Ok(auth);
        }
        let secret = generate_secret()?;
        let enable = |api: Api| {
            let secret = secret.clone();
            async move { api.change_users(AuthChange::Enable { secret }, timeout).await }
        };
        self.run_as_node(enable).await?;
        Ok(self.inner.store.auth())
    }
}
