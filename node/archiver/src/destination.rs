//! The buckets of a node, and the limits that logs share when they use them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::{Bucket, BucketOptions, BucketUrl, UrlError};
use parking_lot::Mutex;
use settings::BackupSettings;
use storage::machine::PlacementBackup;
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::access::AccessCheck;
use super::error::ArchiverError;

/// The maximum number of segments in memory. Each has about 4 MiB, and at most as much again when it is compressed.
const MAX_SEGMENTS: usize = 8;
/// The maximum number of bases in progress, each with a buffer of 16 MiB. With two, one large keyspace does not delay
/// all others.
const MAX_BASES: usize = 2;
/// The maximum number of logs that apply retention at a time, each with a listing of its whole archive in memory.
const MAX_RETENTIONS: usize = 2;
/// The maximum number of objects that are read back at a time.
const MAX_SCRUBS: usize = 2;

/// How long a request may make no progress.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The client retries only briefly, because the archiver retries too, and reports the error meanwhile.
const MAX_RETRIES: usize = 2;

/// The leader checks the archive once in this many intervals.
const INTERVALS_PER_CHECK: u32 = 20;

/// The places to which the logs of a node are archived.
pub(super) struct Destinations {
    settings: BackupSettings,
    cluster: Option<Arc<Destination>>,
    /// The keyspaces' own URLs that are in use. Keyspaces with the same URL share a client.
    own: Mutex<BTreeMap<String, Weak<Destination>>>,
    /// One set of limits for all own URLs bounds the memory. The cluster's bucket has another, so that a keyspace's
    /// hanging bucket does not delay it.
    own_limits: Arc<UploadLimits>,
}

impl Destinations {
    pub(super) fn new(settings: &BackupSettings) -> Result<Destinations, UrlError> {
        let cluster = settings.url.as_ref().map(|url| {
            let destination = Destination::new(settings.clone(), PlacementBackup::Cluster, url, Arc::default());
            url.parse::<BucketUrl>().map(|_| Arc::new(destination))
        });
        Ok(Destinations {
            settings: settings.clone(),
            cluster: cluster.transpose()?,
            own: Mutex::default(),
            own_limits: Arc::default(),
        })
    }

    /// Returns the destination of a log with this choice, or `None` if it is not archived.
    pub(super) fn find(&self, choice: &PlacementBackup) -> Option<Arc<Destination>> {
        let url = match choice {
            PlacementBackup::Cluster => return self.cluster.clone(),
            PlacementBackup::None => return None,
            PlacementBackup::Url(url) => url,
        };
        let mut own = self.own.lock();
        own.retain(|_, destination| destination.strong_count() > 0);
        let destination = own.get(url).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (settings, limits) = (self.settings.for_own_url(url), self.own_limits.clone());
            Arc::new(Destination::new(settings, choice.clone(), url, limits))
        });
        own.insert(url.clone(), Arc::downgrade(&destination));
        Some(destination)
    }
}

/// Limits the memory that uploads and listings take.
pub(super) struct UploadLimits {
    pub(super) segments: Permits,
    pub(super) bases: Permits,
    pub(super) retentions: Permits,
    pub(super) scrubs: Permits,
}

impl Default for UploadLimits {
    fn default() -> UploadLimits {
        UploadLimits {
            segments: Permits(Semaphore::new(MAX_SEGMENTS)),
            bases: Permits(Semaphore::new(MAX_BASES)),
            retentions: Permits(Semaphore::new(MAX_RETENTIONS)),
            scrubs: Permits(Semaphore::new(MAX_SCRUBS)),
        }
    }
}

/// The place to which a log is archived.
pub(super) struct Destination {
    pub(super) settings: BackupSettings,
    /// What a placement must say for its keyspace to be archived here.
    pub(super) choice: PlacementBackup,
    pub(super) url: String,
    pub(super) limits: Arc<UploadLimits>,
    pub(super) access: AccessCheck,
    bucket: OnceCell<Bucket>,
}

impl Destination {
    fn new(settings: BackupSettings, choice: PlacementBackup, url: &str, limits: Arc<UploadLimits>) -> Destination {
        Destination {
            settings,
            choice,
            url: url.to_owned(),
            limits,
            access: AccessCheck::default(),
            bucket: OnceCell::new(),
        }
    }

    #[cfg(test)]
    pub(super) fn with_bucket(settings: BackupSettings, choice: PlacementBackup, bucket: &Bucket) -> Destination {
        Destination {
            bucket: bucket.clone().with_stall_timeout(STALL_TIMEOUT).into(),
            ..Destination::new(settings, choice, &bucket.url().to_string(), Arc::default())
        }
    }

    /// Returns how often the leader checks the archive.
    pub(super) fn check_interval(&self) -> Duration {
        self.settings.interval * INTERVALS_PER_CHECK
    }

    /// Returns whether this is a keyspace's own URL.
    pub(super) fn is_own(&self) -> bool {
        self.choice != PlacementBackup::Cluster
    }

    /// Returns the bucket's client. A missing credentials file must not stop the node, so a failure is retried at the
    /// next call.
    pub(super) async fn bucket(&self) -> Result<Bucket, ArchiverError> {
        let open = || async {
            let options = BucketOptions {
                endpoint: self.settings.endpoint.clone(),
                region: self.settings.region.clone(),
                max_retries: Some(MAX_RETRIES),
                state_dir: self.settings.state_dir.clone(),
                ..BucketOptions::default()
            };
            let recipients = self.settings.recipients.clone().unwrap_or_default();
            let bucket = Bucket::open(&self.url.parse()?, &options)?.with_stall_timeout(STALL_TIMEOUT);
            Ok::<_, ArchiverError>(bucket.with_recipients(recipients))
        };
        self.bucket.get_or_try_init(open).await.cloned()
    }

    /// Waits until the rate limit allows `bytes` more.
    pub(super) async fn throttle(&self, bytes: usize) {
        let turn = self
            .settings
            .rate_limit
            .reserve(bytes as u64, Instant::now().into_std());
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

pub(super) async fn exists(bucket: &Bucket, key: &str) -> Result<bool, ArchiverError> {
    Ok(bucket.size(key).await?.is_some())
}
