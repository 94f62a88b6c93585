//! Waits for the last writes of a deleted keyspace, which its replicas upload while they stop.

use std::time::{Duration, Instant};

use anyhow::Result;
use archive::{ArchiveReader, History};
use storage::machine::KeyspaceTombstone;

const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// If `history` belongs to the last deleted keyspace of its name, waits until it has that keyspace's last revision.
/// Prints a warning after a timeout, and if it belongs to an earlier keyspace.
pub(super) fn wait(tombstone: &KeyspaceTombstone, reader: &ArchiveReader, history: &History) -> Result<()> {
    let name = &history.id().keyspace;
    if tombstone.ids.first() != Some(&history.id().id) {
        if tombstone.ids.contains(&history.id().id) {
            eprintln!("warning: this archive is not that of the last keyspace named {name}, but of an earlier one");
        }
        return Ok(());
    }
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let archived = last_archived_revision(reader, history)?;
        if archived >= tombstone.revision {
            return Ok(());
        }
        if Instant::now() >= deadline {
            eprintln!(
                "warning: the archive of {name} ends at revision {archived}, but a deleted keyspace of that name may \
                 have reached {}. If that was this one, its last writes are missing",
                tombstone.revision
            );
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the newest revision that can be restored from a history, or 0.
pub(super) fn last_archived_revision(reader: &ArchiveReader, history: &History) -> Result<i64> {
    let timeline = reader.block_on(history.recent_timeline())?;
    Ok(timeline.windows().last().map_or(0, |window| window.to.revision))
}
