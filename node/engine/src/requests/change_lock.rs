//! The guard that keeps conflicting changes waiting (M1).
//!
//! A change is assessed under a [`ChangeLock`], which is then confirmed (M12). Only the [`ConfirmedLock`] proposes it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use paxos::RiskWaivers;
use quorum::Configuration;
use storage::machine::reply::CommandResult;
use tokio::runtime::Handle;

use super::{ConfigChange, RequestError, RequestHandle};

/// How long a lock outlives a cancelled proposal, which the leader may have received already. It is below the time for
/// which another change waits for the lock.
const RELEASE_DELAY: Duration = Duration::from_secs(3);

/// Keeps conflicting changes waiting until it is dropped.
pub struct ChangeLock {
    guard: Arc<dyn Send + Sync>,
    /// `Shared` makes the lock `Sync`.
    confirmation: Shared<BoxFuture<'static, Result<(), RequestError>>>,
}

/// A lock under which a change may be proposed.
pub struct ConfirmedLock(Arc<dyn Send + Sync>);

/// Keeps a guard for [`RELEASE_DELAY`] after it is dropped itself.
struct DelayedRelease(Option<Arc<dyn Send + Sync>>);

impl ChangeLock {
    /// Wraps a guard that releases the lock when it is dropped. `confirmation` runs when the lock is confirmed.
    pub fn new(
        guard: impl Send + Sync + 'static,
        confirmation: impl Future<Output = Result<(), RequestError>> + Send + 'static,
    ) -> ChangeLock {
        ChangeLock {
            guard: Arc::new(guard),
            confirmation: confirmation.boxed().shared(),
        }
    }

    /// M12: confirms the lock after the assessment.
    ///
    /// # Errors
    /// Fails if a conflicting change may have been made meanwhile, or if a required write barrier has failed (M21).
    pub async fn confirm(self) -> Result<ConfirmedLock, RequestError> {
        self.confirmation.await?;
        Ok(ConfirmedLock(self.guard))
    }
}

impl ConfirmedLock {
    /// Changes the configuration of `log` to the one that was assessed under this lock, and releases the lock.
    ///
    /// # Errors
    /// As [`RequestHandle::reconfigure_unlocked`].
    pub async fn reconfigure(
        self,
        log: &RequestHandle,
        next: Configuration,
        waivers: RiskWaivers,
        timeout: Duration,
    ) -> Result<ConfigChange, RequestError> {
        self.hold_during(log.reconfigure_unlocked(next, waivers, timeout)).await
    }

    /// Proposes a command to `log`.
    ///
    /// # Errors
    /// As [`RequestHandle::propose`].
    pub async fn propose(
        &self,
        log: &RequestHandle,
        command: Bytes,
        timeout: Duration,
    ) -> Result<CommandResult, RequestError> {
        self.hold_during(log.propose(command, timeout)).await
    }

    /// Awaits a proposal. If the caller is cancelled meanwhile, the lock is kept while the proposal takes effect, so
    /// that the next change is assessed against its result.
    pub async fn hold_during<T>(&self, proposal: impl Future<Output = T>) -> T {
        let mut release = DelayedRelease(Some(self.0.clone()));
        let result = proposal.await;
        release.0.take();
        result
    }
}

impl Drop for DelayedRelease {
    fn drop(&mut self) {
        if let (Some(guard), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move {
                tokio::time::sleep(RELEASE_DELAY).await;
                drop(guard);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::{self, error::TryRecvError};

    use super::*;

    #[tokio::test]
    async fn only_a_cancelled_proposal_delays_the_release() {
        let (guard, mut released) = oneshot::channel::<()>();
        ConfirmedLock(Arc::new(guard)).hold_during(async {}).await;
        assert_eq!(released.try_recv(), Err(TryRecvError::Closed));

        let (guard, mut released) = oneshot::channel::<()>();
        let request = async {
            ConfirmedLock(Arc::new(guard))
                .hold_during(std::future::pending::<()>())
                .await
        };
        tokio::time::timeout(Duration::ZERO, request).await.unwrap_err();
        assert_eq!(released.try_recv(), Err(TryRecvError::Empty));
        released.await.unwrap_err();
    }
}
