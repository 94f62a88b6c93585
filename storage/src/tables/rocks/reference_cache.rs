//! Keeps the newest references to the value log in memory.
//!
//! Watches and garbage collection look up recent versions by key and revision. Finding a reference in RocksDB costs
//! several times as much as reading its value. Only the writer of a reference adds it here, and it is removed before
//! its row is replaced or deleted (C6).

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::machine::keys;
use crate::memory::MemoryAccount;

/// The size of the cache, unless the memory budget changes it.
const DEFAULT_BYTES: u64 = 16 << 20;
/// The memory of an entry, with its share of the tree.
const ENTRY_BYTES: u64 = 112;
/// Longer references, which need very large revisions and lease IDs, are not cached.
const MAX_ROW_BYTES: usize = 39;

/// Maps the revision and the hash of a table key to the length and the bytes of its row.
type Entries = BTreeMap<(i64, u64), (u8, [u8; MAX_ROW_BYTES])>;

/// A cache of references that evicts the oldest revisions first.
pub(super) struct ReferenceCache {
    entries: Arc<Mutex<Entries>>,
    /// The hash only has to tell the keys of one revision apart. Its seed is secret, so clients cannot cause collisions.
    hasher: RandomState,
    pub(super) memory: Arc<MemoryAccount>,
}

/// Applies the limit of `memory`, and reports the size to it.
fn fit(entries: &mut Entries, memory: &MemoryAccount) {
    let capacity = memory.cache_capacity(DEFAULT_BYTES) / ENTRY_BYTES;
    while entries.len() as u64 > capacity {
        entries.pop_first();
    }
    memory.set_used(entries.len() as u64 * ENTRY_BYTES);
}

impl Default for ReferenceCache {
    fn default() -> ReferenceCache {
        let (entries, memory) = (Arc::<Mutex<Entries>>::default(), Arc::<MemoryAccount>::default());
        let shared = Arc::clone(&entries);
        memory.on_over_limit(move |memory| {
            if let Ok(mut entries) = shared.try_lock() {
                fit(&mut entries, memory);
            }
        });
        ReferenceCache {
            entries,
            hasher: RandomState::new(),
            memory,
        }
    }
}

impl ReferenceCache {
    /// Locks the entries, if `table_key` is that of a version. Also returns its key in them.
    fn lock(&self, table_key: &[u8]) -> Option<((i64, u64), MutexGuard<'_, Entries>)> {
        let (group, revision) = keys::split(table_key)?;
        let key = (revision, self.hasher.hash_one(group));
        Some((key, self.entries.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    pub(super) fn insert(&self, table_key: &[u8], row: &[u8]) {
        let mut bytes = [0; MAX_ROW_BYTES];
        if let Some((used, (key, mut entries))) = bytes.get_mut(..row.len()).zip(self.lock(table_key)) {
            used.copy_from_slice(row);
            entries.insert(key, (row.len() as u8, bytes));
            fit(&mut entries, &self.memory);
        }
    }

    pub(super) fn get(&self, table_key: &[u8]) -> Option<Vec<u8>> {
        let (key, entries) = self.lock(table_key)?;
        entries
            .get(&key)
            .map(|(length, bytes)| bytes[..usize::from(*length)].to_vec())
    }

    pub(super) fn remove(&self, table_key: &[u8]) -> Option<Vec<u8>> {
        let (key, mut entries) = self.lock(table_key)?;
        let (length, bytes) = entries.remove(&key)?;
        fit(&mut entries, &self.memory);
        Some(bytes[..length.into()].to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_budget_evicts_the_oldest_revisions() {
        let cache = ReferenceCache::default();
        let key = |revision: u8| [&b"k"[..], &(!u64::from(revision)).to_be_bytes()].concat();
        (1..=9).for_each(|revision| cache.insert(&key(revision), &[revision]));
        cache.memory.set_limit(2 * ENTRY_BYTES);
        assert_eq!(
            [7, 8, 9].map(|revision| cache.get(&key(revision))),
            [None, Some(vec![8]), Some(vec![9])]
        );
        assert_eq!(
            (cache.remove(&key(8)), cache.memory.used()),
            (Some(vec![8]), ENTRY_BYTES)
        );
    }
}
