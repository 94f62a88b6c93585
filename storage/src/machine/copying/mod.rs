//! A store that becomes the copy of another one, through its own log (rules B1 to B5).
//!
//! The entries ([`CopyStep`]) come from a command that may die, be repeated, or run twice at once, so each has a condition.
//!
//! Until `Open` the store stays at its first revision. The copied versions have later revisions, so no reader sees them, and
//! `Open` shows all of them at once by raising the revision.
//!
//! That is the copy of a backup. The copy of a store that still changes is a `mirror`.

mod change;
mod mirror;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use change::{CopiedPut, CopiedVersion, CopyChange, CopyStep, Inventory};
pub use mirror::{
    Extent, Fingerprint, Mirror, MirrorChange, MirrorPage, MirrorStep, Objection, Origin, Outcome, Round, Sighting,
    Switch,
};

use super::apply::Machine;
use super::command::Command;
use super::error::KvError;
use super::keys;
use super::reader::Reader;
use super::reply::{Reply, Revision};
use super::slip::{Slip, slips};
use crate::tables::{Finder, Step, TableBatch, Tables, TablesError};

/// The progress of a copy. It stays in the state after the copy is open.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Copied {
    /// Names the original.
    pub source: u64,
    /// The original's revision.
    pub revision: i64,
    /// Its compacted revision; of a mirror, the revision from which its history is the original's.
    pub compacted: i64,
    /// The number of versions that are copied.
    pub versions: u64,
    /// The key of the last of them.
    key: Bytes,
    /// Whether clients are served.
    pub open: bool,
    /// If the original is a live store.
    pub mirror: Option<Mirror>,
}

impl Copied {
    /// The highest revision that a copied version may have.
    #[cfg(feature = "rocks")]
    pub(super) fn newest(&self) -> i64 {
        self.revision + i64::from(self.mirror.as_ref().is_some_and(|mirror| mirror.part > 0))
    }
}

/// The first byte of the row.
const FORMAT: u8 = 1;

/// The copy, if this store is one, and whether the tables have its progress yet.
#[derive(Default)]
pub(super) struct Copying {
    pub(super) copied: Option<Arc<Copied>>,
    unwritten: bool,
    /// The present entry has opened the copy. Commands cannot read copied versions before those are in the tables, so the batch ends
    /// with this entry.
    pub(super) opening: bool,
}

impl Copying {
    /// The content of the tables.
    pub(super) fn load(tables: &impl Tables) -> Result<Copying, TablesError> {
        let copied = tables.get(keys::COPY)?.map(|row| decode(&row)).transpose()?;
        Ok(Copying {
            copied: copied.map(Arc::new),
            ..Copying::default()
        })
    }

    /// Whether a copy has begun, and is not open.
    pub(super) fn is_closed(&self) -> bool {
        self.copied.as_ref().is_some_and(|copied| !copied.open)
    }

    /// B5: why a command may not be done.
    pub(super) fn objection(&self, command: &Command) -> Option<KvError> {
        let passes = matches!(
            command,
            Command::Copy(_) | Command::Keyspace(_) | Command::LeaseTerm(_) | Command::Leave(_)
        );
        ((self.is_closed() || self.opening) && !passes && !slips(Slip::CopyWritten)).then_some(KvError::Restoring)
    }

    /// Adds changes that are not in the tables yet to a batch.
    pub(super) fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if let (true, Some(copied)) = (std::mem::take(&mut self.unwritten), &self.copied) {
            batch.put(keys::COPY, &encode(copied));
        }
    }
}

fn encode(copied: &Copied) -> Vec<u8> {
    postcard::to_extend(copied, vec![FORMAT]).expect("writing to a vector does not fail")
}

pub(super) fn decode(row: &[u8]) -> Result<Copied, TablesError> {
    let copied = row.strip_prefix(&[FORMAT]).map(postcard::from_bytes);
    copied.and_then(Result::ok).ok_or_else(|| TablesError::Damaged {
        what: "the row about a copy holds none".to_owned(),
    })
}

/// Whether a row is the progress of a copy, which has no meaning in another store.
///
/// # Errors
/// The copy is not open, so no other store may be made of this state.
pub(super) fn is_finished_copy(table_key: &[u8], value: &[u8]) -> Result<bool, TablesError> {
    if table_key == keys::COPY && !decode(value)?.open {
        let what = "it was saved in the middle of a restore or a take-over; use a backup of the original".to_owned();
        return Err(TablesError::Damaged { what });
    }
    Ok(table_key == keys::COPY)
}

impl<T: Tables> Machine<T> {
    /// The answer has the progress of the copy, also if the step was done before.
    pub(super) fn copy(
        &mut self,
        CopyChange { source, step }: CopyChange,
        finder: &mut Finder<'_>,
    ) -> Result<Result<Reply, KvError>, TablesError> {
        match step {
            CopyStep::Mirror(change) => self.mirror(source, *change, finder).map(Ok),
            step => Ok(self.restore(source, step)),
        }
    }

    fn restore(&mut self, source: u64, step: CopyStep) -> Result<Reply, KvError> {
        let mut copied = match (&step, self.copying.copied.as_deref()) {
            (&CopyStep::Begin { revision, compacted }, None) => self.begin_copy(source, revision, compacted)?,
            (_, Some(copied)) if copied.mirror.is_some() => return Err(KvError::NotEmpty),
            // B1: after a client's write this is no longer the copy that the caller wants.
            (CopyStep::Begin { .. }, Some(copied))
                if copied.open && (copied.source, copied.revision) != (source, self.revision) =>
            {
                return Err(KvError::NotEmpty);
            }
            // B2.
            (_, Some(copied)) if copied.source == source || slips(Slip::RivalHeeded) => copied.clone(),
            _ => return Err(KvError::OtherCopy),
        };
        // B2.
        if !copied.open || slips(Slip::LateHeeded) {
            match step {
                CopyStep::Begin { .. } | CopyStep::Mirror(_) => {}
                CopyStep::Users { users, roles } => self.adopt_users(users, roles),
                CopyStep::Leases(leases) => self.adopt_leases(&leases)?,
                CopyStep::Page { after, versions } => self.adopt_page(&mut copied, after, &versions)?,
                CopyStep::Open(inventory) => self.open_copy(&mut copied, inventory)?,
            }
        }
        Ok(self.note_copy(copied))
    }

    fn note_copy(&mut self, copied: Copied) -> Reply {
        if self.copying.copied.as_deref() != Some(&copied) {
            self.digest.bytes(&encode(&copied));
            self.copying.copied = Some(Arc::new(copied.clone()));
            self.copying.unwritten = true;
        }
        Reply::Copy(Box::new(copied))
    }

    fn begin_copy(&self, source: u64, revision: i64, compacted: i64) -> Result<Copied, KvError> {
        if revision < Revision::FIRST.0 || compacted > revision {
            return Err(KvError::Malformed);
        }
        // B1.
        let is_empty = self.revision == Revision::FIRST.0 && self.leases.count() == 0 && self.users.count() == 0;
        if !is_empty && !slips(Slip::DataOverwritten) {
            return Err(KvError::NotEmpty);
        }
        Ok(Copied {
            source,
            revision,
            compacted,
            versions: 0,
            key: Bytes::new(),
            open: false,
            mirror: None,
        })
    }

    /// B3: takes the versions that follow the copied ones.
    fn adopt_page(&mut self, copied: &mut Copied, after: u64, versions: &[CopiedVersion]) -> Result<(), KvError> {
        let known = match copied.versions.checked_sub(after) {
            Some(1..) if slips(Slip::PageRetaken) => 0,
            Some(known) => usize::try_from(known).unwrap_or(usize::MAX),
            None if slips(Slip::GapTaken) => 0,
            None => return Err(KvError::CopyIncomplete),
        };
        let versions = versions.get(known..).unwrap_or_default();
        if !versions.iter().all(|version| version.is_possible(copied.revision)) {
            return Err(KvError::Malformed);
        }
        // Only the first version of a key, its newest, attaches it to a lease.
        let keys = versions.chunk_by(|a, b| a.key == b.key).map(|versions| &versions[0]);
        let leased = keys.filter(|newest| newest.key != copied.key && newest.lease() != 0);
        if !leased.clone().all(|newest| self.leases.exists(newest.lease())) {
            return Err(KvError::LeaseNotFound);
        }
        leased.for_each(|newest| self.leases.moves(&newest.key, 0, newest.lease()));
        for version in versions {
            self.add_version(&version.key, version.revision, version.record());
        }
        copied.versions += versions.len() as u64;
        if let Some(last) = versions.last() {
            copied.key = last.key.clone();
        }
        Ok(())
    }

    fn open_copy(&mut self, copied: &mut Copied, inventory: Inventory) -> Result<(), KvError> {
        // B4.
        let present = (copied.versions, self.leases.count(), self.users.count());
        if present != (inventory.versions, inventory.leases, inventory.accounts) && !slips(Slip::OpenedEarly) {
            return Err(KvError::CopyIncomplete);
        }
        self.adopt_auth(inventory.auth_enabled, inventory.auth_revision);
        self.leases.announce_all();
        self.heads.lose();
        self.revision = copied.revision;
        self.compacted = self.compacted.max(copied.compacted);
        copied.open = true;
        copied.key = Bytes::new();
        self.copying.opening = true;
        Ok(())
    }
}

impl<T: Tables> Reader<T> {
    /// The progress of the copy at the applied slot, or a later one; `None` if this store is no copy.
    #[must_use]
    pub fn copied(&self) -> Option<Arc<Copied>> {
        self.shared().copied()
    }

    /// Whether a copy could begin here (B1): nothing was written, and there is no lease, user or role.
    ///
    /// # Errors
    /// [`TablesError`].
    pub fn is_blank(&self) -> Result<bool, TablesError> {
        let mut has_lease = false;
        self.tables().scan(keys::LEASES, Some(keys::ATTACHED), &mut |_, _| {
            has_lease = true;
            Step::Stop
        })?;
        let auth = self.auth();
        Ok(self.revision() == Revision::FIRST && !has_lease && auth.users.is_empty() && auth.roles.is_empty())
    }
}
