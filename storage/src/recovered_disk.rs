//! Read-only access to a surviving disk of a cluster that has lost its quorum, for disaster recovery.
//!
//! The caller decides which value to recover for each slot, and writes the report.

use std::fs::File;
use std::path::{Path, PathBuf};

use paxos::{Ballot, Configurations, JournalEntry, Slot};
use thiserror::Error;

use crate::inspect::{DiskHealth, InspectError, Inspection, InspectionProgress, lock_database};
use crate::journal::{Identity, JournalView, OpenError};
use crate::machine::configurations;
use crate::snapshot::SnapshotSource;
use crate::snapshot::{CHUNK_BYTES, SnapshotOrigin};
use crate::store::{journal_dir, state_dir};
use crate::tables::{RocksSnapshot, RocksTables, Tables as _, TablesError};

/// A stopped node's data directory, locked until this is dropped.
pub struct RecoveredDisk {
    identity: Identity,
    inspection: Inspection,
    journal: JournalView,
    journal_configurations: Option<Configurations>,
    state: Option<RocksTables>,
    _locks: [Option<File>; 2],
}

/// A data directory cannot be used for recovery.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum RecoveredDiskError {
    /// The directory cannot be inspected.
    #[error(transparent)]
    Inspect(#[from] InspectError),
    /// A newer build wrote the directory.
    #[error("{} was written by a newer build: use that build", dir.display())]
    Newer {
        /// The directory.
        dir: PathBuf,
    },
    /// Nothing in the journal is readable.
    #[error("the journal in {} cannot be used: {what}. Omit this directory", dir.display())]
    Silent {
        /// The directory.
        dir: PathBuf,
        /// A description of the error.
        what: String,
    },
}

impl RecoveredDisk {
    /// Inspects and locks the data directory `dir`, and calls `looked` regularly with the progress.
    ///
    /// # Errors
    /// Returns a [`RecoveredDiskError`] if the directory is in use or unreadable, or a newer build wrote it.
    pub fn open(dir: &Path, looked: &mut dyn FnMut(InspectionProgress)) -> Result<RecoveredDisk, RecoveredDiskError> {
        let inspection = Inspection::of(dir, looked)?;
        if inspection.verdict == DiskHealth::NewerBuild {
            return Err(RecoveredDiskError::Newer { dir: dir.to_owned() });
        }
        let silent = |what: String| RecoveredDiskError::Silent {
            dir: dir.to_owned(),
            what,
        };
        let Some(identity) = inspection.journal.identity.clone() else {
            return Err(silent(inspection.journal.faults.join("; ")));
        };
        let (journal, state) = (journal_dir(dir), state_dir(dir));
        let locks = [lock_database(dir, &journal)?, lock_database(dir, &state)?];
        let state = match &inspection.state {
            whole if whole.faults.is_empty() && whole.progress.is_some() => {
                Some(RocksTables::open_read_only(&state).map_err(|error| silent(error.to_string()))?)
            }
            _ => None,
        };
        let mut journal = JournalView::open(&journal).map_err(|error| silent(error.to_string()))?;
        skip_reported_error(&inspection, journal.load_value_log())?;
        Ok(RecoveredDisk {
            identity,
            journal_configurations: skip_reported_error(&inspection, journal.configurations())?,
            journal,
            inspection,
            state,
            _locks: locks,
        })
    }

    /// Returns the owner of the disk.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the result of inspecting the disk.
    #[must_use]
    pub fn inspection(&self) -> &Inspection {
        &self.inspection
    }

    /// Returns the highest promised ballot in the journal.
    #[must_use]
    pub fn promised(&self) -> Ballot {
        self.inspection.journal.promised
    }

    /// Returns the applied slot of the state, or 0 if the state is missing or damaged.
    #[must_use]
    pub fn applied(&self) -> Slot {
        match (&self.state, self.inspection.state.progress) {
            (Some(_), Some(progress)) => progress.applied,
            _ => Slot::ZERO,
        }
    }

    /// Returns the end of the chosen prefix: every slot up to it is known to be chosen, and its entry in the journal is
    /// the chosen value.
    #[must_use]
    pub fn chosen(&self) -> Slot {
        self.inspection.journal.chosen.max(self.applied())
    }

    /// Returns the highest slot on the disk.
    #[must_use]
    pub fn last(&self) -> Slot {
        self.inspection.journal.last.max(self.chosen())
    }

    /// Returns the configurations of the journal or of the state, whichever are newer (R2). Returns `None` if there was
    /// no configuration change.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the state cannot be read.
    pub fn configurations(&self) -> Result<Option<Configurations>, TablesError> {
        let state = self
            .state
            .as_ref()
            .map(|state| configurations::read_from_snapshot(&state.freeze()));
        let known = [self.journal_configurations.clone(), state.transpose()?.flatten()];
        Ok(known.into_iter().flatten().reduce(Configurations::newer))
    }

    /// Returns whether the journal is undamaged, so that the node could vote (A6).
    #[must_use]
    pub fn is_journal_intact(&self) -> bool {
        self.inspection.journal.faults.is_empty()
    }

    /// Returns the journal's entry of a slot. In a journal that is not [intact](RecoveredDisk::is_journal_intact), an
    /// unreadable entry counts as missing.
    ///
    /// # Errors
    /// Returns a [`RecoveredDiskError`] if a read of an intact journal fails.
    pub fn try_entry(&self, slot: Slot) -> Result<Option<JournalEntry>, RecoveredDiskError> {
        skip_reported_error(&self.inspection, self.journal.entry(slot))
    }

    /// Returns a snapshot source for the state, or `None` if the state is missing or damaged.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if it cannot be read.
    pub fn source(&self, origin: SnapshotOrigin) -> Result<Option<SnapshotSource<RocksSnapshot<'_>>>, TablesError> {
        let Some(state) = &self.state else {
            return Ok(None);
        };
        SnapshotSource::new(state.freeze(), origin, state.rows(), CHUNK_BYTES).map(Some)
    }
}

/// Recovery salvages what it can from a journal that the inspection has reported as damaged. C12: a failed read of any
/// other journal is an error, because the absence of a vote there is evidence that no value was chosen.
fn skip_reported_error<T: Default>(
    inspection: &Inspection,
    read: Result<T, OpenError>,
) -> Result<T, RecoveredDiskError> {
    match read {
        Err(error) if inspection.journal.faults.is_empty() => {
            Err(RecoveredDiskError::Inspect(InspectError::Unreadable {
                path: inspection.dir.clone(),
                reason: error.to_string(),
            }))
        }
        read => Ok(read.unwrap_or_default()),
    }
}
