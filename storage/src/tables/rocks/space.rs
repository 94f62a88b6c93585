//! Postpones the rewriting of files while the disk has no space for the copies, because a failed write is fatal (A5).

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::RocksTables;
use crate::tables::{CachePolicy, ScanStep, TablesError};

/// The limits that [`RocksTables::limit_rewrites`] has set.
pub(super) struct RewriteLimits {
    value_bytes: AtomicU64,
    may_compact: AtomicBool,
}

impl Default for RewriteLimits {
    fn default() -> RewriteLimits {
        RewriteLimits {
            value_bytes: AtomicU64::new(u64::MAX),
            may_compact: AtomicBool::new(true),
        }
    }
}

impl RocksTables {
    /// The free space from which files are rewritten without an estimate of the result.
    pub const AMPLE_SPACE_BYTES: u64 = 256 << 20;

    /// Returns the free bytes on the disk, if they are fewer than [`RocksTables::AMPLE_SPACE_BYTES`].
    #[must_use]
    pub fn scarce_disk_bytes(&self) -> Option<u64> {
        scarce_bytes(&self.dir)
    }

    /// Sets how much space the copies of large values may take, and whether RocksDB may start compactions. The latter
    /// takes effect at the next [`RocksTables::defer_compactions`].
    ///
    /// # Errors
    /// Returns a [`TablesError`] if RocksDB cannot store its options.
    pub fn limit_rewrites(&self, value_bytes: u64, may_compact: bool) -> Result<(), TablesError> {
        self.rewrite_limits.may_compact.store(may_compact, Ordering::Relaxed);
        if self.rewrite_limits.value_bytes.swap(value_bytes, Ordering::Relaxed) == value_bytes {
            return Ok(());
        }
        self.adjust_blob_gc()
    }

    pub(super) fn may_compact(&self) -> bool {
        self.rewrite_limits.may_compact.load(Ordering::Relaxed)
    }

    /// Returns whether copies of this many bytes of values fit onto the disk, together with the unflushed rows.
    pub(super) fn may_copy_values(&self, bytes: u64) -> bool {
        let limit = self.rewrite_limits.value_bytes.load(Ordering::Relaxed);
        bytes == 0 || limit == u64::MAX || bytes + self.in_memory() <= limit
    }

    /// Returns the size of the rows that compactions rewrite, including deleted ones.
    #[must_use]
    pub fn compaction_input_bytes(&self) -> u64 {
        self.property("rocksdb.live-sst-files-size") + self.in_memory()
    }

    /// Visits the rows that a compaction of all files would write. A value in a blob file is passed as empty.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the rows cannot be read.
    pub fn scan_compaction_output(&self, visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep) -> Result<(), TablesError> {
        self.walk_current(b"", None, CachePolicy::Once, &mut |key, row| {
            visit(key, if row.len() < self.min_blob_bytes { row } else { &[] })
        })
    }
}

/// Returns the free bytes on the disk of `dir`, if it reports less than ample space.
pub(super) fn scarce_bytes(dir: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize)).filter(|free| *free < RocksTables::AMPLE_SPACE_BYTES)
}
