//! Finds the past changes of watched keys without reading their values.

use std::ops::{ControlFlow, RangeInclusive};

use super::group::WatchTopic;
use crate::machine::change_index::{self, ChangePosition};
use crate::machine::keys;
use crate::machine::progress::SharedState;
use crate::machine::record::VersionRecord;
use crate::machine::span::KeySpan;
use crate::tables::{CachePolicy, ScanStep, Tables, TablesError};

/// Number of versions that a scan skips before it seeks the next relevant one.
const MAX_SKIPS_BEFORE_SEEK: u32 = 4;

/// A change of one key, without its value.
pub(super) struct Change {
    pub(super) key: Box<[u8]>,
    pub(super) revision: i64,
    /// The position within the revision, if the change is from the change index.
    ordinal: u32,
    /// The revision of the replaced version if it is known, which is 0 if the key did not exist.
    pub(super) previous_revision: Option<i64>,
    pub(super) deleted: bool,
}

impl Change {
    pub(super) fn size(&self) -> usize {
        size_of::<Change>() + self.key.len()
    }
}

/// The place at which a search for changes continues.
#[derive(Clone, Debug)]
pub(super) enum ChangeCursor {
    /// In the change index, which has the changes of all keys in the order of execution.
    Index(ChangePosition),
    /// At a table key among the versions of the watched keys, which are in key order.
    Versions(Vec<u8>),
}

impl ChangeCursor {
    /// Returns a cursor in the change index, unless that does not cover `from` (C8). A single key needs no index,
    /// because its versions are sorted by revision.
    pub(super) fn in_index<T>(shared: &SharedState<T>, topic: &WatchTopic, from: i64) -> Option<ChangeCursor> {
        let is_useful = !matches!(topic.span(), KeySpan::One(_)) && shared.changes.covers(from);
        is_useful.then(|| ChangeCursor::Index(ChangePosition::start_of(from)))
    }

    /// Returns a cursor at the newest version of `key` up to `revision`.
    pub(super) fn in_versions(key: &[u8], revision: i64) -> ChangeCursor {
        ChangeCursor::Versions(version_key(key, revision))
    }

    /// Returns the cursor that finds `change` next, which this cursor has found.
    pub(super) fn at(&self, change: &Change) -> ChangeCursor {
        let &Change { revision, ordinal, .. } = change;
        match self {
            ChangeCursor::Index(_) => ChangeCursor::Index(ChangePosition { revision, ordinal }),
            ChangeCursor::Versions(_) => ChangeCursor::in_versions(&change.key, revision),
        }
    }

    /// Examines up to `rows` changes, and appends those of `topic` in `revisions` to `found`. Returns the cursor for the
    /// next call, or `None` at the end.
    pub(super) fn read(
        &self,
        tables: &impl Tables,
        topic: &WatchTopic,
        revisions: RangeInclusive<i64>,
        rows: usize,
        found: &mut Vec<Change>,
    ) -> Result<Option<ChangeCursor>, TablesError> {
        match self {
            _ if revisions.is_empty() => Ok(None),
            ChangeCursor::Index(at) => read_index(tables, *at, topic, *revisions.end(), rows, found),
            ChangeCursor::Versions(at) => read_versions(tables, at, topic, revisions, rows, found),
        }
    }
}

fn read_index(
    tables: &impl Tables,
    at: ChangePosition,
    topic: &WatchTopic,
    through: i64,
    mut rows: usize,
    found: &mut Vec<Change>,
) -> Result<Option<ChangeCursor>, TablesError> {
    let (span, mut next) = (topic.span(), None);
    change_index::scan(tables, at, &mut |change| {
        if change.position.revision > through {
            return ControlFlow::Break(());
        }
        if rows == 0 {
            next = Some(ChangeCursor::Index(change.position));
            return ControlFlow::Break(());
        }
        rows -= 1;
        if topic.wants.selects(change.deleted) && span.contains(change.key) {
            found.push(Change {
                key: change.key.into(),
                revision: change.position.revision,
                ordinal: change.position.ordinal,
                previous_revision: Some(change.previous.revision),
                deleted: change.deleted,
            });
        }
        ControlFlow::Continue(())
    })?;
    Ok(next)
}

fn read_versions(
    tables: &impl Tables,
    at: &[u8],
    topic: &WatchTopic,
    revisions: RangeInclusive<i64>,
    mut rows: usize,
    found: &mut Vec<Change>,
) -> Result<Option<ChangeCursor>, TablesError> {
    let end = match topic.span() {
        KeySpan::One(key) => version_key(key, revisions.start() - 1),
        KeySpan::Between(_, end) => keys::floor(end),
        KeySpan::From(_) => keys::END.to_vec(),
    };
    let (mut key, mut last_key) = (Vec::new(), Vec::new());
    let (mut skips, mut follows_change, mut next) = (0, false, Ok(None));
    tables.skim(at, Some(&end), CachePolicy::Once, &mut |table_key, row| {
        if rows == 0 {
            next = Ok(Some(ChangeCursor::Versions(table_key.to_vec())));
            return ScanStep::Stop;
        }
        rows -= 1;
        std::mem::swap(&mut key, &mut last_key);
        let Some(revision) = keys::parse(table_key, &mut key) else {
            let what = format!("invalid key version at \"{}\"", table_key.escape_ascii());
            next = Err(TablesError::Damaged { what });
            return ScanStep::Stop;
        };
        let deleted = VersionRecord::is_deletion(row.head());
        if key != last_key {
            skips = 0;
        } else if follows_change && let Some(newer) = found.last_mut() {
            newer.previous_revision = Some(if deleted { 0 } else { revision });
        }
        follows_change = false;
        if !revisions.contains(&revision) {
            skips += 1;
            return match (skips < MAX_SKIPS_BEFORE_SEEK, revision < *revisions.start()) {
                (true, _) => ScanStep::Next,
                (false, true) => ScanStep::Seek(keys::after_group(table_key)),
                (false, false) => ScanStep::Seek(keys::at_revision(table_key, *revisions.end())),
            };
        }
        skips = 0;
        if topic.wants.selects(deleted) {
            follows_change = true;
            found.push(Change {
                key: key[..].into(),
                revision,
                ordinal: 0,
                previous_revision: None,
                deleted,
            });
        }
        ScanStep::Next
    })?;
    next
}

fn version_key(key: &[u8], revision: i64) -> Vec<u8> {
    let mut table_key = Vec::new();
    keys::version_key(&mut table_key, key, revision);
    table_key
}
