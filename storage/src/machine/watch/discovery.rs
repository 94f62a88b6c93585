//! The first phase of a history scan, which lists the changes that a watch needs next.
//!
//! The change index is cheap if the watch starts recently or selects many of the changes. The versions of the watched
//! keys are cheap if there are few such keys. Neither cost is known in advance, so the two searches alternate, and the
//! first result is used. Only the second search works for revisions that the index does not cover.

use super::cursor::{Change, ChangeCursor};
use super::group::WatchTopic;
use super::memory::MemoryCharge;
use super::mutant::{StorageMutant, mutated};
use crate::machine::progress::SharedState;
use crate::tables::{Tables, TablesError};

/// The number of changes that a search examines in one turn. A search in the index ends once it has found as many,
/// because it can continue later at no extra cost.
const TURN_ROWS: usize = if cfg!(test) { 8 } else { 1024 };

/// Reading one version costs about as much as reading this many changes in the index.
const INDEXED_CHANGES_PER_VERSION: usize = 4;

/// All changes of a topic in a range of revisions. The range is empty if the changes of `from` alone are too many.
pub(super) struct ChangeList {
    from: i64,
    pub(super) through: i64,
    /// The changes, which are in revision order once the search has ended.
    changes: Vec<Change>,
    charge: MemoryCharge,
}

impl ChangeList {
    pub(super) fn contains(&self, revision: i64) -> bool {
        self.from <= revision && revision <= self.through
    }

    pub(super) fn size(&self) -> usize {
        self.charge.bytes()
    }

    /// Returns the changes at and after `revision`.
    pub(super) fn since(&self, revision: i64) -> &[Change] {
        &self.changes[self.changes.partition_point(|change| change.revision < revision)..]
    }

    fn sort(&mut self) {
        self.changes.sort_by_key(|change| change.revision);
    }

    /// Drops the newest revisions until at most `max_bytes` are left.
    fn truncate(&mut self, max_bytes: usize) {
        self.sort();
        let mut bytes = self.size();
        while bytes > max_bytes
            && let Some(newest) = self.changes.last().map(|change| change.revision)
        {
            while let Some(dropped) = self.changes.pop_if(|change| change.revision == newest) {
                bytes -= dropped.size();
            }
            if !mutated(StorageMutant::DroppedUntold) {
                self.through = newest - 1;
            }
        }
        self.changes.shrink_to_fit();
        self.charge.resize(bytes);
    }
}

/// A search with one cursor.
struct Search {
    /// `None` once the list is complete.
    cursor: Option<ChangeCursor>,
    list: ChangeList,
}

impl Search {
    /// Examines up to `rows` changes. Returns how many of them were selected.
    fn advance(
        &mut self,
        tables: &impl Tables,
        topic: &WatchTopic,
        rows: usize,
        max_bytes: usize,
    ) -> Result<usize, TablesError> {
        let Some(cursor) = self.cursor.as_ref().filter(|_| rows > 0) else {
            return Ok(0);
        };
        let list = &mut self.list;
        let before = list.changes.len();
        self.cursor = cursor.read(tables, topic, list.from..=list.through, rows, &mut list.changes)?;
        let found = list.changes.len() - before;
        let added: usize = list.changes[before..].iter().map(Change::size).sum();
        list.charge.resize(list.size() + added);
        if let Some(ChangeCursor::Index(next)) = &self.cursor
            && list.changes.len() >= TURN_ROWS
        {
            list.through = next.revision;
        }
        if list.size() > max_bytes {
            // The free quarter keeps the number of sorts low.
            list.truncate(max_bytes / 4 * 3);
        }
        Ok(found)
    }
}

/// The searches for the changes of one topic.
pub(super) struct Discovery {
    index: Option<Search>,
    versions: Option<Search>,
}

impl Discovery {
    pub(super) fn new<T: Tables>(shared: &SharedState<T>, topic: &WatchTopic, from: i64) -> Discovery {
        let through = shared.progress().revision.0;
        let search = |cursor| Search {
            cursor: Some(cursor),
            list: ChangeList {
                from,
                through,
                changes: Vec::new(),
                charge: MemoryCharge::new(&shared.watch_memory, 0),
            },
        };
        Discovery {
            index: ChangeCursor::in_index(shared, topic, from).map(search),
            versions: Some(search(ChangeCursor::in_versions(&topic.key, through))),
        }
    }

    /// Examines about `rows` changes. Returns the oldest changes that fit into `max_bytes`, once they are known.
    pub(super) fn advance(
        &mut self,
        tables: &impl Tables,
        topic: &WatchTopic,
        mut rows: usize,
        max_bytes: usize,
    ) -> Result<Option<ChangeList>, TablesError> {
        while rows > 0 {
            let mut turn = rows.min(TURN_ROWS);
            rows -= turn;
            if let Some(index) = &mut self.index {
                // The other search gets as much time as this one has spent on unwatched keys.
                let unwatched = turn - index.advance(tables, topic, turn, max_bytes)?;
                turn = index
                    .cursor
                    .as_ref()
                    .map_or(0, |_| unwatched.div_ceil(INDEXED_CHANGES_PER_VERSION));
            }
            if let Some(versions) = &mut self.versions {
                versions.advance(tables, topic, turn, max_bytes)?;
            }
            for search in [&mut self.index, &mut self.versions] {
                if let Some(Search { mut list, .. }) = search.take_if(|search| search.cursor.is_none()) {
                    list.sort();
                    list.changes.shrink_to_fit();
                    return Ok(Some(list));
                }
            }
        }
        Ok(None)
    }
}
