//! Repairs tables whose `MANIFEST` ends with a change that RocksDB has abandoned.
//!
//! If the sync of the `MANIFEST` fails, RocksDB may delete the new files of that ingestion or compaction, although the
//! change can still reach the disk. The tables then do not open. All earlier files remain, so the tables are complete
//! without that change, as they would be after a crash just before it.

use std::path::Path;

use paxos::Slot;
use tracing::warn;

use super::RocksTables;
use super::error::{manifest_error, reports_missing_file};
use crate::machine::ApplyProgress;
use crate::manifest::{self, ShadowDirectory};
use crate::tables::TablesError;

impl RocksTables {
    /// Handles the `error` of opening `dir`. Removes the last change if only its files are missing, and the journal,
    /// which begins after `trimmed`, can replay all that the tables then lack. Otherwise changes nothing, and fails.
    pub(crate) fn undo_failed_commit(dir: &Path, trimmed: Slot, error: TablesError) -> Result<(), TablesError> {
        if !matches!(&error, TablesError::Damaged { what } if reports_missing_file(what)) {
            return Err(error);
        }
        let unusable = |fault| manifest_error(dir, fault);
        let Some(change) = manifest::last_change(dir).map_err(unusable)? else {
            return Err(error);
        };
        // This needs a temporary directory, which a container may lack. A peer can still supply the state.
        let Ok(shadow) = ShadowDirectory::without(dir, &change) else {
            return Err(error);
        };
        let earlier = RocksTables::open_shadow(dir, shadow)
            .and_then(|tables| Ok((tables.owner()?, ApplyProgress::load(&tables)?)));
        if !earlier.is_ok_and(|(owner, progress)| owner.is_some() && progress.applied >= trimmed) {
            return Err(error);
        }
        warn!(%error, "removing the last change from the state's MANIFEST, because its files are missing; no data is lost");
        change.truncate().map_err(|error| unusable(error.into()))
    }
}
