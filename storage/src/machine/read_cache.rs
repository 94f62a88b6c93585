//! A cache of the newest versions of recently read keys, so that another read of the same key need not search the
//! tables.
//!
//! D9: the cache agrees with the tables. The applier [invalidates](ReadCache::invalidate) a changed key before any
//! reader sees the change. A reader [inserts](ReadCache::insert) a version only if no key in the same shard has changed
//! since the revision of the read. Otherwise the reader could insert an outdated version just after the applier has
//! invalidated that key.

use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quick_cache::{DefaultHashBuilder, Weighter};

use crate::memory::{MemoryAccount, ResizableCache};

/// The maximum size of the cache, unless the memory budget lets it grow.
const CAPACITY_BYTES: u64 = 32 << 20;

/// The number of shards with separate locks; a power of two.
const SHARDS: usize = 16;

/// Larger versions are not cached. Sending them costs more than finding them, so caching would gain little, and they
/// would evict many other entries.
const MAX_ENTRY_BYTES: usize = 16 << 10;

/// The revision of a version, and its record.
type CachedVersion = (i64, Arc<[u8]>);

pub(super) struct ReadCache {
    shards: Arc<[Mutex<CacheShard>; SHARDS]>,
    pub(super) memory: Arc<MemoryAccount>,
    hasher: DefaultHashBuilder,
}

struct CacheShard {
    kept: ResizableCache<Box<[u8]>, CachedVersion, ByteWeighter>,
    /// The last revision that changed a key of this shard, even if readers do not see it yet.
    changed: i64,
}

#[derive(Clone, Default)]
struct ByteWeighter;

impl Weighter<Box<[u8]>, CachedVersion> for ByteWeighter {
    fn weight(&self, key: &Box<[u8]>, (_, record): &CachedVersion) -> u64 {
        (key.len() + record.len()) as u64 + 128
    }
}

impl CacheShard {
    /// Applies this shard's part of the limit of `memory`. `reported` is the size that `memory` last got for the shard.
    fn fit(&mut self, memory: &MemoryAccount, reported: u64) {
        self.kept.fit(memory, SHARDS as u64);
        memory.record_change(reported, self.kept.weight());
    }
}

impl ReadCache {
    /// Returns an empty cache for a store at `revision`.
    pub(super) fn new(revision: i64) -> ReadCache {
        let shard = || CacheShard {
            kept: ResizableCache::new(CAPACITY_BYTES / SHARDS as u64),
            changed: revision,
        };
        let shards: Arc<[_; SHARDS]> = Arc::new(std::array::from_fn(|_| Mutex::new(shard())));
        let (shared, memory) = (Arc::clone(&shards), Arc::<MemoryAccount>::default());
        memory.on_over_limit(move |memory| {
            // A locked shard is skipped until the next call, because a low-priority reader may hold the lock.
            for mut shard in shared.iter().filter_map(|shard| shard.try_lock().ok()) {
                let reported = shard.kept.weight();
                shard.fit(memory, reported);
            }
        });
        ReadCache {
            shards,
            memory,
            hasher: DefaultHashBuilder::default(),
        }
    }

    fn shard(&self, key: &[u8]) -> MutexGuard<'_, CacheShard> {
        let shard = self.hasher.hash_one(key) as usize % SHARDS;
        self.shards[shard].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached version of a key that is visible at `revision`. That revision must already be visible to
    /// readers.
    pub(super) fn find(&self, key: &[u8], revision: i64) -> Option<CachedVersion> {
        let found = self.shard(key).kept.get(key).cloned();
        found.filter(|(mod_revision, _)| *mod_revision <= revision)
    }

    /// Caches the version that was the newest in the tables at `revision`, unless the key may have changed since.
    pub(super) fn insert(&self, key: &[u8], mod_revision: i64, record: &[u8], revision: i64) {
        if key.len() + record.len() > MAX_ENTRY_BYTES {
            return;
        }
        let mut shard = self.shard(key);
        if shard.changed <= revision {
            let reported = shard.kept.weight();
            shard.kept.insert(key.into(), (mod_revision, record.into()));
            shard.fit(&self.memory, reported);
        }
    }

    /// Removes a key that changes in `revision`. Must be called before any reader sees that revision.
    pub(super) fn invalidate(&self, key: &[u8], revision: i64) {
        let mut shard = self.shard(key);
        shard.changed = shard.changed.max(revision);
        let reported = shard.kept.weight();
        shard.kept.remove(key);
        self.memory.record_change(reported, shard.kept.weight());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(cache: &ReadCache, revision: i64) -> Option<i64> {
        cache.find(b"a", revision).map(|(mod_revision, _)| mod_revision)
    }

    #[test]
    fn a_key_is_known_from_its_newest_version_on() {
        let cache = ReadCache::new(7);
        cache.insert(b"a", 5, b"record", 7);
        assert_eq!(
            (found(&cache, 4), found(&cache, 5), found(&cache, 9)),
            (None, Some(5), Some(5))
        );
        cache.invalidate(b"a", 10);
        assert_eq!(found(&cache, 9), None);
    }

    #[test]
    fn a_read_from_before_a_change_is_not_cached() {
        let cache = ReadCache::new(7);
        // A client reads at revision 7; meanwhile revision 8 is applied, but not visible yet.
        cache.invalidate(b"a", 8);
        cache.insert(b"a", 5, b"record", 7);
        assert_eq!(found(&cache, 7), None);
        cache.insert(b"a", 8, b"record", 8);
        assert_eq!(found(&cache, 8), Some(8));
    }

    #[test]
    fn memory_is_bounded() {
        let cache = ReadCache::new(1);
        cache.insert(b"a", 1, &[0; MAX_ENTRY_BYTES], 1);
        assert_eq!(found(&cache, 1), None, "too large");
        for key in 0..20_000u32 {
            cache.insert(&key.to_le_bytes(), 1, &[0; 4 << 10], 1);
        }
        let weight: u64 = cache
            .shards
            .iter()
            .map(|shard| shard.lock().expect("one thread").kept.weight())
            .sum();
        assert!(weight <= CAPACITY_BYTES, "{weight} bytes are kept");
        assert!(weight > CAPACITY_BYTES / 2, "only {weight} bytes are kept");
        assert_eq!(cache.memory.used(), weight);
        cache.memory.set_limit(1 << 20);
        assert!((1 << 19..=1 << 20).contains(&cache.memory.used()));
    }
}
