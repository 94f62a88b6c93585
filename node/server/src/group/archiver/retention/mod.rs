//! Retention: deletes the objects that no point within `backup.keep` needs.
//!
//! It runs with each listing of the archive. A run ends at the first deletion that fails. What remains is still a valid
//! archive, and the next run continues with it.

pub(super) mod ages;
mod plan;
pub(super) mod purged;

use backup::{Bucket, History, Point, SegmentName, Timeline, Window};
use tokio::task::JoinSet;
use tracing::info;

use super::base_sizes::{self, BaseSizes};
use super::chain;
use super::destination::{Destination, with_timeout};
use super::error::ArchiverError;
use super::position::Position;
use ages::ObjectAges;
use plan::RetentionPlan;

const MAX_CONCURRENT_DELETIONS: usize = 8;

/// The directories of a history. Bases are deleted first, so that none loses its log.
const DIRECTORIES: [&str; 4] = ["bases", "log", "chain", "sizes"];

/// The result of a listing of the whole archive.
pub(super) enum Listing {
    /// The end of the archive is not what the archiver knew, so nothing was deleted.
    Differs,
    Matches {
        /// The newest window that remains.
        window: Window,
        objects: usize,
        /// Whether that window has lost points that had not expired.
        has_lost_start: bool,
        /// The reason why expired objects remain.
        error: Option<ArchiverError>,
    },
}

/// Lists the archive of a live keyspace, compares it with what was `known` before, and deletes its expired objects.
pub(super) async fn apply(
    destination: &Destination,
    history: &History,
    ages: &ObjectAges,
    known: &Position,
) -> Result<Listing, ArchiverError> {
    let _permit = destination.limits.retentions.acquire().await;
    let mut timeline = history.timeline().await?;
    let sizes = BaseSizes::exclude_damaged(history, &mut timeline).await?;
    let Some(listed) = timeline.archived_ranges().pop().filter(|_| known.matches(&timeline)) else {
        return Ok(Listing::Differs);
    };
    let has_moved = known.window.is_some_and(|known| known.start.slot < listed.from.slot.0);
    let objects = timeline.bases.len() + timeline.segments.len();
    let (window, error) = match count_old_bases(history, ages, &timeline).await {
        Ok(old) => {
            let needed = timeline.bases[..old].last().map(|base| base.name);
            let mut plan = plan::plan(timeline, old);
            plan.bases
                .extend(sizes.damaged.iter().filter(|base| Some(**base) < needed));
            plan.bases.sort_unstable();
            (
                plan.kept.archived_ranges().pop().unwrap_or(listed),
                execute(history, &plan, &sizes).await.err(),
            )
        }
        Err(error) => (listed, Some(error)),
    };
    let has_lost_start = has_moved && !known.lacks_base() && !ages.seems_expired(listed.from.time);
    Ok(Listing::Matches {
        window,
        objects,
        has_lost_start,
        error,
    })
}

/// Returns the number of bases before the first that is not older than `backup.keep`.
async fn count_old_bases(history: &History, ages: &ObjectAges, timeline: &Timeline) -> Result<usize, ArchiverError> {
    let keys: Vec<_> = timeline.bases.iter().map(|base| history.base_key(base.name)).collect();
    ages.record_listing(history, &keys);
    // The age of the first base decides only about the segments before it.
    let is_first_relevant = !plan::plan(timeline.clone(), 1).segments.is_empty();
    for (index, key) in keys.iter().enumerate().skip(usize::from(!is_first_relevant)) {
        if !ages.is_expired(history, key, timeline.bases[index].name.time).await? {
            return Ok(index);
        }
    }
    Ok(keys.len())
}

async fn execute(history: &History, plan: &RetentionPlan, sizes: &BaseSizes) -> Result<(), ArchiverError> {
    for base in sizes.unrecorded.iter().filter(|base| plan.kept.bases.contains(base)) {
        base_sizes::record(history, *base).await?;
    }
    if let Some(oldest) = plan.kept.bases.first().filter(|_| !plan.bases.is_empty()) {
        // The links go first, so that an interrupted run is continued.
        delete_all(history.bucket(), &chain::keys_before(history, oldest.name.slot).await?).await?;
    }
    delete(history, &plan.bases, &plan.segments).await?;
    // A damaged base keeps its record for as long as it exists.
    let damaged = sizes.damaged.iter().copied().filter(|base| !plan.bases.contains(base));
    if let Some(oldest) = plan.kept.bases.iter().map(|base| base.name).chain(damaged).min() {
        delete_all(history.bucket(), &sizes.keys_before(history, oldest)).await?;
    }
    match plan.kept.bases.last() {
        Some(newest) => remove_partial_uploads(history, newest.name).await,
        None => Ok(()),
    }
}

/// Removes what killed uploaders have left of the objects before `base`. All names begin with a slot.
async fn remove_partial_uploads(history: &History, base: Point) -> Result<(), ArchiverError> {
    let (bucket, key) = (history.bucket(), history.base_key(base));
    // An object store gets only bases in parts.
    let directories = if bucket.url().is_local() {
        &DIRECTORIES[..]
    } else {
        &DIRECTORIES[..1]
    };
    for directory in directories {
        let newest = key.rsplit('/').next().unwrap_or_default().to_owned();
        let directory = format!("{}/{directory}", history.id());
        bucket
            .remove_partial_uploads(&directory, move |name| name < newest.as_str())
            .await?;
    }
    Ok(())
}

/// Deletes the bases, and only then the segments.
async fn delete(history: &History, bases: &[Point], segments: &[SegmentName]) -> Result<(), ArchiverError> {
    for base in bases {
        with_timeout(0, history.bucket().delete(&history.base_key(*base))).await?;
    }
    let keys: Vec<_> = segments.iter().map(|segment| history.segment_key(*segment)).collect();
    delete_all(history.bucket(), &keys).await?;
    if bases.len() + segments.len() > 0 {
        let (keyspace, bases, segments) = (&history.id().keyspace, bases.len(), segments.len());
        info!(%keyspace, bases, segments, "deleted expired objects from the archive");
    }
    Ok(())
}

async fn delete_all(bucket: &Bucket, keys: &[String]) -> Result<(), ArchiverError> {
    for some in keys.chunks(MAX_CONCURRENT_DELETIONS) {
        delete_concurrently(bucket, some.to_vec()).await?;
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
