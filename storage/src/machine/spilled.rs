//! The ranges and leases whose [deletions](super::deletion) are neither pending versions nor in the tables.

use std::collections::BTreeMap;

use super::command::DeleteRange;
use super::record::VersionRecord;
use super::span::KeySpan;

/// Hides rows of the tables. Pending versions and attachments take precedence over it.
#[derive(Default)]
pub(super) struct SpilledDeletions {
    /// The ranges and the leases, each with the revision of its deletion.
    ranges: Vec<(DeleteRange, i64)>,
    leases: BTreeMap<i64, i64>,
}

impl SpilledDeletions {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.leases.is_empty()
    }

    pub(super) fn add_range(&mut self, range: DeleteRange, revision: i64) {
        self.ranges.push((range, revision));
    }

    pub(super) fn add_lease(&mut self, id: i64, revision: i64) {
        self.leases.entry(id).or_insert(revision);
    }

    /// Returns whether a key, which has this lease in the tables, was deleted up to `revision`.
    pub(super) fn hides(&self, key: &[u8], lease: i64, revision: i64) -> bool {
        let mut ranges = self.ranges.iter().take_while(|(_, deleted)| *deleted <= revision);
        ranges.any(|(range, _)| KeySpan::new(&range.key, &range.range_end).contains(key))
            || self.leases.get(&lease).is_some_and(|deleted| *deleted <= revision)
    }

    /// Returns what a read at `revision` sees instead of a version in the tables.
    pub(super) fn apply<'r>(&self, key: &[u8], record: VersionRecord<'r>, revision: i64) -> VersionRecord<'r> {
        match record {
            VersionRecord::Put { lease, .. } if self.hides(key, lease, revision) => VersionRecord::Deleted,
            record => record,
        }
    }
}
