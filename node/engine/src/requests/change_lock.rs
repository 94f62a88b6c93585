//! The guard that keeps conflicting changes waiting (M1).

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;

/// How long a lock outlives a cancelled proposal, which the leader may have received already. It is below the time for
/// which another change waits for the lock.
const RELEASE_DELAY: Duration = Duration::from_secs(3);

/// Keeps conflicting changes waiting until it is dropped.
pub struct ChangeLock(Arc<dyn Send + Sync>);

/// Keeps a guard for [`RELEASE_DELAY`] after it is dropped itself.
struct DelayedRelease(Option<Arc<dyn Send + Sync>>);

impl ChangeLock {
    /// Wraps a guard that releases the lock when it is dropped.
    pub fn new(guard: impl Send + Sync + 'static) -> ChangeLock {
        ChangeLock(Arc::new(guard))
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
        ChangeLock::new(guard).hold_during(async {}).await;
        assert_eq!(released.try_recv(), Err(TryRecvError::Closed));

        let (guard, mut released) = oneshot::channel::<()>();
        let request = async { ChangeLock::new(guard).hold_during(std::future::pending::<()>()).await };
        tokio::time::timeout(Duration::ZERO, request).await.unwrap_err();
        assert_eq!(released.try_recv(), Err(TryRecvError::Empty));
        released.await.unwrap_err();
    }
}
