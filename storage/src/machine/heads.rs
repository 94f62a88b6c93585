//! A cache of the metadata of recently used keys, so that a put need not read the tables.

use quick_cache::unsync::Cache;
use quick_cache::{DefaultHashBuilder, Lifecycle, Weighter};

/// The metadata of a key's newest version.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) struct Head {
    pub(super) create_revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

/// A size-limited cache of key metadata. It stores `None` for keys that do not exist.
pub(super) struct Heads {
    cache: Cache<Box<[u8]>, Option<Head>, Bytes, DefaultHashBuilder, Losses>,
    /// Whether the cache has every existing key. If so, a key that is not cached does not exist, and need not be looked
    /// up in the tables.
    whole: bool,
}

/// Longer keys are not cached, because they are rare and would evict many others.
const LONGEST_KEY: usize = 1024;

#[derive(Clone)]
struct Bytes;

/// Detects whether the cache has evicted an entry.
#[derive(Clone)]
struct Losses;

impl Lifecycle<Box<[u8]>, Option<Head>> for Losses {
    type RequestState = bool;

    fn on_evict(&self, lost: &mut bool, _: Box<[u8]>, _: Option<Head>) {
        *lost = true;
    }
}

impl Weighter<Box<[u8]>, Option<Head>> for Bytes {
    fn weight(&self, key: &Box<[u8]>, _: &Option<Head>) -> u64 {
        weight(key.len())
    }
}

/// Returns the memory that an entry uses: the key, the metadata, and its share of the cache's own tables.
fn weight(key: usize) -> u64 {
    key as u64 + 112
}

impl Heads {
    /// Creates a cache of about `bytes`. `new` is whether the store is known to have no keys.
    pub(super) fn new(bytes: usize, new: bool) -> Heads {
        Heads {
            cache: Cache::with(bytes as u64, Bytes, DefaultHashBuilder::default(), Losses),
            whole: new,
        }
    }

    /// Returns the cached metadata of a key: `Some(None)` if the key is known not to exist, and `None` if that is
    /// unknown.
    pub(super) fn find(&self, key: &[u8]) -> Option<Option<Head>> {
        self.cache.get(key).copied().or(self.whole.then_some(None))
    }

    /// Clears the cache, because the store has received keys that were not recorded here.
    pub(super) fn lose(&mut self) {
        self.cache.clear();
        self.whole = false;
    }

    /// Records the metadata of a key.
    pub(super) fn note(&mut self, key: &[u8], head: Option<Head>) {
        if key.len() > LONGEST_KEY {
            self.whole = false;
            return;
        }
        if let Some(mut known) = self.cache.get_mut(key) {
            *known = head;
            return;
        }
        let mut lost = false;
        self.cache.insert_with_lifecycle(key.into(), head, &mut lost);
        self.whole &= !lost;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: Option<Head> = Some(Head {
        create_revision: 2,
        version: 1,
        lease: 0,
    });

    #[test]
    fn what_a_new_store_never_had_is_known_not_to_exist() {
        let mut heads = Heads::new(1 << 20, true);
        assert_eq!(heads.find(b"a"), Some(None));
        heads.note(b"a", HEAD);
        assert_eq!((heads.find(b"a"), heads.find(b"b")), (Some(HEAD), Some(None)));
        assert_eq!(Heads::new(1 << 20, false).find(b"a"), None, "an old store may hold it");
    }

    #[test]
    fn what_was_let_go_or_never_taken_is_not_taken_for_missing() {
        let mut heads = Heads::new(10 * weight(2) as usize, true);
        let keys = (0..100u8).map(|key| [b'k', key]);
        for key in keys.clone() {
            heads.note(&key, HEAD);
        }
        assert!(keys.clone().any(|key| heads.find(&key).is_none()));
        assert!(keys.clone().all(|key| heads.find(&key) != Some(None)));
        let mut heads = Heads::new(1 << 20, true);
        heads.note(&[b'k'; LONGEST_KEY + 1], HEAD);
        assert_eq!(heads.find(&[b'k'; LONGEST_KEY + 1]), None);
    }
}
