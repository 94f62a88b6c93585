//! Removes the archives of purged keyspaces, `backup.keep` after the purge.
//!
//! A purged keyspace has no leader. So the leader of `default` does this in the cluster's bucket, and at a keyspace's own
//! URL the leader of the first keyspace that still uses it. The catalogue forgets a purged keyspace, so the time of the
//! purge is recorded in the keyspace's archive. Other clusters have other directories, even if they have the same name,
//! and are never touched.
//!
//! Only the catalogue decides what is purged, not the replicas on this node. The earlier archive of a keyspace that has
//! got another destination stays: it may be the only one that can be restored.

use archive::{Bucket, Content, History, Timestamp};
use base::audit::{Event, Outcome};
use serde::{Deserialize, Serialize};
use settings::keyspace::DEFAULT;
use tracing::info;

use super::ages::{ObjectAges, ages_key, probe_key};
use super::{DIRECTORIES, delete_all};
use crate::default_log::backup_choice;
use crate::destination::Destination;
use crate::error::ArchiverError;
use crate::source::LogSource;

/// The content of `purged.json`.
#[derive(Serialize, Deserialize)]
struct PurgeRecord {
    /// When a leader noticed the purge.
    unix_millis: i64,
}

/// Returns how many keyspaces this cluster has ever purged, or 0 if another log removes their archives from
/// `destination`.
pub(crate) fn count(source: &LogSource, destination: &Destination) -> u64 {
    let Some(keyspaces) = source.default.catalogue() else {
        return 0;
    };
    let is_responsible = if destination.is_own() {
        let mut served = keyspaces.catalogue.values().filter(|entry| entry.deleted.is_none());
        let first = served.find(|entry| backup_choice(entry) == Some(&destination.choice));
        first.is_some_and(|entry| entry.id == source.settings.cluster_id().0)
    } else {
        source.is_default()
    };
    if !is_responsible {
        return 0;
    }
    keyspaces.issued.saturating_sub(keyspaces.catalogue.len() as u64)
}

/// Records new purges, and removes the archives whose time is up. `own` is the history of `source`. Returns whether
/// none remains.
pub(crate) async fn apply(
    source: &LogSource,
    destination: &Destination,
    own: &History,
    ages: &ObjectAges,
) -> Result<bool, ArchiverError> {
    let _permit = destination.limits.retentions.acquire().await;
    let mut outcome = Ok(true);
    for history in list_absent(source, own).await? {
        let next = remove_if_expired(source, own, &history, ages).await;
        outcome = outcome.and_then(|are_removed| Ok(next? && are_removed));
    }
    outcome
}

/// Returns this cluster's histories whose keyspaces are not in the catalogue.
async fn list_absent(source: &LogSource, own: &History) -> Result<Vec<History>, ArchiverError> {
    let (bucket, own) = (own.bucket(), own.id());
    let ids = History::list_cluster(bucket, &own.cluster, own.cluster_id).await?;
    // The catalogue must be newer than the listing, or a new keyspace would look like a purged one.
    let keyspaces = source.default.current_catalogue().await?;
    let mut histories = Vec::new();
    for id in ids {
        let live = keyspaces.catalogue.get(&id.keyspace);
        if id.keyspace != DEFAULT && live.is_none_or(|live| live.id != id.id) {
            histories.push(source.default.locate(bucket.clone(), id).await?);
        }
    }
    Ok(histories)
}

/// Returns whether the archive is removed.
async fn remove_if_expired(
    source: &LogSource,
    own: &History,
    history: &History,
    ages: &ObjectAges,
) -> Result<bool, ArchiverError> {
    let Some(purged) = time_of_purge(source, history, ages).await? else {
        return Ok(true);
    };
    ages.record_listing(history, &[record_key(history)]).await;
    if !ages.is_expired(own, &record_key(history), purged).await? {
        return Ok(false);
    }
    let bucket = history.bucket();
    for directory in DIRECTORIES {
        empty_directory(bucket, &format!("{}/{directory}", history.directory())).await?;
    }
    // The record is deleted last, so that an interrupted removal is continued.
    for key in [
        probe_key(history),
        ages_key(history),
        history.descriptor_key(),
        record_key(history),
    ] {
        bucket.delete(&key).await?;
    }
    if history.directory() != history.id() {
        empty_directory(bucket, &history.chain_directory()).await?;
    }
    ages.record_listing(history, &[]).await;
    info!(keyspace = %history.id().keyspace, "removed the archive of a purged keyspace");
    Event::automatic("archive.delete", "the retention of a purged keyspace has ended")
        .keyspace(&history.id().keyspace)
        .record(Outcome::Succeeded);
    Ok(true)
}

async fn empty_directory(bucket: &Bucket, directory: &str) -> Result<(), ArchiverError> {
    bucket.remove_partial_uploads(directory, |_| true).await?;
    let objects = bucket.list(directory, "", |name| Some(name.to_owned())).await?;
    let keys = objects.iter().map(|object| format!("{directory}/{}", object.name));
    delete_all(bucket, &Vec::from_iter(keys)).await
}

/// Returns the recorded time of the purge, or records the current time. Returns `None` if the archive was removed,
/// which leaves empty directories in a file system.
async fn time_of_purge(
    source: &LogSource,
    history: &History,
    ages: &ObjectAges,
) -> Result<Option<Timestamp>, ArchiverError> {
    let (bucket, key) = (history.bucket(), record_key(history));
    let stored = history.read_content(&key, None).await?;
    if let Content::Readable(json) = &stored
        && let Ok(record) = serde_json::from_slice::<PurgeRecord>(json)
    {
        return Ok(Some(Timestamp(record.unix_millis)));
    }
    if stored != Content::Missing {
        // The bucket may refuse to replace the record, but still tells its age.
        return Ok(Some(bucket.modified(&key).await?));
    }
    if bucket.size(&history.descriptor_key()).await?.is_none() && history.bases().await?.is_empty() {
        return Ok(None);
    }
    let now = source.now();
    let record = PurgeRecord { unix_millis: now.0 };
    let json = serde_json::to_vec(&record).expect("numbers always serialize");
    bucket.put(&key, json.into()).await?;
    ages.record_write(key);
    Ok(Some(now))
}

/// Returns the key of the record, which is next to the descriptor.
fn record_key(history: &History) -> String {
    format!("{}/purged.json", history.directory())
}
