//! Imports another store into this one, through this store's own log (rules B1 to B5). Identifiers call such an import
//! a *copy*.
//!
//! The entries ([`CopyStep`]) come from a process that may crash, be restarted, or run twice at once. Each entry
//! therefore takes effect only if it matches the progress of the import.
//!
//! Until the `Open` step, the store stays at its first revision. The imported versions have later revisions, so no
//! reader sees them. `Open` makes all of them visible at once by raising the revision.
//!
//! This module imports a backup. The submodule `mirror` imports a store that is still changing.

mod change;
mod mirror;
#[cfg(test)]
pub(super) mod tests;

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use change::{CopiedPut, CopiedVersion, CopyChange, CopyStep, CopyTotals};
pub use mirror::{
    Fingerprint, Mirror, MirrorChange, MirrorOrigin, MirrorPage, MirrorRange, MirrorRejection, MirrorStep,
    SourceObservation, SwitchOutcome, SwitchStep, SyncRound,
};

use super::apply::StateMachine;
use super::command::Command;
use super::error::KvError;
use super::format::StateFormat;
use super::keys;
use super::mutant::{StorageMutant, mutated};
use super::parts::StatePart;
use super::progress::SharedState;
use super::reader::Reader;
use super::reply::{Reply, Revision};
use crate::encoding;
use crate::tables::{RowFinder, ScanStep, TableBatch, Tables, TablesError};

/// The progress of an import. It stays in the state after the import is complete.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyProgress {
    /// Identifies the source.
    pub source: u64,
    /// The source's revision.
    pub revision: i64,
    /// The source's compacted revision. For a mirror, the revision from which its history equals the source's.
    pub compacted: i64,
    /// The number of versions imported so far.
    pub versions: u64,
    /// The key of the last imported version.
    key: Bytes,
    /// Whether the import is complete, and the store is open to clients.
    pub open: bool,
    /// The progress of the mirror, if the source is a live store.
    pub mirror: Option<Mirror>,
}

impl CopyProgress {
    /// Returns the highest revision that an imported version may have.
    #[cfg(feature = "rocks")]
    pub(super) fn newest(&self) -> i64 {
        self.revision + i64::from(self.mirror.as_ref().is_some_and(|mirror| mirror.part > 0))
    }
}

/// The format version, which is the first byte of the row.
const FORMAT: u8 = 1;

/// The progress of the import, if there was one, and whether that progress has changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct ImportState {
    pub(super) progress: Option<Arc<CopyProgress>>,
    dirty: bool,
    /// Whether the current entry has completed the import. Commands cannot read imported versions until those are in
    /// the tables, so the batch must end with this entry.
    pub(super) opening: bool,
}

impl StatePart for ImportState {
    fn load(tables: &impl Tables) -> Result<ImportState, TablesError> {
        let progress = tables.get(keys::COPY)?.map(|row| decode(&row)).transpose()?;
        Ok(ImportState {
            progress: progress.map(Arc::new),
            ..ImportState::default()
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if let (true, Some(progress)) = (std::mem::take(&mut self.dirty), &self.progress) {
            batch.put(keys::COPY, &encode(progress));
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Imports.required_if(self.progress.is_some())
    }

    /// A client that is admitted to the newly opened store must never see it empty.
    fn publish_after_progress(&self, shared: &SharedState<impl Tables>) {
        shared.publish_copy_progress(self.progress.as_ref());
    }
}

impl ImportState {
    /// Returns whether an import has begun but is not complete, so that the store is closed to clients.
    pub(super) fn is_closed(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| !progress.open)
    }

    /// B5: returns an error if this command must be rejected because an import is in progress.
    pub(super) fn rejection(&self, command: &Command) -> Option<KvError> {
        let passes = matches!(
            command,
            Command::Copy(_) | Command::Keyspace(_) | Command::LeaseTerm(_) | Command::Leave(_)
        );
        ((self.is_closed() || self.opening) && !passes && !mutated(StorageMutant::CopyWritten))
            .then_some(KvError::Restoring)
    }
}

fn encode(copied: &CopyProgress) -> Vec<u8> {
    encoding::append(vec![FORMAT], copied)
}

pub(super) fn decode(row: &[u8]) -> Result<CopyProgress, TablesError> {
    let copied = row.strip_prefix(&[FORMAT]).map(postcard::from_bytes);
    copied.and_then(Result::ok).ok_or_else(|| TablesError::Damaged {
        what: "the row with the progress of a copy is invalid".to_owned(),
    })
}

/// Returns whether a row contains the progress of an import, which has no meaning in another store.
///
/// # Errors
/// Returns [`TablesError::Damaged`] if the import is unfinished, because no store may be created from such a state.
pub(super) fn is_finished_copy(table_key: &[u8], value: &[u8]) -> Result<bool, TablesError> {
    if table_key == keys::COPY && !decode(value)?.open {
        let what = "it was saved in the middle of a restore or a migration; use a backup of the source".to_owned();
        return Err(TablesError::Damaged { what });
    }
    Ok(table_key == keys::COPY)
}

impl<T: Tables> StateMachine<T> {
    /// Applies a step of an import. The reply contains the progress, even if the step was already applied.
    pub(super) fn apply_copy_step(
        &mut self,
        CopyChange { source, step }: CopyChange,
        finder: &mut RowFinder<'_>,
    ) -> Result<Result<Reply, KvError>, TablesError> {
        match step {
            CopyStep::Mirror(change) => self.apply_mirror_step(source, *change, finder).map(Ok),
            step => Ok(self.restore(source, step)),
        }
    }

    fn restore(&mut self, source: u64, step: CopyStep) -> Result<Reply, KvError> {
        let mut copied = match (&step, self.copying.progress.as_deref()) {
            (&CopyStep::Begin { revision, compacted }, None) => self.begin_copy(source, revision, compacted)?,
            (_, Some(copied)) if copied.mirror.is_some() => return Err(KvError::NotEmpty),
            // B1: repeating `Begin` after the import is complete succeeds only if the source is the same and no client
            // has written since.
            (CopyStep::Begin { .. }, Some(copied))
                if copied.open && (copied.source, copied.revision) != (source, self.revision) =>
            {
                return Err(KvError::NotEmpty);
            }
            // B2: only steps from the same source are accepted.
            (_, Some(copied)) if copied.source == source || mutated(StorageMutant::RivalHeeded) => copied.clone(),
            _ => return Err(KvError::OtherCopy),
        };
        // B2: steps have no effect once the import is complete.
        if !copied.open || mutated(StorageMutant::LateHeeded) {
            match step {
                CopyStep::Begin { .. } | CopyStep::Mirror(_) => {}
                CopyStep::Users { users, roles } => self.import_users(users, roles),
                CopyStep::Leases(leases) => self.import_leases(&leases)?,
                CopyStep::Page { after, versions } => self.import_page(&mut copied, after, &versions)?,
                CopyStep::Open(inventory) => self.open_copy(&mut copied, inventory)?,
            }
        }
        Ok(self.record_copy_progress(copied))
    }

    fn record_copy_progress(&mut self, copied: CopyProgress) -> Reply {
        if self.copying.progress.as_deref() != Some(&copied) {
            self.digest.bytes(&encode(&copied));
            self.copying.progress = Some(Arc::new(copied.clone()));
            self.copying.dirty = true;
        }
        Reply::Copy(Box::new(copied))
    }

    fn begin_copy(&self, source: u64, revision: i64, compacted: i64) -> Result<CopyProgress, KvError> {
        if revision < Revision::FIRST.0 || compacted > revision {
            return Err(KvError::Malformed);
        }
        // B1: an import begins only in an empty store.
        let is_empty = self.revision == Revision::FIRST.0 && self.leases.count() == 0 && self.users.count() == 0;
        if (!is_empty || self.rollback.is_committed()) && !mutated(StorageMutant::DataOverwritten) {
            return Err(KvError::NotEmpty);
        }
        Ok(CopyProgress {
            source,
            revision,
            compacted,
            versions: 0,
            key: Bytes::new(),
            open: false,
            mirror: None,
        })
    }

    /// B3: adds the versions of a page, skipping those that are already imported. Fails if an earlier page is missing.
    fn import_page(
        &mut self,
        copied: &mut CopyProgress,
        after: u64,
        versions: &[CopiedVersion],
    ) -> Result<(), KvError> {
        let known = match copied.versions.checked_sub(after) {
            Some(1..) if mutated(StorageMutant::PageRetaken) => 0,
            Some(known) => usize::try_from(known).unwrap_or(usize::MAX),
            None if mutated(StorageMutant::GapTaken) => 0,
            None => return Err(KvError::CopyIncomplete),
        };
        let versions = versions.get(known..).unwrap_or_default();
        if !versions.iter().all(|version| version.is_possible(copied.revision)) {
            return Err(KvError::Malformed);
        }
        // Only the newest version of a key, which comes first, determines the key's lease.
        let keys = versions.chunk_by(|a, b| a.key == b.key).map(|versions| &versions[0]);
        let leased = keys.filter(|newest| newest.key != copied.key && newest.lease() != 0);
        if !leased.clone().all(|newest| self.leases.exists(newest.lease())) {
            return Err(KvError::LeaseNotFound);
        }
        leased.for_each(|newest| self.leases.move_key(&newest.key, 0, newest.lease()));
        for version in versions {
            self.add_version(&version.key, version.revision, version.record());
        }
        copied.versions += versions.len() as u64;
        if let Some(last) = versions.last() {
            copied.key = last.key.clone();
        }
        Ok(())
    }

    fn open_copy(&mut self, copied: &mut CopyProgress, inventory: CopyTotals) -> Result<(), KvError> {
        // B4: the store opens to clients only if the import is complete.
        let present = (copied.versions, self.leases.count(), self.users.count());
        if present != (inventory.versions, inventory.leases, inventory.accounts) && !mutated(StorageMutant::OpenedEarly)
        {
            return Err(KvError::CopyIncomplete);
        }
        self.import_auth_status(inventory.auth_enabled, inventory.auth_revision);
        self.leases.announce_all();
        self.heads.invalidate();
        self.revision = copied.revision;
        self.compacted = self.compacted.max(copied.compacted);
        copied.open = true;
        copied.key = Bytes::new();
        self.copying.opening = true;
        Ok(())
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the progress of the import as of the applied slot or a later one, or `None` if nothing was ever imported
    /// into this store.
    #[must_use]
    pub fn copy_progress(&self) -> Option<Arc<CopyProgress>> {
        self.shared().copy_progress()
    }

    /// Returns whether an import could begin in this store (B1): no key was ever written, and there is no lease, user
    /// or role.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the tables cannot be read.
    pub fn is_blank(&self) -> Result<bool, TablesError> {
        let mut has_lease = false;
        self.tables().scan(keys::LEASES, Some(keys::ATTACHED), &mut |_, _| {
            has_lease = true;
            ScanStep::Stop
        })?;
        let auth = self.auth();
        Ok(self.revision() == Revision::FIRST && !has_lease && auth.users.is_empty() && auth.roles.is_empty())
    }
}
