//! New versions that are not in the tables yet.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::change_index::{ChangeIndex, ChangePosition, PreviousVersion};
use super::keys;
use super::record::VersionRecord;
use super::span::KeySpan;
use super::spilled::SpilledDeletions;
use super::watch::feed::FeedChange;
use crate::tables::{TableBatch, ValueSource};

/// The versions of one batch. Commands of the batch see them in addition to the tables.
#[derive(Default)]
pub(super) struct PendingVersions {
    keys: BTreeMap<Bytes, Vec<PendingVersion>>,
    bytes: usize,
    /// The part of `bytes` that are large values.
    large_bytes: usize,
    /// The number of versions added, which gives each its position within a revision.
    order: usize,
    /// The number of versions that are in the batch's change index, and the position of the last one.
    indexed: (usize, ChangePosition),
    pub(super) spilled: SpilledDeletions,
}

/// A pending version of a key. Each key's list is ordered from old to new.
struct PendingVersion {
    revision: i64,
    order: usize,
    /// The version that it replaces, or `None` if it is imported.
    previous: Option<PreviousVersion>,
    /// The encoded record, without its value if that is large.
    record: Vec<u8>,
    large: Option<LargeValue>,
}

/// A large value, which shares the memory of its slot's batch.
pub(super) struct LargeValue {
    pub(super) value: Bytes,
    pub(super) source: ValueSource,
}

impl PendingVersions {
    /// Adds a version, which replaces an earlier one of the same key and revision.
    pub(super) fn add(
        &mut self,
        key: &Bytes,
        revision: i64,
        previous: Option<PreviousVersion>,
        record: Vec<u8>,
        large: Option<LargeValue>,
    ) {
        let value = large.as_ref().map_or(0, |large| large.value.len());
        self.bytes += key.len() + record.len() + value + 32;
        self.large_bytes += value;
        self.order += 1;
        let version = PendingVersion {
            revision,
            order: self.order,
            previous,
            record,
            large,
        };
        let versions = self.keys.entry(key.clone()).or_insert_with(|| Vec::with_capacity(1));
        match versions.last_mut() {
            Some(last) if last.revision == revision => {
                *last = PendingVersion {
                    previous: last.previous,
                    ..version
                }
            }
            _ => versions.push(version),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.spilled.is_empty()
    }

    /// Moves the deletion of `key` into a table batch, unless it hides another pending version. Returns whether it did.
    pub(super) fn spill_deletion(&mut self, key: &[u8], batch: &mut impl TableBatch) -> bool {
        let Some([deletion]) = self.keys.get(key).map(Vec::as_slice) else {
            return false;
        };
        let mut table_key = Vec::with_capacity(key.len() + 16);
        keys::version_key(&mut table_key, key, deletion.revision);
        batch.put(&table_key, &deletion.record);
        self.keys.remove(key);
        true
    }

    /// Returns the approximate size of the versions in a table batch.
    pub(super) fn row_bytes(&self) -> usize {
        self.bytes - self.large_bytes
    }

    /// Returns the approximate size of the versions with their large values.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the changed keys, each with the revision of its last change.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&Bytes, i64)> {
        let newest = |(key, versions): (_, &Vec<PendingVersion>)| Some((key, versions.last()?.revision));
        self.keys.iter().filter_map(newest)
    }

    /// Adds the rows of the change index that a batch still lacks. No version may be imported.
    pub(super) fn index_into(&mut self, batch: &mut impl TableBatch, index: &ChangeIndex) {
        let (indexed, position) = self.indexed;
        let mut ordered = vec![None; self.order - indexed];
        for (key, versions) in &self.keys {
            for version in versions.iter().filter(|version| version.order > indexed) {
                let previous = version.previous.unwrap_or_default();
                let deleted = VersionRecord::is_deletion(&version.record);
                ordered[version.order - indexed - 1] = Some((version.revision, &key[..], deleted, previous));
            }
        }
        self.indexed = (self.order, index.append(batch, ordered.into_iter().flatten(), position));
    }

    /// Moves all versions into a table batch, and also appends them to `changes` if that is given.
    pub(super) fn drain_into(&mut self, batch: &mut impl TableBatch, mut changes: Option<&mut Vec<FeedChange>>) {
        let mut table_key = Vec::with_capacity(64);
        for (key, versions) in std::mem::take(self).keys {
            for version in versions {
                keys::version_key(&mut table_key, &key, version.revision);
                match &version.large {
                    Some(large) => batch.put_large(&table_key, &version.record, &large.value, large.source),
                    None => batch.put(&table_key, &version.record),
                }
                if let Some(changes) = &mut changes {
                    // Copy the large value, because watch events outlive the log entry's batch and would otherwise keep
                    // all of its memory allocated.
                    let record = match version.large {
                        Some(large) => [&version.record[..], &large.value].concat(),
                        None => version.record,
                    };
                    changes.push(FeedChange {
                        key: key.clone(),
                        revision: version.revision,
                        previous_revision: version.previous.map(|previous| previous.revision),
                        order: version.order,
                        record,
                    });
                }
            }
        }
    }

    /// Returns the version of one key that is seen at `revision`.
    pub(super) fn find(&self, key: &[u8], revision: i64) -> Option<(i64, VersionRecord<'_>)> {
        if self.keys.is_empty() {
            return None;
        }
        visible_at(self.keys.get(key)?, revision)
    }

    /// Returns the versions of the keys in `span` that are seen at `revision`, in key order.
    pub(super) fn iter<'p>(
        &'p self,
        span: KeySpan<'p>,
        revision: i64,
    ) -> impl Iterator<Item = (&'p [u8], i64, VersionRecord<'p>)> {
        let (from, to) = match span {
            KeySpan::One(key) => (Bound::Included(key), Bound::Included(key)),
            // `BTreeMap::range` panics if the end is before the start, so such a span is turned into an empty range.
            KeySpan::Between(from, end) => (Bound::Included(from), Bound::Excluded(end.max(from))),
            KeySpan::From(from) => (Bound::Included(from), Bound::Unbounded),
        };
        self.keys
            .range::<[u8], _>((from, to))
            .filter_map(move |(key, versions)| {
                let (revision, record) = visible_at(versions, revision)?;
                Some((&key[..], revision, record))
            })
    }
}

fn visible_at(versions: &[PendingVersion], revision: i64) -> Option<(i64, VersionRecord<'_>)> {
    let version = versions.iter().rev().find(|version| version.revision <= revision)?;
    let mut record = VersionRecord::decode(&version.record).expect("the record was encoded here");
    if let (VersionRecord::Put { value, .. }, Some(large)) = (&mut record, &version.large) {
        *value = &large.value;
    }
    Some((version.revision, record))
}
