//! Retention: deletes the objects that no point within `backup.keep` needs.
//!
//! It runs with each listing of the archive. A run ends at the first deletion that fails. What remains is still a valid
//! archive, and the next run continues with it.

pub(super) mod ages;
mod plan;
pub(super) mod purged;

use archive::{Bucket, Damage, History, Point, SegmentName, Timeline, Window};
use tokio::task::JoinSet;
use tracing::info;

use super::chain;
use super::destination::Destination;
use super::error::ArchiverError;
use super::position::Position;
use super::scrub::{self, ScrubObject};
use ages::ObjectAges;
use plan::RetentionPlan;

const MAX_CONCURRENT_DELETIONS: usize = 8;

/// The directories of a history. Bases are deleted first, so that none loses its log.
const DIRECTORIES: [&str; 6] = ["bases", "log", "chain", "sizes", "checksums", "clocks"];

/// The result of a listing of the whole archive.
pub(super) enum Listing {
    /// The end of the archive is not what the archiver knew, so nothing was deleted.
    Differs,
    Matches {
        /// The newest window that remains.
        window: Window,
        objects: Vec<ScrubObject>,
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
    let damage = Damage::exclude(history, &mut timeline).await?;
    // A base that has appeared meanwhile may still wait for the segments before it.
    let known_window = |timeline: &Timeline| {
        timeline
            .archived_ranges()
            .into_iter()
            .rfind(|range| range.from.slot <= known.archived())
    };
    let Some(listed) = known_window(&timeline).filter(|_| known.matches(&timeline)) else {
        return Ok(Listing::Differs);
    };
    let has_moved = known.window.is_some_and(|known| known.start.slot < listed.from.slot.0);
    let objects = scrub::list_objects(&timeline, &damage);
    let (window, error) = match count_old_bases(history, ages, &timeline, &damage).await {
        Ok(old) => {
            let needed = timeline.bases[..old].last().map(|base| base.name);
            let mut plan = plan::plan(timeline, old);
            let bases = damage.objects.bases.iter().map(|base| base.name);
            plan.bases.extend(bases.filter(|base| Some(*base) < needed));
            let segments = damage.objects.segments.iter().map(|segment| segment.name);
            plan.segments
                .extend(segments.filter(|segment| needed.is_some_and(|needed| segment.last <= needed.slot)));
            plan.bases.sort_unstable();
            (
                known_window(&plan.kept).unwrap_or(listed),
                execute(history, &plan, &damage).await.err(),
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
async fn count_old_bases(
    history: &History,
    ages: &ObjectAges,
    timeline: &Timeline,
    damage: &Damage,
) -> Result<usize, ArchiverError> {
    let keys: Vec<_> = timeline.bases.iter().map(|base| history.base_key(base.name)).collect();
    // The age of the first base decides only about the segments and the damaged objects before it.
    let skipped =
        usize::from(plan::plan(timeline.clone(), 1).segments.is_empty() && damage.objects == Timeline::default());
    ages.record_listing(history, &keys[skipped..]).await;
    for (index, key) in keys.iter().enumerate().skip(skipped) {
        if !ages.is_expired(history, key, timeline.bases[index].name.time).await? {
            return Ok(index);
        }
    }
    Ok(keys.len())
}

async fn execute(history: &History, plan: &RetentionPlan, damage: &Damage) -> Result<(), ArchiverError> {
    for base in damage.unrecorded.iter().filter(|base| plan.kept.bases.contains(base)) {
        Damage::record_size(history, *base).await?;
    }
    if let Some(oldest) = plan.kept.bases.first().filter(|_| !plan.bases.is_empty()) {
        // The links go first, so that an interrupted run is continued.
        delete_all(history.bucket(), &chain::keys_before(history, oldest.name.slot).await?).await?;
    }
    delete(history, &plan.bases, &plan.segments).await?;
    if let Some(oldest) = plan.kept.bases.first().filter(|_| !plan.bases.is_empty()) {
        delete_records_before(history, oldest.name).await?;
    }
    // A damaged base keeps its record for as long as it exists.
    let damaged = damage
        .objects
        .bases
        .iter()
        .map(|base| base.name)
        .filter(|base| !plan.bases.contains(base));
    if let Some(oldest) = plan.kept.bases.iter().map(|base| base.name).chain(damaged).min() {
        delete_all(history.bucket(), &damage.keys_before(history, oldest)).await?;
    }
    match plan.kept.bases.last() {
        Some(newest) => remove_partial_uploads(history, newest.name).await,
        None => Ok(()),
    }
}

/// Deletes the descriptors, checksums and other records of the slots before `base`.
async fn delete_records_before(history: &History, base: Point) -> Result<(), ArchiverError> {
    let (bucket, end) = (history.bucket(), format!("{:020}", base.slot.0));
    let expired = history
        .list_base_descriptors()
        .await?
        .into_iter()
        .filter(|copy| *copy < base);
    let mut keys: Vec<_> = expired.map(|copy| history.base_descriptor_key(copy)).collect();
    let backfills = history
        .list_backfills()
        .await?
        .into_iter()
        .filter(|after| *after < base.slot);
    keys.extend(backfills.map(|after| history.backfill_key(after)));
    delete_all(bucket, &keys).await?;
    for directory in ["checksums", "clocks"] {
        let directory = format!("{}/{directory}", history.directory());
        let mut records = bucket.list(&directory, "", |name| Some(name.to_owned())).await?;
        records.retain(|record| record.name < end);
        let keys: Vec<_> = records
            .iter()
            .map(|record| format!("{directory}/{}", record.name))
            .collect();
        delete_all(bucket, &keys).await?;
    }
    Ok(())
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
        let directory = format!("{}/{directory}", history.directory());
        bucket
            .remove_partial_uploads(&directory, move |name| name < newest.as_str())
            .await?;
    }
    Ok(())
}

/// Deletes the bases, and only then the segments.
async fn delete(history: &History, bases: &[Point], segments: &[SegmentName]) -> Result<(), ArchiverError> {
    for base in bases {
        history.bucket().delete(&history.base_key(*base)).await?;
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
        deletions.spawn(async move { bucket.delete(&key).await });
    }
    while let Some(deleted) = deletions.join_next().await {
        deleted.map_err(|_cancelled| ArchiverError::Interrupted)??;
    }
    Ok(())
}
