//! A cache that releases its memory when its capacity is lowered.

use std::hash::Hash;
use std::ops::{Deref, DerefMut};

use quick_cache::unsync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, Lifecycle, Weighter};

use super::MemoryAccount;

/// A cache is rebuilt when its `rounding_loss` exceeds this.
const MAX_ROUNDING_LOSS: f64 = 0.1;

/// A [`Cache`] whose capacity follows a [`MemoryAccount`]. Unused capacity costs no memory.
pub(crate) struct ResizableCache<K, V, W, L = DefaultLifecycle<K, V>> {
    cache: Cache<K, V, W, DefaultHashBuilder, L>,
    max_bytes: u64,
    /// The largest weight before any resize since the cache was built, which determines the size of its tables.
    peak_bytes: u64,
    /// Each resize rounds down the part of the capacity that is for frequently used entries, which also limits the size
    /// of an entry. This is an upper bound on the fraction of the capacity that this part has lost.
    rounding_loss: f64,
}

impl<K: Eq + Hash, V, W: Weighter<K, V> + Default, L: Lifecycle<K, V> + Default> ResizableCache<K, V, W, L> {
    pub(crate) fn new(max_bytes: u64) -> Self {
        ResizableCache {
            cache: Self::empty(max_bytes),
            max_bytes,
            peak_bytes: 0,
            rounding_loss: 0.0,
        }
    }

    fn empty(bytes: u64) -> Cache<K, V, W, DefaultHashBuilder, L> {
        Cache::with(bytes, W::default(), DefaultHashBuilder::default(), L::default())
    }

    /// Sets the capacity to what `memory` allows each of `shards` caches. Returns whether entries were evicted.
    pub(crate) fn fit(&mut self, memory: &MemoryAccount, shards: u64) -> bool {
        self.resize(memory.cache_capacity(self.max_bytes.saturating_mul(shards)) / shards)
    }

    fn resize(&mut self, capacity: u64) -> bool {
        if capacity == self.cache.capacity() {
            return false;
        }
        let entries = self.cache.len();
        self.peak_bytes = self.peak_bytes.max(self.cache.weight());
        self.cache.set_capacity(capacity);
        // The cache's tables never shrink, and with small entries they are most of its memory.
        let is_oversized = capacity < self.peak_bytes / 3 * 2;
        self.rounding_loss += 1.0 / capacity.max(1) as f64;
        if is_oversized || self.rounding_loss > MAX_ROUNDING_LOSS {
            let mut old = std::mem::replace(&mut self.cache, Self::empty(capacity));
            for (key, value) in old.drain() {
                self.cache.insert(key, value);
            }
            (self.peak_bytes, self.rounding_loss) = (0, 0.0);
        }
        self.cache.len() < entries
    }
}

impl<K, V, W, L> Deref for ResizableCache<K, V, W, L> {
    type Target = Cache<K, V, W, DefaultHashBuilder, L>;

    fn deref(&self) -> &Self::Target {
        &self.cache
    }
}

impl<K, V, W, L> DerefMut for ResizableCache<K, V, W, L> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.cache
    }
}

#[cfg(test)]
mod tests {
    use quick_cache::UnitWeighter;

    use super::*;

    fn filled(entries: u64) -> ResizableCache<u64, u64, UnitWeighter> {
        let mut cache = ResizableCache::<u64, u64, UnitWeighter>::new(entries);
        (0..entries).for_each(|key| cache.insert(key, key));
        cache
    }

    #[test]
    fn a_cache_grows_within_its_limit_and_allocates_only_for_entries() {
        let (mut cache, memory) = (filled(100), MemoryAccount::default());
        let before = cache.memory_used().total();
        memory.set_growth_limit(1 << 30);
        cache.fit(&memory, 2);
        assert_eq!((cache.capacity(), cache.memory_used().total()), (1 << 29, before));
        (0..1000).for_each(|key| cache.insert(key, key));
        assert_eq!(cache.len(), 1000);
        memory.set_limit(1000);
        assert!(cache.fit(&memory, 2) && cache.len() <= 500);
    }

    #[test]
    fn a_cache_that_shrinks_in_small_steps_releases_its_tables() {
        let mut cache = filled(4000);
        let before = cache.memory_used().total();
        for limit in (2..40).rev() {
            assert!(cache.resize(limit * 100));
        }
        assert!((150..=200).contains(&cache.len()), "{} entries", cache.len());
        assert!(cache.memory_used().total() < before / 4);
        assert!(!cache.fit(&MemoryAccount::default(), 1));
        assert_eq!(cache.capacity(), 4000);
    }

    #[test]
    fn a_cache_still_admits_large_entries_after_many_resizes() {
        #[derive(Default)]
        struct ValueWeighter;
        impl Weighter<u64, u64> for ValueWeighter {
            fn weight(&self, _: &u64, value: &u64) -> u64 {
                *value
            }
        }
        let mut cache = ResizableCache::<u64, u64, ValueWeighter>::new(100);
        for round in 0..2000 {
            cache.resize(90 + round % 7);
        }
        cache.insert(1, 70);
        assert_eq!(cache.len(), 1);
    }
}
