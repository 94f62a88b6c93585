//! Decides which versions compaction drops.
//!
//! Compaction at a revision keeps all later versions of each key. It also keeps the version that a reader at that
//! revision sees, unless that version is a deletion. Reads at that revision and later therefore give the same results
//! as before. The other versions stay in the tables until garbage collection removes them, and no result may depend on
//! whether they have been removed yet.
//!
//! Garbage collection also keeps the deletions in the compacted revision itself, because a watch may begin at that
//! revision. These deletions are not part of the replicated state. Snapshots and hashes exclude them, so that they
//! match those of older builds, which have no watches and drop these deletions. On a node that installed a peer's
//! snapshot, the earliest revision at which a watch can begin is therefore one later.

use super::keys;
use super::record::VersionRecord;

/// Classifies rows as kept or dropped by compaction. Rows must be passed in table key order.
///
/// Snapshots, hashes and comparisons of states skip dropped versions, because nodes collect garbage at different times.
#[derive(Clone, Debug)]
pub struct CompactionFilter {
    compacted: i64,
    /// The table key, without its revision suffix, of the last row seen whose revision is at most `compacted`.
    group: Option<Vec<u8>>,
}

/// Counts the keys that exist at the newest revision. Rows must be passed in table key order.
#[derive(Clone, Debug)]
pub struct LiveKeyCount {
    /// A filter that compacts at the newest revision, and so keeps one version of each existing key.
    filter: CompactionFilter,
    keys: u64,
}

impl Default for LiveKeyCount {
    fn default() -> LiveKeyCount {
        LiveKeyCount {
            filter: CompactionFilter::new(i64::MAX),
            keys: 0,
        }
    }
}

impl LiveKeyCount {
    /// Adds the next row.
    pub fn row(&mut self, table_key: &[u8], value: &[u8]) {
        let exists = keys::split(table_key).is_some() && !self.filter.drops(table_key, value);
        self.keys += u64::from(exists);
    }

    /// Returns the number of existing keys.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.keys
    }
}

/// The effect of compaction on a row.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) enum RowStatus {
    /// The row is kept, or is not a version.
    Kept,
    /// A newer version hides the row from every reader.
    Hidden,
    /// The row is a deletion, which must not be removed before the versions that it hides.
    Tombstone,
}

impl CompactionFilter {
    /// Creates a filter for a store that is compacted at `compacted` (see [`ApplyProgress`](super::ApplyProgress)),
    /// starting at its first row.
    #[must_use]
    pub fn new(compacted: i64) -> CompactionFilter {
        CompactionFilter { compacted, group: None }
    }

    /// Returns whether compaction drops this row. Rows come in the order of their table keys, newer versions of a key
    /// first.
    pub fn drops(&mut self, table_key: &[u8], value: &[u8]) -> bool {
        self.classify(table_key, value) != RowStatus::Kept
    }

    pub(super) fn classify(&mut self, table_key: &[u8], value: &[u8]) -> RowStatus {
        let Some((group, revision)) = keys::split(table_key) else {
            return RowStatus::Kept;
        };
        if revision > self.compacted {
            return RowStatus::Kept;
        }
        if self.group.as_deref() == Some(group) {
            return RowStatus::Hidden;
        }
        let seen = self.group.get_or_insert_default();
        seen.clear();
        seen.extend_from_slice(group);
        if VersionRecord::is_deletion(value) {
            RowStatus::Tombstone
        } else {
            RowStatus::Kept
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify_all(compacted: i64, rows: &[(&str, i64, VersionRecord<'_>)]) -> Vec<RowStatus> {
        let mut leftovers = CompactionFilter::new(compacted);
        let mut table_key = Vec::new();
        rows.iter()
            .map(|(key, revision, record)| {
                keys::version_key(&mut table_key, key.as_bytes(), *revision);
                let mut value = Vec::new();
                record.encode(&mut value);
                leftovers.classify(&table_key, &value)
            })
            .collect()
    }

    #[test]
    fn visible_versions_are_kept_and_hidden_ones_are_dropped() {
        use RowStatus::{Hidden, Kept, Tombstone};
        let put = VersionRecord::Put {
            create_revision: 1,
            version: 1,
            lease: 0,
            value: b"v",
        };
        let rows = [
            ("a", 9, put),
            ("a", 5, put),
            ("a", 4, VersionRecord::Deleted),
            ("a", 3, put),
            ("b", 5, VersionRecord::Deleted),
            ("b", 2, put),
            ("c", 6, VersionRecord::Deleted),
            ("c", 4, put),
            ("d", 7, put),
            ("e", 2, VersionRecord::Deleted),
        ];
        assert_eq!(
            classify_all(5, &rows),
            [
                Kept, Kept, Hidden, Hidden, Tombstone, Hidden, Kept, Kept, Kept, Tombstone
            ]
        );
        assert_eq!(classify_all(-1, &rows), [Kept; 10]);
        let mut leftovers = CompactionFilter::new(5);
        assert!(!leftovers.drops(keys::META, b""), "rows other than versions are kept");
    }
}
