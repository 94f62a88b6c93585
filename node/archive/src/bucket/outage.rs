//! Repeats requests while the store is unavailable.
//!
//! The library retries only briefly, and not at all once a listing's response has begun.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::BucketError;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// How a command waits for a store that is unavailable.
#[derive(Copy, Clone, Debug)]
pub struct OutagePolicy {
    /// No attempt starts later than this after a request's first failure.
    pub timeout: Duration,
    /// Receives the first error of each outage, and the timeout.
    pub report: fn(&BucketError, Duration),
}

/// The retry state that all requests to one bucket share.
#[derive(Default)]
pub(super) struct OutageRetry {
    policy: Option<OutagePolicy>,
    /// Until the store has responded, a wrong endpoint is more likely than an outage.
    is_enabled: AtomicBool,
    is_reported: AtomicBool,
}

impl OutageRetry {
    pub(super) fn new(policy: Option<OutagePolicy>) -> OutageRetry {
        OutageRetry {
            policy,
            ..OutageRetry::default()
        }
    }

    pub(super) fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Runs an idempotent request.
    pub(super) async fn run<T, F>(&self, request: impl Fn() -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, BucketError>>,
    {
        let mut first_failure = None;
        loop {
            match request().await {
                Ok(response) => {
                    self.record_response();
                    return Ok(response);
                }
                Err(error) => self.wait_to_retry(error, &mut first_failure).await?,
            }
        }
    }

    /// Notes that the store is available.
    pub(super) fn record_response(&self) {
        self.enable();
        self.is_reported.store(false, Ordering::Relaxed);
    }

    /// Waits until a failed request may be repeated, or returns its error.
    pub(super) async fn wait_to_retry(
        &self,
        error: BucketError,
        first_failure: &mut Option<Instant>,
    ) -> Result<(), BucketError> {
        if !error.kind.is_transient() {
            self.record_response();
            return Err(error);
        }
        let waited = first_failure.get_or_insert_with(Instant::now).elapsed();
        let policy = self.policy.filter(|_| self.is_enabled.load(Ordering::Relaxed));
        let Some(policy) = policy.filter(|policy| waited < policy.timeout) else {
            return Err(error);
        };
        if !self.is_reported.swap(true, Ordering::Relaxed) {
            (policy.report)(&error, policy.timeout);
        }
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BucketErrorKind::{self, Denied, ServerError, Throttled, Unreachable};

    /// Returns whether a request succeeds if the store fails with `kind` for that long.
    async fn outlasts(retry: &OutageRetry, kind: BucketErrorKind, seconds: u64) -> bool {
        let end = Instant::now() + Duration::from_secs(seconds);
        let error = || BucketError::new(kind, String::new(), String::new());
        let request = || std::future::ready((Instant::now() >= end).then_some(()).ok_or_else(error));
        retry.run(request).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn only_transient_failures_of_a_known_store_are_retried_until_the_timeout() {
        let timeout = Duration::from_secs(120);
        let retry = OutageRetry::new(Some(OutagePolicy {
            timeout,
            report: |_, _| {},
        }));
        assert!(!outlasts(&retry, Unreachable, 1).await);
        assert!(outlasts(&retry, Unreachable, 0).await);
        for kind in [Unreachable, Throttled, ServerError] {
            assert!(outlasts(&retry, kind, 110).await, "{kind:?}");
            assert!(!outlasts(&retry, kind, 130).await, "{kind:?}");
        }
        assert!(!outlasts(&retry, Denied, 1).await);
    }
}
