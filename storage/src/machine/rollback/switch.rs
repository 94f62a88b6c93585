//! Switches a store to its staged state.
//!
//! Each key that differs gets a new version. There may be more of them than fit into memory, so they are written in
//! many batches, with a revision that no reader sees yet. Only the last batch, that of the entry, raises the store's
//! revision. After a crash the entry is applied again, reads the same old revision, and writes the same rows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;

use super::{RollbackOutcome, RollbackPage, RollbackPhase, page_key};
use crate::machine::apply::StateMachine;
use crate::machine::command::LeaseGrant;
use crate::machine::copying::{CopiedPut, CopiedVersion};
use crate::machine::mutant::{StorageMutant, mutated};
use crate::machine::span::KeySpan;
use crate::machine::tagged;
use crate::machine::view::{KeyValueRef, ReadView, ValueRequirement};
use crate::tables::{Tables, TablesError};

/// The approximate size of the deletions in one batch.
const DELETION_BATCH_BYTES: usize = if cfg!(test) { 100 } else { 1 << 20 };
/// The approximate memory of a deletion in addition to its key.
const DELETION_OVERHEAD_BYTES: usize = 64;

/// A new version of a key, and the lease that the key is attached to so far.
struct Difference {
    version: CopiedVersion,
    lease_before: i64,
}

impl<T: Tables> StateMachine<T> {
    /// Replaces the keys and leases with the staged ones. Nothing may be pending.
    pub(in crate::machine) fn switch_to_staged(&mut self) -> Result<(), TablesError> {
        let mut outcome = RollbackOutcome {
            replaced_revision: self.revision,
            replaced_slot: self.applied.0,
            // B13: even a watch that has seen the last revision must be behind the compacted one.
            revision: self.rollback.progress.switch_revision(self.revision) + 1,
            ..RollbackOutcome::default()
        };
        let mut obsolete: BTreeSet<i64> = self.leases().map(|lease| lease.id).collect();
        let mut from = vec![0];
        for index in 0..self.rollback.progress.pages {
            let table_key = page_key(index);
            let row = self.tables().get(&table_key)?.unwrap_or_default();
            let mut page: RollbackPage = tagged::decode_row(&table_key, &row)?;
            for (id, ttl) in page.leases {
                obsolete.remove(&id);
                // This fails for a lease that still exists, which keeps its remaining time.
                let _ = self.grant(LeaseGrant { id, ttl });
            }
            let is_staged = |lease| lease == 0 || (self.leases.exists(lease) && !obsolete.contains(&lease));
            page.versions.retain(|version| is_staged(version.lease()));
            if let Some(end) = page.versions.last().map(|last| [&last.key[..], &[0]].concat()) {
                self.replace_range(from, Some(&end), page.versions, &mut outcome)?;
                from = end;
            }
        }
        self.replace_range(from, None, Vec::new(), &mut outcome)?;
        for id in obsolete {
            self.end_lease(id)?;
        }
        self.heads.invalidate();
        self.revision = outcome.revision;
        if !mutated(StorageMutant::RollbackUncompacted) {
            self.compacted = outcome.revision;
        }
        self.rollback.discard_pages();
        self.rollback.progress.phase = RollbackPhase::Switched;
        self.rollback.progress.outcome = Some(outcome);
        self.rollback.has_switched = true;
        self.record_rollback_progress();
        Ok(())
    }

    /// Makes `staged` the only keys from `from` up to, but not including, `end`.
    fn replace_range(
        &mut self,
        from: Vec<u8>,
        end: Option<&[u8]>,
        staged: Vec<CopiedVersion>,
        outcome: &mut RollbackOutcome,
    ) -> Result<(), TablesError> {
        let values = ValueRequirement::needed_if(!staged.is_empty());
        let mut staged: BTreeMap<_, _> = staged.into_iter().map(|one| (one.key.clone(), one)).collect();
        let mut next = Some(from);
        while let Some(from) = next.take() {
            let span = end.map_or(KeySpan::From(&from), |end| KeySpan::Between(&from, end));
            let (mut differences, mut deleted_bytes) = (Vec::new(), 0);
            let view = ReadView::new(self.tables(), None, self.revision).without_caching();
            view.walk(span, self.revision, values, &mut |present| {
                if deleted_bytes >= DELETION_BATCH_BYTES {
                    next = Some(present.key.to_vec());
                    return ControlFlow::Break(());
                }
                let version = staged.remove(present.key).unwrap_or_else(|| {
                    deleted_bytes += present.key.len() + DELETION_OVERHEAD_BYTES;
                    CopiedVersion::new(Bytes::copy_from_slice(present.key), 0, None)
                });
                if !version.put.as_ref().is_some_and(|put| is_same(put, present)) {
                    let lease_before = present.lease;
                    differences.push(Difference { version, lease_before });
                }
                ControlFlow::Continue(())
            })?;
            self.write_differences(differences, outcome)?;
        }
        let missing = staged.into_values().map(|version| Difference {
            version,
            lease_before: 0,
        });
        self.write_differences(missing.collect(), outcome)
    }

    fn write_differences(&mut self, all: Vec<Difference>, outcome: &mut RollbackOutcome) -> Result<(), TablesError> {
        if all.is_empty() {
            return Ok(());
        }
        let revision = self.rollback.progress.switch_revision(self.revision);
        for Difference { version, lease_before } in all {
            self.add_version(&version.key, revision, version.record());
            self.leases.move_key(&version.key, lease_before, version.lease());
            self.shared.read_cache.invalidate(&version.key, revision);
            match version.put {
                Some(_) => outcome.restored_keys += 1,
                None => outcome.deleted_keys += 1,
            }
        }
        let mut batch = self.tables().batch(self.pending.row_bytes());
        self.pending.drain_into(&mut batch, None);
        self.tables().write(batch)
    }
}

fn is_same(staged: &CopiedPut, present: KeyValueRef<'_>) -> bool {
    (staged.create_revision, staged.version, staged.lease) == (present.create_revision, present.version, present.lease)
        && staged.value == present.value
}
