//! Retention: deletes the objects that no point within `backup.keep` needs.
//!
//! It runs only at times when something expires, so an idle keyspace causes no periodic listing. A run ends at the
//! first deletion that fails. What remains is still a valid archive, and the next run continues with it.

mod plan;
pub(super) mod purged;

use std::time::Duration;

use backup::{Bucket, History, Point, SegmentName, Timeline, Timestamp, Window};
use tokio::task::JoinSet;
use tracing::info;

use super::destination::{Destination, with_timeout};
use super::error::ArchiverError;
use super::position::expiry;

/// The delay after a failed run. A bucket that refuses deletions usually goes on doing so.
const RETRY_DELAY: Duration = Duration::from_secs(3600);

/// The size that the timeout of a complete listing allows for.
const MAX_LISTING_BYTES: usize = 128 << 20;

const MAX_CONCURRENT_DELETIONS: usize = 8;

/// The result of a run.
#[derive(Default)]
pub(super) struct RetentionOutcome {
    /// The newest window that remains.
    pub(super) window: Option<Window>,
    /// When to run again.
    pub(super) due: Option<Timestamp>,
    pub(super) error: Option<ArchiverError>,
}

impl RetentionOutcome {
    fn failed(error: ArchiverError, keep: Duration) -> RetentionOutcome {
        RetentionOutcome {
            window: None,
            due: Some(expiry(Timestamp::now(), keep.min(RETRY_DELAY))),
            error: Some(error),
        }
    }
}

/// Deletes the expired objects of a live keyspace.
pub(super) async fn apply(destination: &Destination, history: &History) -> RetentionOutcome {
    let _permit = destination.limits.retentions.acquire().await;
    let keep = destination.settings.keep;
    let plan = match list(history).await {
        Ok(timeline) => plan::plan(timeline, Timestamp::now().minus(keep)),
        Err(error) => return RetentionOutcome::failed(error, keep),
    };
    let outcome = match delete(history, &plan.bases, &plan.segments).await {
        Ok(()) => RetentionOutcome {
            due: plan.next_cutoff().map(|cutoff| expiry(cutoff, keep)),
            ..RetentionOutcome::default()
        },
        Err(error) => RetentionOutcome::failed(error, keep),
    };
    RetentionOutcome {
        window: plan.kept.windows().pop(),
        ..outcome
    }
}

async fn list(history: &History) -> Result<Timeline, ArchiverError> {
    with_timeout(MAX_LISTING_BYTES, history.timeline()).await
}

/// Deletes the bases, and only then the segments.
async fn delete(history: &History, bases: &[Point], segments: &[SegmentName]) -> Result<(), ArchiverError> {
    for base in bases {
        with_timeout(0, history.bucket().delete(&history.base_key(*base))).await?;
    }
    for some in segments.chunks(MAX_CONCURRENT_DELETIONS) {
        let keys = some.iter().map(|segment| history.segment_key(*segment));
        delete_concurrently(history.bucket(), keys.collect()).await?;
    }
    if bases.len() + segments.len() > 0 {
        let (keyspace, bases, segments) = (&history.id().keyspace, bases.len(), segments.len());
        info!(%keyspace, bases, segments, "deleted expired objects from the archive");
    }
    Ok(())
}

async fn delete_concurrently(bucket: &Bucket, keys: Vec<String>) -> Result<(), ArchiverError> {
    let mut deletions = JoinSet::new();
    for key in keys {
        let bucket = bucket.clone();
        deletions.spawn(async move { with_timeout(0, bucket.delete(&key)).await });
    }
    while let Some(deleted) = deletions.join_next().await {
        deleted.map_err(|_cancelled| ArchiverError::Interrupted)??;
    }
    Ok(())
}
