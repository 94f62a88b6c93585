//! Timeouts that measure progress: a request fails only if no byte has been sent or received for some time (H11).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::{Bucket, BucketError};

/// The most that the buffers of a connection are assumed to hold. Their content is sent without visible progress.
const SOCKET_BUFFER_BYTES: u64 = 4 << 20;
/// The rate that is assumed for a transfer without visible progress.
const MIN_BYTES_PER_SECOND: u64 = 32 << 10;

tokio::task_local! {
    /// The library passes nothing from a listing or a multipart upload to its HTTP client, but runs both in one task.
    static CURRENT: StallTimer;
}

/// The timer of one request.
#[derive(Clone, Default)]
pub(super) struct StallTimer(Arc<Notify>);

impl StallTimer {
    /// Returns the timer of the request that is being polled.
    pub(super) fn current() -> StallTimer {
        CURRENT.try_with(StallTimer::clone).unwrap_or_default()
    }

    /// Reports progress.
    pub(super) fn restart(&self) {
        self.0.notify_one();
    }
}

impl Bucket {
    /// Runs a request that transfers `bytes` in one call, until it ends or stalls.
    pub(super) async fn request<T>(
        &self,
        key: &str,
        bytes: u64,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, BucketError> {
        let response = self.run_until_stalled(key, self.timeout_for(bytes), request).await?;
        response.map_err(self.failure(key))
    }

    /// Returns how long a transfer of `bytes` may show no progress. A file system shows none at all.
    fn timeout_for(&self, bytes: u64) -> Duration {
        let unobserved = if self.url.is_local() {
            bytes
        } else {
            bytes.min(SOCKET_BUFFER_BYTES)
        };
        self.stall_timeout + Duration::from_secs(unobserved / MIN_BYTES_PER_SECOND)
    }

    /// Runs `work`, and fails if it reports no progress for `timeout`.
    pub(super) async fn run_until_stalled<T>(
        &self,
        key: &str,
        timeout: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, BucketError> {
        let timer = StallTimer::default();
        let mut work = pin!(CURRENT.scope(timer.clone(), work));
        loop {
            tokio::select! {
                biased;
                result = &mut work => return Ok(result),
                () = timer.0.notified() => {}
                () = tokio::time::sleep(timeout) => break,
            }
        }
        let cause = format!("the bucket did not respond within {} s", timeout.as_secs());
        Err(BucketError::stalled(self.url_of(key), cause))
    }
}
