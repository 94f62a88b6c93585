//! Rounds over all keys of a mirror, which copy, compare and repair them (B8, B9).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::super::keys;
use super::super::super::mutant::{StorageMutant, mutated};
use super::super::super::span::Span;
use super::super::CopiedVersion;
use super::{Extent, Fingerprint, Mirroring, Objection, Round, Verdict};
use crate::machine::reader::Reader;
use crate::machine::view::{Values, View};
use crate::tables::{Tables, TablesError};

/// The limits of a [`MirrorPage`]. They are small, because comparing a page blocks the applier.
const PAGE_KEYS: u64 = 5000;
const PAGE_BYTES: usize = 8 << 20;

/// A range of the mirror's own keys. If the source is lost, rounds of such pages allow the mirror to open without it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorPage {
    /// The range.
    pub extent: Extent,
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
        let view = View::new(self.tables(), None, at).once();
        view.walk(Span::From(&first), at, Values::Needed, &mut |found| {
            if fingerprint.keys >= PAGE_KEYS || bytes >= PAGE_BYTES {
                end = Some(Bytes::copy_from_slice(found.key));
                return ControlFlow::Break(());
            }
            bytes += found.key.len() + found.value.len();
            leases.extend((found.lease != 0).then_some(found.lease));
            fingerprint.add(found);
            ControlFlow::Continue(())
        })?;
        Ok(MirrorPage {
            extent: Extent { at, first, end },
            fingerprint,
            leases,
        })
    }
}

impl Extent {
    fn span(&self) -> Span<'_> {
        let first = &self.first[..];
        let end = self.end.as_ref();
        end.map_or(Span::From(first), |end| Span::Between(first, end))
    }
}

impl<T: Tables> Mirroring<'_, '_, T> {
    pub(super) fn take_page(&mut self, extent: &Extent, versions: &[CopiedVersion]) -> Verdict {
        if let Err(objection) = self.check(extent) {
            return Ok(Err(objection));
        }
        let belongs = |version: &CopiedVersion| {
            version.put.is_some() && version.is_possible(extent.at) && extent.span().contains(&version.key)
        };
        if !versions.iter().all(belongs) || !versions.is_sorted_by(|a, b| a.key < b.key) {
            return Ok(Err(Objection::Malformed));
        }
        let repairs = self.repairs(extent, versions)?;
        // B9: a repair must also be newer than the compacted revision, because some nodes may have removed the versions
        // up to it.
        for repair in &repairs {
            let newest = self.newest_revision(&repair.key)?.max(self.machine.compacted);
            if repair.revision <= newest && !mutated(StorageMutant::PastRewritten) {
                return Ok(Err(Objection::Diverged));
            }
        }
        for repair in &repairs {
            let is_known = self.mirror.covers(&repair.key);
            let before = is_known.then(|| self.machine.head(&repair.key, self.finder));
            self.adopt(repair, before.transpose()?.flatten());
        }
        if !repairs.is_empty() {
            self.spoil();
        }
        self.pass(extent, versions.len() as u64);
        Ok(Ok(()))
    }

    pub(super) fn compare(&mut self, extent: &Extent, original: Fingerprint) -> Verdict {
        if let Err(objection) = self.check(extent) {
            return Ok(Err(objection));
        }
        let mut own = Fingerprint::default();
        let view = self.machine.view(extent.at).once();
        view.walk(extent.span(), extent.at, Values::Needed, &mut |found| {
            own.add(found);
            if own.keys > original.keys {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        if own != original && !mutated(StorageMutant::DifferenceIgnored) {
            return Ok(Err(Objection::Differs));
        }
        self.pass(extent, own.keys);
        Ok(Ok(()))
    }

    /// B9: compacts the mirror, but only so far that every version that a later page may add is newer than the
    /// compacted revision.
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), Objection> {
        if revision > self.mirror.verified && !mutated(StorageMutant::CompactedUnverified) {
            return Err(Objection::Misplaced);
        }
        self.machine.compact(revision).map_err(|_| Objection::Misplaced)
    }

    /// B8: checks that `extent` is the next range of the round, at the mirror's revision.
    fn check(&self, extent: &Extent) -> Result<(), Objection> {
        if extent.end.as_ref().is_some_and(|end| *end <= extent.first) {
            return Err(Objection::Malformed);
        }
        let is_present = self.is_at(extent.at) || mutated(StorageMutant::PageOvertaken);
        let is_next = extent.first == self.mirror.round.next || mutated(StorageMutant::RangeOmitted);
        (is_present && is_next).then_some(()).ok_or(Objection::Misplaced)
    }

    /// Returns the versions that must be added to make the keys in `extent` equal to `versions`.
    fn repairs(&self, extent: &Extent, versions: &[CopiedVersion]) -> Result<Vec<CopiedVersion>, TablesError> {
        let mut missing: BTreeMap<&[u8], _> = versions.iter().map(|version| (&version.key[..], version)).collect();
        let (mut repairs, revision) = (Vec::new(), self.machine.revision);
        let view = self.machine.view(revision).once();
        view.walk(extent.span(), revision, Values::Needed, &mut |found| {
            match missing.remove(found.key) {
                Some(version) if version.found() == Some(found) => {}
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

    /// Advances the round past `extent`, whose `keys` keys now equal the source's.
    fn pass(&mut self, extent: &Extent, keys: u64) {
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
            // Changes of these keys were ignored until now.
            self.mirror.unfilled = extent.end.clone();
            self.spoil();
        }
        let mirror = &mut self.mirror;
        if let Some(end) = end {
            mirror.round.next = end.clone();
            mirror.round.keys += keys;
            return;
        }
        let Round { began, is_spoiled, .. } = std::mem::take(&mut mirror.round);
        mirror.verified = began;
        mirror.equal = (!is_spoiled).then_some(mirror.sighting.time);
        // B10: some keys were missing or stale until now, so the earlier history is reported to clients as compacted.
        if is_spoiled && !mutated(StorageMutant::HistoryClaimed) {
            self.copied.compacted = extent.at;
        }
    }
}
