//! A cache of the metadata of recently used keys, so that a put or a comparison need not read the tables.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quick_cache::{Lifecycle, Weighter};

use super::change_index::PreviousVersion;
use super::view::KeyValueRef;
use crate::memory::{MemoryAccount, ResizableCache};
use crate::tables::LARGE_VALUE_BYTES;

/// The metadata of a key's newest version.
#[derive(Copy, Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct KeyMetadata {
    pub(super) mod_revision: i64,
    pub(super) create_revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
    /// Whether the value may be stored outside its row.
    pub(super) may_be_large: bool,
}

impl From<KeyValueRef<'_>> for KeyMetadata {
    fn from(found: KeyValueRef<'_>) -> KeyMetadata {
        KeyMetadata {
            mod_revision: found.mod_revision,
            create_revision: found.create_revision,
            version: found.version,
            lease: found.lease,
            // A large value appears empty to a read that needs no values.
            may_be_large: found.value.is_empty() || found.value.len() >= LARGE_VALUE_BYTES,
        }
    }
}

impl KeyMetadata {
    /// Returns this version as the change index records it when it is replaced.
    pub(super) fn as_previous(self) -> PreviousVersion {
        PreviousVersion {
            revision: self.mod_revision,
            may_be_large: self.may_be_large,
        }
    }

    /// Returns this version with an empty key and value.
    pub(super) fn without_value(self) -> KeyValueRef<'static> {
        KeyValueRef {
            key: b"",
            mod_revision: self.mod_revision,
            create_revision: self.create_revision,
            version: self.version,
            lease: self.lease,
            value: b"",
        }
    }
}

/// A size-limited cache of key metadata. It stores `None` for keys that do not exist.
pub(super) struct KeyMetadataCache {
    /// Only the applier uses the entries. The lock lets the memory budget shrink the cache while the applier is idle.
    entries: Arc<Mutex<CachedMetadata>>,
    pub(super) memory: Arc<MemoryAccount>,
}

struct CachedMetadata {
    cache: ResizableCache<Box<[u8]>, Option<KeyMetadata>, ByteWeighter, EvictionTracker>,
    /// Whether the cache has every existing key. If so, a key that is not cached does not exist, and need not be looked
    /// up in the tables.
    is_complete: bool,
}

/// Longer keys are not cached, because they are rare and would evict many others.
const MAX_KEY_LEN: usize = 1024;

#[derive(Clone, Default)]
struct ByteWeighter;

/// Detects whether the cache has evicted an entry.
#[derive(Clone, Default)]
struct EvictionTracker;

impl Lifecycle<Box<[u8]>, Option<KeyMetadata>> for EvictionTracker {
    type RequestState = bool;

    fn on_evict(&self, lost: &mut bool, _: Box<[u8]>, _: Option<KeyMetadata>) {
        *lost = true;
    }
}

impl Weighter<Box<[u8]>, Option<KeyMetadata>> for ByteWeighter {
    fn weight(&self, key: &Box<[u8]>, _: &Option<KeyMetadata>) -> u64 {
        weight(key.len())
    }
}

/// Returns the memory that an entry uses: the key, the metadata, and its share of the cache's own tables.
fn weight(key: usize) -> u64 {
    key as u64 + 120
}

impl CachedMetadata {
    /// Applies the limit of `memory`, and reports the size to it.
    fn fit(&mut self, memory: &MemoryAccount) {
        self.is_complete &= !self.cache.fit(memory, 1);
        memory.set_used(self.cache.weight());
    }
}

impl KeyMetadataCache {
    /// Creates a cache of about `bytes`. `new` is whether the store is known to have no keys.
    pub(super) fn new(bytes: usize, new: bool) -> KeyMetadataCache {
        let entries = Arc::new(Mutex::new(CachedMetadata {
            cache: ResizableCache::new(bytes as u64),
            is_complete: new,
        }));
        let (shared, memory) = (Arc::clone(&entries), Arc::<MemoryAccount>::default());
        memory.on_over_limit(move |memory| {
            if let Ok(mut entries) = shared.try_lock() {
                entries.fit(memory);
            }
        });
        KeyMetadataCache { entries, memory }
    }

    fn lock(&self) -> MutexGuard<'_, CachedMetadata> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached metadata of a key: `Some(None)` if the key is known not to exist, and `None` if that is
    /// unknown.
    pub(super) fn find(&self, key: &[u8]) -> Option<Option<KeyMetadata>> {
        let entries = self.lock();
        entries.cache.get(key).copied().or(entries.is_complete.then_some(None))
    }

    /// Clears the cache, because the store has received keys that were not recorded here.
    pub(super) fn invalidate(&mut self) {
        let mut entries = self.lock();
        entries.cache.clear();
        entries.is_complete = false;
        entries.fit(&self.memory);
    }

    /// Records the metadata of a key.
    pub(super) fn insert(&mut self, key: &[u8], head: Option<KeyMetadata>) {
        let entries = &mut *self.lock();
        if key.len() > MAX_KEY_LEN {
            entries.is_complete = false;
            return;
        }
        if head.is_none() && entries.is_complete {
            entries.cache.remove(key);
            return entries.fit(&self.memory);
        }
        if let Some(mut known) = entries.cache.get_mut(key) {
            *known = head;
            return;
        }
        let mut lost = false;
        entries.cache.insert_with_lifecycle(key.into(), head, &mut lost);
        entries.is_complete &= !lost;
        entries.fit(&self.memory);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: Option<KeyMetadata> = Some(KeyMetadata {
        mod_revision: 2,
        may_be_large: false,
        create_revision: 2,
        version: 1,
        lease: 0,
    });

    #[test]
    fn uncached_keys_of_a_new_store_are_known_to_be_absent() {
        let mut heads = KeyMetadataCache::new(1 << 20, true);
        assert_eq!(heads.find(b"a"), Some(None));
        heads.insert(b"a", HEAD);
        assert_eq!((heads.find(b"a"), heads.find(b"b")), (Some(HEAD), Some(None)));
        assert_eq!(
            KeyMetadataCache::new(1 << 20, false).find(b"a"),
            None,
            "an old store may hold it"
        );
    }

    #[test]
    fn keys_that_the_memory_budget_evicts_are_not_reported_as_missing() {
        let mut heads = KeyMetadataCache::new(1 << 20, true);
        let mut keys = (0..100u8).map(|key| [b'k', key]);
        keys.clone().for_each(|key| heads.insert(&key, HEAD));
        heads.memory.set_limit(100 * weight(2));
        assert_eq!((heads.memory.used(), heads.find(b"a")), (100 * weight(2), Some(None)));
        heads.memory.set_limit(10 * weight(2));
        assert!(!heads.memory.is_over_limit());
        assert!(keys.all(|key| heads.find(&key) != Some(None)));
    }

    #[test]
    fn evicted_or_uncached_keys_are_not_reported_as_missing() {
        let mut heads = KeyMetadataCache::new(10 * weight(2) as usize, true);
        let keys = (0..100u8).map(|key| [b'k', key]);
        for key in keys.clone() {
            heads.insert(&key, HEAD);
        }
        assert!(keys.clone().any(|key| heads.find(&key).is_none()));
        assert!(keys.clone().all(|key| heads.find(&key) != Some(None)));
        let mut heads = KeyMetadataCache::new(1 << 20, true);
        heads.insert(&[b'k'; MAX_KEY_LEN + 1], HEAD);
        assert_eq!(heads.find(&[b'k'; MAX_KEY_LEN + 1]), None);
    }
}
