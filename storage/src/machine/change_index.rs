//! The change index, which lists the changed keys in the order of execution.
//!
//! Versions are sorted by key. With this index, watches find the events of a revision and garbage collection finds the
//! replaced versions without reading any other key.
//!
//! ```text
//! "i/c" | revision i64 | ordinal u32 of the last change → RowHeader | StoredChange …
//! ```
//!
//! A row holds many changes, so that the index adds little to the cost of a write. The rows are local to the node, and
//! are written in the same batch as their versions.
//!
//! C10: the index is used only for revisions that it covers without a gap. Snapshots, imports, rollbacks and older
//! builds add versions without indexing them, so the coverage starts again after each of these.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicI64, Ordering};

use serde::{Deserialize, Serialize, Serializer};

use super::mutant::{StorageMutant, mutated};
use super::reply::Revision;
use crate::encoding;
use crate::tables::{CachePolicy, ScanStep, TableBatch, Tables, TablesError};

const PREFIX: &[u8] = b"i/c";
const END: &[u8] = b"i/d";

/// The size at which a row ends. A reader decodes a row from its start.
const ROW_BYTES: usize = if cfg!(test) { 24 } else { 4 << 10 };

/// The position of a change in the order of execution.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct ChangePosition {
    pub(super) revision: i64,
    /// The number of earlier changes in the same revision.
    pub(super) ordinal: u32,
}

impl ChangePosition {
    /// Returns the position of the first change of a revision.
    pub(super) fn start_of(revision: i64) -> ChangePosition {
        ChangePosition { revision, ordinal: 0 }
    }

    /// Returns the table key of the row that ends with this change.
    pub(super) fn table_key(self) -> Vec<u8> {
        [PREFIX, &self.revision.max(0).to_be_bytes(), &self.ordinal.to_be_bytes()].concat()
    }
}

/// The version that a change replaces.
#[derive(Copy, Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(super) struct PreviousVersion {
    /// Its revision, or 0 if the key did not exist.
    pub(super) revision: i64,
    /// Whether its value may be stored outside its row.
    pub(super) may_be_large: bool,
}

/// A change of one key. A key has at most one change in a revision.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) struct IndexedChange<'k> {
    pub(super) position: ChangePosition,
    pub(super) key: &'k [u8],
    pub(super) deleted: bool,
    pub(super) previous: PreviousVersion,
    /// Whether this is the last change in its row of the index.
    pub(super) ends_row: bool,
}

#[derive(Serialize, Deserialize)]
struct RowHeader {
    /// The first covered revision at the time when the row was written.
    covered_from: i64,
}

/// A change, relative to the preceding one in its row.
#[derive(Serialize, Deserialize)]
struct StoredChange<'k> {
    revision_increase: i64,
    ordinal: u32,
    shared_key_bytes: usize,
    #[serde(serialize_with = "serialize_bytes")]
    key_suffix: &'k [u8],
    deleted: bool,
    previous: PreviousVersion,
}

/// Writes a slice at once. By default serde writes it byte by byte, with the same result.
fn serialize_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// The range of revisions that the index covers.
pub(super) struct ChangeIndex {
    covered_from: AtomicI64,
}

impl ChangeIndex {
    /// Loads the coverage of a store at `revision`. Nothing is covered unless that revision itself is indexed.
    pub(super) fn load(tables: &impl Tables, revision: i64) -> Result<ChangeIndex, TablesError> {
        let mut covered_from = revision.saturating_add(1);
        let newest = if mutated(StorageMutant::IndexGapIgnored) {
            0
        } else {
            revision
        };
        tables.scan(
            &ChangePosition::start_of(newest).table_key(),
            Some(END),
            &mut |_, row| {
                if let Ok(header) = postcard::from_bytes::<RowHeader>(row) {
                    covered_from = header.covered_from;
                }
                ScanStep::Stop
            },
        )?;
        let covered_from = AtomicI64::new(covered_from);
        Ok(ChangeIndex { covered_from })
    }

    /// Returns whether all changes from `revision` up to the store's revision were indexed. Read the store's revision
    /// first. Garbage collection removes the changes below the compacted revision.
    pub(super) fn covers(&self, revision: i64) -> bool {
        // The first revision has no changes.
        revision.max(Revision::FIRST.0 + 1) >= self.covered_from.load(Ordering::Acquire)
    }

    /// Records that changes up to `revision` were not indexed. Must be called before that revision is published.
    pub(super) fn restart_after(&self, revision: i64) {
        self.covered_from.store(revision.saturating_add(1), Ordering::Release);
    }

    /// Adds changes to a batch. Each item has the revision, the key, whether the key was deleted, and the replaced
    /// version. `position` is that of the batch's last change so far, and the new one is returned.
    pub(super) fn append<'k>(
        &self,
        batch: &mut impl TableBatch,
        changes: impl Iterator<Item = (i64, &'k [u8], bool, PreviousVersion)>,
        mut position: ChangePosition,
    ) -> ChangePosition {
        let covered_from = self.covered_from.load(Ordering::Relaxed);
        let mut changes = changes.peekable();
        while changes.peek().is_some() {
            let mut row = encoding::append(Vec::with_capacity(512), &RowHeader { covered_from });
            let (mut last_revision, mut last_key): (i64, &[u8]) = (0, &[]);
            while let Some((revision, key, deleted, previous)) = changes.next_if(|_| row.len() < ROW_BYTES) {
                let ordinal = if revision == position.revision {
                    position.ordinal + 1
                } else {
                    0
                };
                position = ChangePosition { revision, ordinal };
                let shared_key_bytes = key.iter().zip(last_key).take_while(|(a, b)| a == b).count();
                let stored = StoredChange {
                    revision_increase: revision - last_revision,
                    ordinal,
                    shared_key_bytes,
                    key_suffix: &key[shared_key_bytes..],
                    deleted,
                    previous,
                };
                row = encoding::append(row, &stored);
                (last_revision, last_key) = (revision, key);
            }
            batch.put(&position.table_key(), &row);
        }
        position
    }
}

/// Visits the indexed changes at and after `from` in order, until `visit` breaks. The last ones may belong to revisions
/// that are not published yet.
pub(super) fn scan(
    tables: &impl Tables,
    from: ChangePosition,
    visit: &mut dyn FnMut(IndexedChange<'_>) -> ControlFlow<()>,
) -> Result<(), TablesError> {
    let (mut key, mut result) = (Vec::new(), Ok(()));
    tables.skim(
        &from.table_key(),
        Some(END),
        CachePolicy::Once,
        &mut |table_key, row| {
            visit_row(row.head(), from, &mut key, visit).unwrap_or_else(|| {
                let what = format!("invalid row of the change index at \"{}\"", table_key.escape_ascii());
                result = Err(TablesError::Damaged { what });
                ScanStep::Stop
            })
        },
    )?;
    result
}

/// Visits the changes of a row at and after `from`. `key` is a buffer. Returns `None` if the row is invalid.
fn visit_row(
    row: &[u8],
    from: ChangePosition,
    key: &mut Vec<u8>,
    visit: &mut dyn FnMut(IndexedChange<'_>) -> ControlFlow<()>,
) -> Option<ScanStep> {
    let (_, mut rest) = postcard::take_from_bytes::<RowHeader>(row).ok()?;
    let mut position = ChangePosition::default();
    while !rest.is_empty() {
        let stored;
        (stored, rest) = postcard::take_from_bytes::<StoredChange<'_>>(rest).ok()?;
        position.revision = position.revision.checked_add(stored.revision_increase)?;
        position.ordinal = stored.ordinal;
        key.truncate(stored.shared_key_bytes);
        key.extend_from_slice(stored.key_suffix);
        let change = IndexedChange {
            position,
            key,
            deleted: stored.deleted,
            previous: stored.previous,
            ends_row: rest.is_empty(),
        };
        if position >= from && visit(change).is_break() {
            return Some(ScanStep::Stop);
        }
    }
    Some(ScanStep::Next)
}
