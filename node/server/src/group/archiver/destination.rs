//! A bucket, and the limits that all logs share when they use it.

use std::time::{Duration, Instant};

use backup::{Bucket, BucketError, BucketOptions, BucketUrl, UrlError};
use settings::BackupSettings;
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};

use super::error::ArchiverError;

/// The maximum number of segments in memory. Each has about 4 MiB, and at most as much again when it is compressed.
const MAX_SEGMENTS: usize = 8;
/// The maximum number of bases in progress, each with a buffer of 16 MiB. With two, one large keyspace does not delay
/// all others.
const MAX_BASES: usize = 2;
/// The maximum number of logs that apply retention at a time, each with a listing of its whole archive in memory.
const MAX_RETENTIONS: usize = 2;

/// The timeout of a request without content, including the client's retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout of a request grows with its size, so that it does not fail at this rate.
const MIN_BYTES_PER_SECOND: usize = 128 << 10;
/// The client retries only briefly, because the archiver retries too, and reports the error meanwhile.
const MAX_RETRIES: usize = 2;

/// The place to which a log is archived. All logs of a node currently have the same one.
pub(super) struct Destination {
    pub(super) settings: BackupSettings,
    url: BucketUrl,
    bucket: OnceCell<Bucket>,
    pub(super) segments: Permits,
    pub(super) bases: Permits,
    pub(super) retentions: Permits,
}

impl Destination {
    pub(super) fn new(settings: BackupSettings) -> Result<Destination, UrlError> {
        Ok(Destination {
            url: settings.url.parse()?,
            settings,
            bucket: OnceCell::new(),
            segments: Permits(Semaphore::new(MAX_SEGMENTS)),
            bases: Permits(Semaphore::new(MAX_BASES)),
            retentions: Permits(Semaphore::new(MAX_RETENTIONS)),
        })
    }

    /// Returns the bucket's client. A missing credentials file must not stop the node, so a failure is retried at the
    /// next call.
    pub(super) async fn bucket(&self) -> Result<Bucket, BucketError> {
        let open = || async {
            let options = BucketOptions {
                endpoint: self.settings.endpoint.clone(),
                region: self.settings.region.clone(),
                max_retries: Some(MAX_RETRIES),
                ..BucketOptions::default()
            };
            Bucket::open(&self.url, &options)
        };
        self.bucket.get_or_try_init(open).await.cloned()
    }

    /// Waits until the rate limit allows `bytes` more.
    pub(super) async fn throttle(&self, bytes: usize) {
        let turn = self.settings.rate_limit.reserve(bytes as u64, Instant::now());
        tokio::time::sleep_until(turn.into()).await;
    }
}

/// Limits how many logs do one kind of work at a time, first come, first served.
pub(super) struct Permits(Semaphore);

impl Permits {
    pub(super) async fn acquire(&self) -> SemaphorePermit<'_> {
        self.0.acquire().await.expect("the semaphore is never closed")
    }
}

/// Runs a request that transfers at most `bytes`, with a timeout.
pub(super) async fn with_timeout<T>(
    bytes: usize,
    request: impl Future<Output = Result<T, BucketError>>,
) -> Result<T, ArchiverError> {
    let timeout = REQUEST_TIMEOUT + Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
    let response = tokio::time::timeout(timeout, request).await;
    Ok(response.map_err(|_elapsed| ArchiverError::Timeout(timeout))??)
}
