//! Reads the list of keyspaces from the archive of `default`, for commands that must also work without a cluster.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use archive::{ArchiveReader, BucketUrl, Catalogue, History, HistoryId};
use settings::keyspace::DEFAULT;
use storage::machine::Keyspaces;

use super::expected::ExpectedHistory;
use super::live::{describe_successor, is_same_archive};
use super::progress::ProgressDisplay;
use crate::work_directory::work_directory;

/// The catalogue is a part of the state of `default`, whose size must not delay a listing.
const MAX_LISTING_BYTES: u64 = 64 << 20;
const MAX_LISTING_SEGMENTS: usize = 2000;

/// Replays the latest state of `default` if that is cheap, and returns its catalogue. Nothing may be decided from the
/// lack of it.
pub(super) fn read_for_listing(reader: &ArchiveReader, default: &History) -> Result<Arc<Keyspaces>> {
    let mut needed = reader.block_on(default.recent_timeline())?;
    needed.bases = needed.bases.pop().into_iter().collect();
    ensure!(
        needed.bytes() <= MAX_LISTING_BYTES && needed.segments.len() <= MAX_LISTING_SEGMENTS,
        "it is too large for this command; `synod backup verify` reads it"
    );
    let dir = work_directory(None)?;
    Ok(reader.latest_settings(default, dir.path())?.keyspaces)
}

/// Returns the last catalogue of the cluster of `id`, or `None` if `default` is not at this URL.
pub(super) fn read_last(reader: &ArchiveReader, id: &HistoryId, work_dir: Option<&Path>) -> Result<Option<Catalogue>> {
    let is_default = |one: &History| one.id().keyspace == DEFAULT && one.id().cluster_id == id.cluster_id;
    let Some(default) = reader.histories()?.into_iter().find(is_default) else {
        return Ok(None);
    };
    eprintln!("reading the archive of default, which has the last placement of each keyspace");
    let (dir, mut display) = (work_directory(work_dir)?, ProgressDisplay::new(DEFAULT));
    let catalogue = reader.latest_catalogue(&default, dir.path(), &mut |progress| display.show(progress))?;
    Ok(Some(catalogue))
}

/// Like [`LiveCluster::successor`](super::live::LiveCluster::successor), according to the catalogue that the cluster of
/// `id` has archived at `url`.
pub(super) fn find_successor(keyspaces: &Keyspaces, url: &BucketUrl, id: &HistoryId) -> Option<String> {
    let current = ExpectedHistory::from_catalogue(keyspaces.catalogue.get(&id.keyspace)?, id, url);
    match current.ok().map(|current| current.url) {
        Some(current) if is_same_archive(&current, url) => None,
        current => Some(describe_successor(current)),
    }
}
