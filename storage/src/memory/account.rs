//! The memory use and the limit of one cache or buffer.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// Frees memory, or wakes the thread that does. It must not wait for a disk or for a low-priority thread.
type ReclaimCallback = Box<dyn Fn(&MemoryAccount) + Send>;

/// The memory use of one cache or buffer, and its limit. The account has no limit until a budget assigns one.
pub struct MemoryAccount {
    used: AtomicU64,
    limit: AtomicU64,
    /// The size to which a cache may grow within the limit, even if its own maximum is lower.
    growth_limit: AtomicU64,
    reclaim: Mutex<Option<ReclaimCallback>>,
    /// Counts the memtables of one database. Unlike the database's properties, it can be read without a lock.
    #[cfg(feature = "rocks")]
    memtables: std::sync::OnceLock<rocksdb::WriteBufferManager>,
}

impl Default for MemoryAccount {
    fn default() -> MemoryAccount {
        MemoryAccount {
            used: AtomicU64::new(0),
            limit: AtomicU64::new(u64::MAX),
            growth_limit: AtomicU64::new(0),
            reclaim: Mutex::default(),
            #[cfg(feature = "rocks")]
            memtables: std::sync::OnceLock::new(),
        }
    }
}

impl MemoryAccount {
    /// Returns the bytes in use.
    #[must_use]
    pub fn used(&self) -> u64 {
        let used = self.used.load(Ordering::Relaxed);
        #[cfg(feature = "rocks")]
        let used = used + self.memtables.get().map_or(0, |memtables| memtables.get_usage() as u64);
        used
    }

    /// Records the bytes in use.
    pub fn set_used(&self, bytes: u64) {
        self.used.store(bytes, Ordering::Relaxed);
    }

    /// Records that one of several parts, which share this account, has changed its size from `before` to `after`.
    pub(crate) fn record_change(&self, before: u64, after: u64) {
        if before != after {
            self.used.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    pub(super) fn growth_limit(&self) -> u64 {
        self.growth_limit.load(Ordering::Relaxed)
    }

    /// Returns the capacity of a cache whose size without a budget is `default_bytes`.
    pub(crate) fn cache_capacity(&self, default_bytes: u64) -> u64 {
        default_bytes.max(self.growth_limit()).min(self.limit())
    }

    #[cfg(any(test, feature = "rocks"))]
    pub(crate) fn set_growth_limit(&self, bytes: u64) {
        self.growth_limit.store(bytes, Ordering::Relaxed);
    }

    /// Returns the limit in bytes.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }

    /// Returns whether more memory is in use than the limit allows.
    #[must_use]
    pub fn is_over_limit(&self) -> bool {
        self.used() > self.limit()
    }

    /// Sets the limit. If the account is above it, asks its owner to free memory.
    pub fn set_limit(&self, bytes: u64) {
        self.limit.store(bytes, Ordering::Relaxed);
        if self.is_over_limit()
            && let Some(reclaim) = &*self.reclaim.lock().unwrap_or_else(PoisonError::into_inner)
        {
            reclaim(self);
        }
    }

    /// Sets the function that [`set_limit`](MemoryAccount::set_limit) calls, so that an idle owner frees memory too.
    pub(crate) fn on_over_limit(&self, reclaim: impl Fn(&MemoryAccount) + Send + 'static) {
        *self.reclaim.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(reclaim));
    }

    /// Adds the memtables of the database that is opened with `options` to this account.
    #[cfg(feature = "rocks")]
    pub(super) fn count_memtables(&self, options: &mut rocksdb::Options) {
        /// A size that is never reached, so that RocksDB only counts, and neither flushes nor stalls.
        const UNLIMITED: usize = usize::MAX / 16;
        let counter = || rocksdb::WriteBufferManager::new_write_buffer_manager(UNLIMITED, false);
        options.set_write_buffer_manager(self.memtables.get_or_init(counter));
    }
}
