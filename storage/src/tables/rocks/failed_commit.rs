//! Repairs tables whose `MANIFEST` ends with a change that RocksDB has abandoned.
//!
//! If the sync of the `MANIFEST` fails, RocksDB may delete the new files of that commit, although the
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

/// The most changes in one commit: a flush records one for each memtable, and one for the write-ahead log.
const MAX_CHANGES_PER_COMMIT: usize = 4;

impl RocksTables {
    /// Handles the `error` of opening `dir`. Removes the last commit if only its files are missing, and the journal,
    /// which begins after `trimmed`, can replay all that the tables then lack. Otherwise changes nothing, and fails.
    pub(crate) fn undo_failed_commit(dir: &Path, trimmed: Slot, error: TablesError) -> Result<(), TablesError> {
        if !matches!(&error, TablesError::Damaged { what } if reports_missing_file(what)) {
            return Err(error);
        }
        let unusable = |fault| manifest_error(dir, fault);
        let changes = manifest::last_changes(dir, MAX_CHANGES_PER_COMMIT).map_err(unusable)?;
        for change in &changes {
            let shadow = match ShadowDirectory::without(dir, change) {
                Ok(shadow) => shadow,
                Err(fault) => {
                    // A container may lack a temporary directory. A peer can still supply the state.
                    warn!(cause = %unusable(fault), "cannot try to repair the state; check that TMPDIR is writable");
                    break;
                }
            };
            let tables = RocksTables::open_shadow(dir, shadow);
            match tables.and_then(|tables| Ok((tables.owner()?, ApplyProgress::load(&tables)?))) {
                Ok((Some(_), progress)) if progress.applied >= trimmed => {
                    warn!(%error, "removing the last change from the state's MANIFEST, because its files are missing; no data is lost");
                    return change.truncate().map_err(|error| unusable(error.into()));
                }
                // C12: an I/O error does not show that the repair is impossible.
                Err(failure @ TablesError::Engine { .. }) => return Err(failure),
                _ => {}
            }
        }
        Err(error)
    }
}
