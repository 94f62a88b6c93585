//! A new secret for a cluster that came from a backup.
//!
//! A reader of the backup must not be able to sign tokens, so the backup has no signing secret (`storage`: `seal`). The first login makes a
//! new one; it goes through the log, so all nodes have the same.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring::rand::{SecureRandom, SystemRandom};
use storage::machine::auth::{Auth, AuthChange};
use tonic::Status;

use crate::Api;

/// A random secret.
pub(super) fn draw() -> Result<Bytes, Status> {
    let mut secret = [0; 32];
    let filled = SystemRandom::new().fill(&mut secret);
    filled.map_err(|_| Status::internal("synod: the system has no random numbers"))?;
    Ok(Bytes::copy_from_slice(&secret))
}

impl Api {
    /// Users and roles, with a secret that signs tokens.
    pub(super) async fn signing(&self, deadline: Duration) -> Result<Arc<Auth>, Status> {
        let auth = self.inner.store.auth();
        if !auth.enabled || auth.signing_key().is_some() {
            return Ok(auth);
        }
        let secret = draw()?;
        let enable = |api: Api| {
            let secret = secret.clone();
            async move { api.change_users(AuthChange::Enable { secret }, deadline).await }
        };
        self.as_of_now(enable).await?;
        Ok(self.inner.store.auth())
    }
}
