//! Reads the list of keyspaces from the archive of `default`, for commands that must also work without it.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use archive::{ArchiveReader, BucketUrl, History, HistoryId};
use settings::keyspace::DEFAULT;
use storage::machine::Keyspaces;

use super::expected::ExpectedHistory;
use super::live::{LiveCluster, describe_successor, is_same_archive};
use crate::work_directory::work_directory;

/// The catalogue is a part of the state of `default`, whose size must not delay a listing or another keyspace's restore.
const MAX_REPLAY_BYTES: u64 = 64 << 20;
const MAX_REPLAY_SEGMENTS: usize = 2000;

/// Replays the latest state of `default` if that is cheap, and returns its catalogue.
pub(super) fn read(reader: &ArchiveReader, default: &History) -> Result<Arc<Keyspaces>> {
    let mut needed = reader.block_on(default.recent_timeline())?;
    needed.bases = needed.bases.pop().into_iter().collect();
    ensure!(
        needed.bytes() <= MAX_REPLAY_BYTES && needed.segments.len() <= MAX_REPLAY_SEGMENTS,
        "it is too large for this command; `synod backup verify` reads it"
    );
    let dir = work_directory(None)?;
    Ok(reader.latest_settings(default, dir.path())?.keyspaces)
}

/// Returns the last catalogue of the cluster of `id`, if it is at this URL and cheap to read.
pub(super) fn read_last(reader: &ArchiveReader, id: &HistoryId) -> Result<Arc<Keyspaces>> {
    read(reader, &find_default(reader, id)?)
}

/// Like [`LiveCluster::successor`], according to the catalogue that the cluster of `id` has archived at `url`.
pub(super) fn find_successor(keyspaces: &Keyspaces, url: &BucketUrl, id: &HistoryId) -> Option<String> {
    let current = ExpectedHistory::from_catalogue(keyspaces.catalogue.get(&id.keyspace)?, id, url);
    match current.ok().map(|current| current.url) {
        Some(current) if is_same_archive(&current, url) => None,
        current => Some(describe_successor(current)),
    }
}

/// If the cluster of `history` is not running, warns that a placement has ended this history, or that this is unknown.
pub(super) fn warn_if_superseded(live: &LiveCluster<'_>, reader: &ArchiveReader, history: &History) {
    let (id, name) = (history.id(), &history.id().keyspace);
    if name == DEFAULT || (live.owns(id) && live.served().is_ok()) || live.status(id).is_some() {
        return;
    }
    match read_last(reader, id).map(|keyspaces| find_successor(&keyspaces, reader.bucket().url(), id)) {
        Ok(None) => {}
        Ok(Some(successor)) => eprintln!("warning: this archive lacks the newest changes, because {name} {successor}"),
        Err(reason) => eprintln!(
            "warning: cannot tell whether {name} has a newer archive elsewhere without the archive of default: {reason:#}"
        ),
    }
}

fn find_default(reader: &ArchiveReader, id: &HistoryId) -> Result<History> {
    let is_default = |one: &History| one.id().keyspace == DEFAULT && one.id().cluster_id == id.cluster_id;
    let found = reader.histories()?.into_iter().find(is_default);
    found.context("it is not at this URL, which is normal for a keyspace's own URL")
}
