//! U9: a node that is behind compares its users and roles with the leader's.
//!
//! Writes and linearizable reads always see the current users. Serializable reads, new watches and downloads rely on
//! the local ones, which stay outdated for as long as a node's disk is full. If no leader responds, the last comparison
//! stands, so these calls need no quorum.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use control::auth_version::AuthVersion;
use engine::auth_query::{self, GuardedQueryError};
use storage::machine::auth::AuthState;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::Api;

/// The timeout for the leader's response, and then for catching up.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a node that is behind compares its users without a request.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(1);

/// The [`generation`] of the local users that the leader has found outdated, or 0.
#[derive(Default)]
pub(crate) struct OutdatedUsers(AtomicU64);

/// Returns a positive number that grows with every change of `auth`. Enabling does not raise the revision.
fn generation(auth: &AuthState) -> u64 {
    (auth.revision << 1) | u64::from(auth.enabled)
}

impl Api {
    /// Fails if this node knows that it has missed a change of users or roles, or that it cannot receive one.
    pub(crate) fn check_users_usable(&self) -> Result<(), Status> {
        if self.status().revoked {
            return Err(Status::unavailable("etcdserver: server stopped"));
        }
        let outdated = self.inner.outdated_users.0.load(Ordering::Relaxed);
        if outdated != 0 && outdated == generation(&self.inner.store.auth()) {
            return Err(Status::unavailable(
                "synod: this member has not applied a change of users or roles yet: use another member",
            ));
        }
        Ok(())
    }

    /// Returns whether a request must wait for [`Api::compare_users`]. Keyspaces without authentication are spared that
    /// round trip; [`Api::monitor_users`] notices if it gets enabled.
    pub(crate) fn must_compare_users(&self) -> bool {
        self.status().may_be_behind() && self.is_auth_enabled()
    }

    /// Compares the local users with the leader's. If they differ, catches up, or else marks them as outdated.
    pub(crate) async fn compare_users(&self) {
        let requests = &self.inner.requests;
        // After a timeout, there is no leader to ask.
        let _ = timeout(
            LEADER_TIMEOUT,
            requests.wait_for_status(|status| !status.awaits_first_leader()),
        )
        .await;
        let (status, auth) = (self.status(), self.inner.store.auth());
        if !status.has_healthy_leader() {
            return;
        }
        let outdated = &self.inner.outdated_users.0;
        match auth_query::send(requests, AuthVersion::of(&auth), Bytes::new(), LEADER_TIMEOUT).await {
            Ok(_) => outdated.store(0, Ordering::Relaxed),
            Err(GuardedQueryError::StaleUsers) => {
                if status.needs_snapshot() || requests.read_barrier(LEADER_TIMEOUT).await.is_err() {
                    outdated.fetch_max(generation(&auth), Ordering::Relaxed);
                }
            }
            Err(GuardedQueryError::Request(_)) => {}
        }
    }

    /// Compares the users whenever this node fails to apply a chosen slot within an interval. It never returns.
    pub(crate) async fn monitor_users(&self) {
        loop {
            self.inner.requests.wait_for_status(|status| status.lag() > 0).await;
            let before = self.status();
            sleep(COMPARISON_INTERVAL).await;
            if self.status().applied < before.applied + before.lag() {
                self.compare_users().await;
            }
        }
    }
}
