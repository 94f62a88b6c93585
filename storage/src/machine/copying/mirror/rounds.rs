//! Rounds over all keys of a mirror, which copy, compare and repair them (B8, B9).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::super::keys;
use super::super::super::mutant::{StorageMutant, mutated};
use super::super::super::span::KeySpan;
use super::super::CopiedVersion;
use super::{Fingerprint, MirrorRange, MirrorRejection, MirrorStepResult, MirrorUpdate, SyncRound};
use crate::machine::reader::Reader;
use crate::machine::view::{ReadView, ValueRequirement};
use crate::tables::{Tables, TablesError};

/// The limits of a [`MirrorPage`]. They are small, because comparing a page blocks the applier.
const MAX_PAGE_KEYS: u64 = 5000;
const MAX_PAGE_BYTES: usize = 8 << 20;

/// A summary of one range of the mirror's own keys. If the source is lost, the migration compares the mirror against
/// these pages instead, so that the mirror can still open.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorPage {
    /// The range.
    pub extent: MirrorRange,
    /// The fingerprint of the keys in the range.
    pub fingerprint: Fingerprint,
    /// The leases that those keys are attached to.
    pub leases: BTreeSet<i64>,
}

impl<T: Tables> Reader<T> {
    /// Returns the page that begins at `first`, at the current revision.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the tables cannot be read.
    pub fn mirror_page(&self, first: Bytes) -> Result<MirrorPage, TablesError> {
        let at = self.revision().0;
        let (mut fingerprint, mut leases) = (Fingerprint::default(), BTreeSet::new());
        let (mut bytes, mut end) = (0, None);
        let view = ReadView::new(self.tables(), None, at).without_caching();
        view.walk(KeySpan::From(&first), at, ValueRequirement::Needed, &mut |found| {
            if fingerprint.keys >= MAX_PAGE_KEYS || bytes >= MAX_PAGE_BYTES {
                end = Some(Bytes::copy_from_slice(found.key));
                return ControlFlow::Break(());
            }
            bytes += found.key.len() + found.value.len();
            leases.extend((found.lease != 0).then_some(found.lease));
            fingerprint.add(found);
            ControlFlow::Continue(())
        })?;
        Ok(MirrorPage {
            extent: MirrorRange { at, first, end },
            fingerprint,
            leases,
        })
    }
}

impl MirrorRange {
    fn span(&self) -> KeySpan<'_> {
        let first = &self.first[..];
        let end = self.end.as_ref();
        end.map_or(KeySpan::From(first), |end| KeySpan::Between(first, end))
    }
}

impl<T: Tables> MirrorUpdate<'_, '_, T> {
    pub(super) fn apply_page(&mut self, extent: &MirrorRange, versions: &[CopiedVersion]) -> MirrorStepResult {
        if let Err(objection) = self.check(extent) {
            return Ok(Err(objection));
        }
        let belongs = |version: &CopiedVersion| {
            version.put.is_some() && version.is_possible(extent.at) && extent.span().contains(&version.key)
        };
        if !versions.iter().all(belongs) || !versions.is_sorted_by(|a, b| a.key < b.key) {
            return Ok(Err(MirrorRejection::Malformed));
        }
        let repairs = self.repairs(extent, versions)?;
        // B9: a repair must be newer than the key's last version. It must also be newer than the compacted revision,
        // because some nodes may already have removed the versions up to that revision.
        for repair in &repairs {
            let newest = self.newest_revision(&repair.key)?.max(self.machine.compacted);
            if repair.revision <= newest && !mutated(StorageMutant::PastRewritten) {
                return Ok(Err(MirrorRejection::Diverged));
            }
        }
        for repair in &repairs {
            let is_known = self.mirror.covers(&repair.key);
            let before = is_known.then(|| self.machine.head(&repair.key, self.finder));
            self.import_version(repair, before.transpose()?.flatten());
        }
        if !repairs.is_empty() {
            self.mark_unequal();
        }
        self.advance_round(extent, versions.len() as u64);
        Ok(Ok(()))
    }

    pub(super) fn compare(&mut self, extent: &MirrorRange, original: Fingerprint) -> MirrorStepResult {
        if let Err(objection) = self.check(extent) {
            return Ok(Err(objection));
        }
        let mut own = Fingerprint::default();
        let view = self.machine.view(extent.at).without_caching();
        view.walk(extent.span(), extent.at, ValueRequirement::Needed, &mut |found| {
            own.add(found);
            if own.keys > original.keys {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        if own != original && !mutated(StorageMutant::DifferenceIgnored) {
            return Ok(Err(MirrorRejection::Differs));
        }
        self.advance_round(extent, own.keys);
        Ok(Ok(()))
    }

    /// B9: compacts the mirror, but not beyond the revision up to which it is verified. Any version that a later repair
    /// adds is therefore newer than the compacted revision.
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), MirrorRejection> {
        if revision > self.mirror.verified && !mutated(StorageMutant::CompactedUnverified) {
            return Err(MirrorRejection::Misplaced);
        }
        self.machine.compact(revision).map_err(|_| MirrorRejection::Misplaced)
    }

    /// B8: checks that `extent` is the next range of the round, at the mirror's revision.
    fn check(&self, extent: &MirrorRange) -> Result<(), MirrorRejection> {
        if extent.end.as_ref().is_some_and(|end| *end <= extent.first) {
            return Err(MirrorRejection::Malformed);
        }
        let is_present = self.is_at(extent.at) || mutated(StorageMutant::PageOvertaken);
        let is_next = extent.first == self.mirror.round.next || mutated(StorageMutant::RangeOmitted);
        (is_present && is_next).then_some(()).ok_or(MirrorRejection::Misplaced)
    }

    /// Returns the versions that must be added to make the keys in `extent` equal to `versions`.
    fn repairs(&self, extent: &MirrorRange, versions: &[CopiedVersion]) -> Result<Vec<CopiedVersion>, TablesError> {
        let mut missing: BTreeMap<&[u8], _> = versions.iter().map(|version| (&version.key[..], version)).collect();
        let (mut repairs, revision) = (Vec::new(), self.machine.revision);
        let view = self.machine.view(revision).without_caching();
        view.walk(extent.span(), revision, ValueRequirement::Needed, &mut |found| {
            match missing.remove(found.key) {
                Some(version) if version.as_key_value() == Some(found) => {}
                Some(version) => repairs.push(version.clone()),
                None => repairs.push(CopiedVersion::new(Bytes::copy_from_slice(found.key), revision, None)),
            }
            ControlFlow::Continue(())
        })?;
        repairs.extend(missing.into_values().cloned());
        Ok(repairs)
    }

    /// Returns the revision of a key's last change, including a deletion, or 0 if there is none.
    fn newest_revision(&mut self, key: &[u8]) -> Result<i64, TablesError> {
        if !self.mirror.covers(key) {
            return Ok(0);
        }
        if let Some((revision, _)) = self.machine.pending.find(key, i64::MAX) {
            return Ok(revision);
        }
        let (mut table_key, mut newest) = (Vec::new(), 0);
        keys::version_key(&mut table_key, key, i64::MAX);
        (self.finder)(&table_key, &mut |table_key, _| {
            newest = keys::split(table_key).map_or(0, |(_, revision)| revision);
        })?;
        Ok(newest)
    }

    /// Advances the round past `extent`, which now equals the source. `keys` is the number of keys in that range.
    fn advance_round(&mut self, extent: &MirrorRange, keys: u64) {
        if extent.first.is_empty() {
            self.mirror.round.began = extent.at;
        }
        let end = extent.end.as_ref();
        if self
            .mirror
            .unfilled
            .as_ref()
            .is_some_and(|from| end.is_none_or(|end| end > from))
        {
            // The first round has only now reached these keys, so their earlier changes were ignored.
            self.mirror.unfilled = extent.end.clone();
            self.mark_unequal();
        }
        let mirror = &mut self.mirror;
        if let Some(end) = end {
            mirror.round.next = end.clone();
            mirror.round.keys += keys;
            return;
        }
        let SyncRound { began, is_spoiled, .. } = std::mem::take(&mut mirror.round);
        mirror.verified = began;
        mirror.equal = (!is_spoiled).then_some(mirror.sighting.time);
        // B10: some keys were missing or stale until now, so the earlier history is reported to clients as compacted.
        if is_spoiled && !mutated(StorageMutant::HistoryClaimed) {
            self.copied.compacted = extent.at;
        }
    }
}
