//! Applies the source's changes to a mirror, revision by revision (B7).

use super::super::super::metadata_cache::KeyMetadata;
use super::super::super::mutant::{StorageMutant, mutated};
use super::super::CopiedVersion;
use super::{MirrorRejection, MirrorStepResult, MirrorUpdate, SyncRound};
use crate::tables::Tables;

impl<T: Tables> MirrorUpdate<'_, '_, T> {
    pub(super) fn apply_changes(
        &mut self,
        after: i64,
        part: u64,
        versions: &[CopiedVersion],
        more: bool,
    ) -> MirrorStepResult {
        let (Some(first), Some(last)) = (versions.first(), versions.last()) else {
            return Ok(Err(MirrorRejection::Malformed));
        };
        if !versions.iter().all(|version| version.is_possible(i64::MAX - 1)) {
            return Ok(Err(MirrorRejection::Malformed));
        }
        let is_next = (after, part) == (self.machine.revision, self.mirror.part) && first.revision - 1 == after;
        let is_dense = versions.is_sorted_by(|a, b| matches!(b.revision - a.revision, 0 | 1));
        if !(is_next && is_dense || mutated(StorageMutant::RevisionMissed)) {
            return Ok(Err(MirrorRejection::Misplaced));
        }
        for version in versions {
            // Skip keys that the first round has not reached, because it will copy them later.
            if self.mirror.covers(&version.key) {
                let before = self.machine.head(&version.key, self.finder)?;
                if !is_successor(before, version) && !mutated(StorageMutant::LossUnnoticed) {
                    self.mark_unequal();
                }
                self.import_version(version, before);
            }
        }
        let unfinished = versions.iter().filter(|version| version.revision == last.revision);
        let earlier = if last.revision == first.revision { part } else { 0 };
        self.mirror.part = if more { earlier + unfinished.count() as u64 } else { 0 };
        self.machine.revision = last.revision - i64::from(more);
        Ok(Ok(()))
    }

    pub(super) fn skip(&mut self, after: i64, revision: i64) -> Result<(), MirrorRejection> {
        if (after != self.machine.revision || revision <= after) && !mutated(StorageMutant::SkipUnguarded) {
            return Err(MirrorRejection::Misplaced);
        }
        (self.machine.revision, self.mirror.part) = (revision, 0);
        self.mirror.round = SyncRound::default();
        self.mark_unequal();
        Ok(())
    }

    /// Gives a key its newest version. The key count index is rebuilt when the mirror opens.
    pub(super) fn import_version(&mut self, version: &CopiedVersion, before: Option<KeyMetadata>) {
        let (key, head) = (&version.key, version.head());
        self.machine.add_version(key, version.revision, version.record());
        let lease = before.map_or(0, |head| head.lease);
        self.machine.leases.move_key(key, lease, version.lease());
        self.machine.heads.insert(key, head);
        self.mirror.keys = self.mirror.keys + u64::from(head.is_some()) - u64::from(before.is_some());
    }
}

/// Returns whether `version` directly follows `before`, with no change of the key missing in between.
fn is_successor(before: Option<KeyMetadata>, version: &CopiedVersion) -> bool {
    match (before, &version.put) {
        (before, None) => before.is_some(),
        (None, Some(put)) => put.version == 1,
        (Some(head), Some(put)) => (put.create_revision, put.version - 1) == (head.create_revision, head.version),
    }
}
