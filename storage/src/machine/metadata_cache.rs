//! A cache of the metadata of recently used keys, so that a put need not read the tables.

use quick_cache::unsync::Cache;
use quick_cache::{DefaultHashBuilder, Lifecycle, Weighter};

/// The metadata of a key's newest version.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) struct KeyMetadata {
    pub(super) create_revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

/// A size-limited cache of key metadata. It stores `None` for keys that do not exist.
pub(super) struct KeyMetadataCache {
    cache: Cache<Box<[u8]>, Option<KeyMetadata>, ByteWeighter, DefaultHashBuilder, EvictionTracker>,
    /// Whether the cache has every existing key. If so, a key that is not cached does not exist, and need not be looked
    /// up in the tables.
    is_complete: bool,
}

/// Longer keys are not cached, because they are rare and would evict many others.
const MAX_KEY_LEN: usize = 1024;

#[derive(Clone)]
struct ByteWeighter;

/// Detects whether the cache has evicted an entry.
#[derive(Clone)]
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
    key as u64 + 112
}

impl KeyMetadataCache {
    /// Creates a cache of about `bytes`. `new` is whether the store is known to have no keys.
    pub(super) fn new(bytes: usize, new: bool) -> KeyMetadataCache {
        KeyMetadataCache {
            cache: Cache::with(
                bytes as u64,
                ByteWeighter,
                DefaultHashBuilder::default(),
                EvictionTracker,
            ),
            is_complete: new,
        }
    }

    /// Returns the cached metadata of a key: `Some(None)` if the key is known not to exist, and `None` if that is
    /// unknown.
    pub(super) fn find(&self, key: &[u8]) -> Option<Option<KeyMetadata>> {
        self.cache.get(key).copied().or(self.is_complete.then_some(None))
    }

    /// Clears the cache, because the store has received keys that were not recorded here.
    pub(super) fn invalidate(&mut self) {
        self.cache.clear();
        self.is_complete = false;
    }

    /// Records the metadata of a key.
    pub(super) fn insert(&mut self, key: &[u8], head: Option<KeyMetadata>) {
        if key.len() > MAX_KEY_LEN {
            self.is_complete = false;
            return;
        }
        if let Some(mut known) = self.cache.get_mut(key) {
            *known = head;
            return;
        }
        let mut lost = false;
        self.cache.insert_with_lifecycle(key.into(), head, &mut lost);
        self.is_complete &= !lost;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: Option<KeyMetadata> = Some(KeyMetadata {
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
