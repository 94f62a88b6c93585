//! Postpones the rewriting of files while the disk has no space for the copies, because a failed write is fatal (A5).
//!
//! RocksDB's `SstFileManager` cannot do this. It looks at the free space only after a write has failed, when the
//! journal's writes fail too. It also ignores blob files, and counts deleted rows as output.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::RocksTables;
use super::compaction_size::CompactionSizes;
use super::space_claim::{CLAIMS, ClaimKind, SpaceClaim};
use super::value_rows::{RowReference, value_row_key};
use crate::background::{self, SerialCompactions};
use crate::tables::{CachePolicy, ScanStep, Tables as _, TablesError};

/// The journals keep this much of the free space, and an eighth of the rest.
const MARGIN_BYTES: u64 = 1 << 20;

/// States keep their claims between compactions while all claims fit this many times into the available space.
const AMPLE_SPACE_FACTOR: u64 = 8;

/// See [`RocksTables::require_space_claims`].
static REQUIRES_CLAIMS: AtomicBool = AtomicBool::new(false);

/// The result of [`RocksTables::claim_compaction_space`].
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum CompactionSpace {
    /// There is ample space, or nothing to compact.
    Sufficient,
    /// Compactions are using scarce space.
    InUse,
    /// A compaction waits for space.
    Lacking {
        /// The free bytes with which it would start.
        needed: u64,
    },
}

/// What one state may rewrite.
pub(super) struct RewriteLimits {
    /// The space for copies of the values in blob files.
    pub(super) blob_bytes: AtomicU64,
    pub(super) may_compact: AtomicBool,
    unflushed: Mutex<SpaceClaim<'static>>,
    values: Mutex<SpaceClaim<'static>>,
    compactions: Mutex<CompactionClaim>,
}

struct CompactionClaim {
    space: SpaceClaim<'static>,
    /// Held while the space suffices for only one compaction at a time.
    serial: Option<SerialCompactions>,
    /// The sizes, and the number of the version of the files that they describe.
    sizes: (u64, CompactionSizes),
}

impl Default for RewriteLimits {
    fn default() -> RewriteLimits {
        RewriteLimits {
            blob_bytes: AtomicU64::new(u64::MAX),
            may_compact: AtomicBool::new(true),
            unflushed: Mutex::new(CLAIMS.claim(ClaimKind::Flush)),
            values: Mutex::new(CLAIMS.claim(ClaimKind::Automatic)),
            compactions: Mutex::new(CompactionClaim {
                space: CLAIMS.claim(ClaimKind::Automatic),
                serial: None,
                sizes: Default::default(),
            }),
        }
    }
}

impl RocksTables {
    /// Keeps the rewrites of all states of this process within the free disk space. From now on, the owner of each state
    /// must call [`RocksTables::claim_compaction_space`] regularly, or its compactions may never start.
    pub fn require_space_claims() {
        REQUIRES_CLAIMS.store(true, Ordering::Relaxed);
    }

    /// Claims the disk space for the unflushed rows. Returns whether there is space for more.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if a flush fails.
    pub fn claim_flush_space(&self) -> Result<bool, TablesError> {
        let (unflushed, available) = (self.in_memory(), available_bytes(&self.dir));
        lock(&self.rewrite_limits.unflushed).resize(unflushed);
        if CLAIMS.total() < available {
            return Ok(true);
        }
        self.release_value_space();
        // Rows take less space in a file than in memory, so a flush lets the removal of rows continue.
        let is_worth_flushing = unflushed > available / AMPLE_SPACE_FACTOR;
        if is_worth_flushing && CLAIMS.total() < available + available / AMPLE_SPACE_FACTOR {
            self.flush()?;
        }
        Ok(false)
    }

    /// Claims the disk space for moving this many bytes out of the value log, if it is free.
    pub(super) fn claim_value_space(&self, bytes: u64) -> bool {
        lock(&self.rewrite_limits.unflushed).resize(self.in_memory());
        lock(&self.rewrite_limits.values).try_resize(bytes, available_bytes(&self.dir))
    }

    /// Ends the claim for a move. The values that were moved count as unflushed rows.
    pub(super) fn release_value_space(&self) {
        if lock(&self.rewrite_limits.values).bytes() > 0 {
            self.claim_value_space(0);
        }
    }

    /// Lets RocksDB start compactions only if their output fits beside the claims of all states. `live_bytes` estimates
    /// the size of [all live rows](RocksTables::scan_compaction_output). For `more_follow`, see
    /// [`RocksTables::defer_compactions`].
    ///
    /// # Errors
    /// Returns a [`TablesError`] if RocksDB cannot store its options.
    pub fn claim_compaction_space(
        &self,
        live_bytes: Option<u64>,
        more_follow: bool,
    ) -> Result<CompactionSpace, TablesError> {
        let mut claim = lock(&self.rewrite_limits.compactions);
        let (available, input) = (available_bytes(&self.dir), self.compaction_input_bytes());
        let everything = input + self.property("rocksdb.live-blob-file-size");
        let allow = |may_compact| {
            self.rewrite_limits.may_compact.store(may_compact, Ordering::Relaxed);
            self.defer_compactions(more_follow)
        };
        if claim.space.try_resize(everything, available / AMPLE_SPACE_FACTOR) {
            claim.serial = None;
            self.limit_blob_gc(u64::MAX)?;
            return allow(true).map(|()| CompactionSpace::Sufficient);
        }

        let sizes = self.compaction_sizes(&mut claim.sizes)?;
        // Compactions keep the deleted rows that a snapshot sees.
        let live_bytes = live_bytes.filter(|_| self.property("rocksdb.num-snapshots") == 0);
        let all = live_bytes.map_or(input, |live| input.min(live.saturating_add(sizes.deletions)));
        let one = all.min(sizes.largest + self.in_memory());
        let parallel = all.min(one * background::compactions_per_database());
        let room = claim.space.room(available);
        let rows = if parallel <= room { parallel } else { one };
        let (_, blobs) = self.plan_blob_gc(room.saturating_sub(rows));

        let is_running = || self.property("rocksdb.num-running-compactions") > 0;
        let is_due = self.property("rocksdb.compaction-pending") > 0;
        let in_use = if is_running() { claim.space.bytes() } else { 0 };
        let (limit, outcome) = if is_due {
            (available, CompactionSpace::InUse)
        } else {
            (available / AMPLE_SPACE_FACTOR, CompactionSpace::Sufficient)
        };
        if claim.space.try_resize(in_use.max(rows + blobs), limit) {
            claim.serial = (rows < parallel).then(SerialCompactions::begin);
            self.limit_blob_gc(blobs)?;
            return allow(true).map(|()| outcome);
        }
        // The claim is released only after no further compaction can start.
        allow(false)?;
        if is_running() {
            return Ok(CompactionSpace::InUse);
        }
        claim.space.resize(0);
        claim.serial = None;
        // Garbage in blob files makes a compaction due only while its collection is enabled.
        self.limit_blob_gc(blobs)?;
        Ok(if is_due && one > room {
            let needed = (one + CLAIMS.total()).div_ceil(7) * 8 + MARGIN_BYTES;
            CompactionSpace::Lacking { needed }
        } else {
            CompactionSpace::Sufficient
        })
    }

    /// Claims the space for rewriting all files, and waits for the automatic rewrites that do not fit beside that.
    pub(super) fn claim_manual_compaction_space(&self) -> Result<SpaceClaim<'static>, TablesError> {
        let mut claim = CLAIMS.claim(ClaimKind::Manual);
        claim.resize(self.live_size());
        while CLAIMS.total() > available_bytes(&self.dir) && CLAIMS.total_of(ClaimKind::Automatic) > 0 {
            if self.interrupted.load(Ordering::Relaxed) {
                return Err(TablesError::Closing);
            }
            std::thread::sleep(background::INTERRUPT_CHECK_INTERVAL);
        }
        Ok(claim)
    }

    fn limit_blob_gc(&self, bytes: u64) -> Result<(), TablesError> {
        if self.rewrite_limits.blob_bytes.swap(bytes, Ordering::Relaxed) == u64::MAX && bytes == u64::MAX {
            return Ok(());
        }
        self.adjust_blob_gc()
    }

    fn compaction_sizes(&self, cached: &mut (u64, CompactionSizes)) -> Result<CompactionSizes, TablesError> {
        let version = self.property("rocksdb.current-super-version-number");
        if cached.0 != version {
            let files = self.db.live_files().map_err(|error| self.rocks_error("read", &error))?;
            *cached = (
                version,
                CompactionSizes::of(&files, self.property("rocksdb.base-level") as i32),
            );
        }
        Ok(cached.1)
    }

    /// Returns the size of the rows that compactions rewrite, including deleted ones.
    #[must_use]
    pub fn compaction_input_bytes(&self) -> u64 {
        self.property("rocksdb.live-sst-files-size") + self.in_memory()
    }

    /// Visits the rows that a compaction of all files would write. Values in blob files are left out.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the rows cannot be read.
    pub fn scan_compaction_output(&self, visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep) -> Result<(), TablesError> {
        let mut read = Ok(());
        self.walk_current(b"", None, CachePolicy::Once, &mut |key, row| {
            let step = visit(key, if row.len() < self.min_blob_bytes { row } else { &[] });
            // The walk ends before the value rows.
            match RowReference::decode(key, row).filter(|_| matches!(step, ScanStep::Next)) {
                None => step,
                Some(reference) if reference.length as usize >= self.min_blob_bytes => visit(key, row),
                Some(_) => match self.get_raw(&value_row_key(key)) {
                    Ok(value) => visit(key, &value.unwrap_or_default()),
                    Err(error) => {
                        read = Err(error);
                        ScanStep::Stop
                    }
                },
            }
        })?;
        read
    }
}

/// Returns whether the state in `dir` is so small that it may compact before its first claim, even if all other
/// compaction threads work on such states too.
pub(super) fn may_compact_unclaimed(dir: &Path) -> bool {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let bytes: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
    bytes <= available_bytes(dir) / AMPLE_SPACE_FACTOR / background::compaction_threads()
}

/// Returns the space for all claims. It is unlimited on a file system that does not report its size.
fn available_bytes(dir: &Path) -> u64 {
    let disk = REQUIRES_CLAIMS
        .load(Ordering::Relaxed)
        .then(|| rustix::fs::statvfs(dir).ok());
    let disk = disk.flatten().filter(|disk| disk.f_blocks > 0);
    let free = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    free.saturating_sub(MARGIN_BYTES) / 8 * 7
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::keys;
    use crate::tables::{StateSettings, TableBatch as _};

    #[test]
    fn the_output_of_a_compaction_includes_value_rows_but_no_blobs() {
        let dir = tempfile::tempdir().expect("a directory");
        let tables = RocksTables::open(dir.path(), true, StateSettings::default()).expect("a healthy disk");
        let mut batch = tables.batch(0);
        for length in [8000, 100_000] {
            let key = [keys::BEGIN, b"key\0\x01", &u64::from(length).to_be_bytes()].concat();
            batch.put(&key, &[&[0xfd][..], &u32::to_le_bytes(length)].concat());
            batch.put(&value_row_key(&key), &vec![1; length as usize]);
        }
        tables
            .write(batch)
            .and_then(|()| tables.flush())
            .expect("a healthy disk");
        tables.mark_value_rows().expect("a healthy disk");
        let mut bytes = 0;
        let mut add = |_: &[u8], row: &[u8]| {
            bytes += row.len();
            ScanStep::Next
        };
        tables.scan_compaction_output(&mut add).expect("a healthy disk");
        assert!((8000..8100).contains(&bytes), "{bytes}");
    }
}
