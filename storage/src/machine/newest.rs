//! A cache of the newest versions of recently read keys, so that another read of the same key need not search the
//! tables.
//!
//! D9: the cache agrees with the tables. The applier [invalidates](ReadCache::invalidate) a changed key before any
//! reader sees the change. A reader [inserts](ReadCache::insert) a version only if no key in the same shard has changed
//! since the revision of the read, because such a change may have been invalidated already without being in the tables
//! yet.

use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quick_cache::unsync::Cache;
use quick_cache::{DefaultHashBuilder, Weighter};

/// Size of the cache.
const BYTES: u64 = 32 << 20;

/// The number of shards with separate locks; a power of two.
const PARTS: usize = 16;

/// Larger versions are not cached, because they take less time to find than to send, and would evict many others.
const LARGEST: usize = 16 << 10;

/// The revision of a version, and its record.
type Version = (i64, Arc<[u8]>);

pub(super) struct Newest {
    parts: [Mutex<Part>; PARTS],
    hasher: DefaultHashBuilder,
}

struct Part {
    kept: Cache<Box<[u8]>, Version, Bytes>,
    /// The last revision that changed a key of this shard, even if readers do not see it yet.
    changed: i64,
}

#[derive(Clone)]
struct Bytes;

impl Weighter<Box<[u8]>, Version> for Bytes {
    fn weight(&self, key: &Box<[u8]>, (_, record): &Version) -> u64 {
        (key.len() + record.len()) as u64 + 128
    }
}

impl Newest {
    /// Returns an empty cache for a store at `revision`.
    pub(super) fn new(revision: i64) -> Newest {
        let part = || Part {
            kept: Cache::with_weighter(BYTES / PARTS as u64, Bytes),
            changed: revision,
        };
        Newest {
            parts: std::array::from_fn(|_| Mutex::new(part())),
            hasher: DefaultHashBuilder::default(),
        }
    }

    fn part(&self, key: &[u8]) -> MutexGuard<'_, Part> {
        let part = self.hasher.hash_one(key) as usize % PARTS;
        self.parts[part].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached version of a key that is visible at `revision`, which must be published.
    pub(super) fn find(&self, key: &[u8], revision: i64) -> Option<Version> {
        let found = self.part(key).kept.get(key).cloned();
        found.filter(|(made, _)| *made <= revision)
    }

    /// Caches the version that was the newest in the tables at `revision`, unless the key may have changed since.
    pub(super) fn keep(&self, key: &[u8], made: i64, record: &[u8], revision: i64) {
        if key.len() + record.len() > LARGEST {
            return;
        }
        let mut part = self.part(key);
        if part.changed <= revision {
            part.kept.insert(key.into(), (made, record.into()));
        }
    }

    /// Removes a key that changes in `revision`. Must be called before any reader sees that revision.
    pub(super) fn forget(&self, key: &[u8], revision: i64) {
        let mut part = self.part(key);
        part.changed = part.changed.max(revision);
        part.kept.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(newest: &Newest, revision: i64) -> Option<i64> {
        newest.find(b"a", revision).map(|(made, _)| made)
    }

    #[test]
    fn a_key_is_known_from_its_newest_version_on() {
        let newest = Newest::new(7);
        newest.keep(b"a", 5, b"record", 7);
        assert_eq!(
            (found(&newest, 4), found(&newest, 5), found(&newest, 9)),
            (None, Some(5), Some(5))
        );
        newest.forget(b"a", 10);
        assert_eq!(found(&newest, 9), None);
    }

    #[test]
    fn what_was_read_before_a_change_is_not_kept_after_it() {
        let newest = Newest::new(7);
        // A client reads at revision 7; meanwhile revision 8 is applied, but not visible yet.
        newest.forget(b"a", 8);
        newest.keep(b"a", 5, b"record", 7);
        assert_eq!(found(&newest, 7), None);
        newest.keep(b"a", 8, b"record", 8);
        assert_eq!(found(&newest, 8), Some(8));
    }

    #[test]
    fn memory_is_bounded() {
        let newest = Newest::new(1);
        newest.keep(b"a", 1, &[0; LARGEST], 1);
        assert_eq!(found(&newest, 1), None, "too large");
        for key in 0..20_000u32 {
            newest.keep(&key.to_le_bytes(), 1, &[0; 4 << 10], 1);
        }
        let weight: u64 = newest
            .parts
            .iter()
            .map(|part| part.lock().expect("one thread").kept.weight())
            .sum();
        assert!(weight <= BYTES, "{weight} bytes are kept");
        assert!(weight > BYTES / 2, "only {weight} bytes are kept");
    }
}
