//! RocksDB's background threads: the options that the journal and the state share, and the detection of failed
//! background writes (A5).
//!
//! Without a rate limit, RocksDB flushes a full memtable at the full speed of the disk, which delays the sync of every
//! vote by up to some tenths of a second. Background writes are therefore limited to a rate that is still far above the
//! average need.
//!
//! RocksDB writes SST files in the background. After an error, such as a full disk, it retries and clears the error on
//! success, so a writer may never see the error. No synced data is lost, but a disk that has failed once cannot be
//! trusted. RocksDB's counter of background errors, which never decreases, is therefore checked after every durable
//! write, before the messages of that write are sent. The counter is also polled, because a write that waits for a
//! flush during such a recovery may block forever.
//!
//! All databases of the process share one thread pool. The pool must be large enough that the journal's flushes never
//! wait for a long compaction of the state. The pool and the rate limit grow with the number of cores.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use rocksdb::{DB, Env, Options, properties};
use thiserror::Error;

use crate::info_log;

/// RocksDB's background writes have failed, or their status is unknown.
#[derive(Debug, Error)]
pub(crate) enum BackgroundError {
    #[error(
        "RocksDB failed {count} times to write files in the background; see the file LOG in the same directory for the cause"
    )]
    WritesFailed { count: u64 },
    #[error("RocksDB does not report whether its background writes succeed")]
    StatusUnavailable,
    #[error(transparent)]
    Rocks(#[from] rocksdb::Error),
}

/// The rate limit for the flushes and compactions of one database, for every four cores. In the journal, nearly all of
/// these writes are flushes, which write each byte once.
const BYTES_PER_SECOND: i64 = 128 << 20;
/// Refill interval of the rate limiter, in microseconds.
const REFILL_INTERVAL_MICROS: i64 = 20_000;
/// The rate limiter serves compactions (low priority) before flushes (high priority) once in this many times, so that
/// flushes do not starve compactions.
const RATE_LIMITER_FAIRNESS: i32 = 10;

/// The size of the write buffer of a file, chosen to fit into a CPU cache. With RocksDB's default of 1 MiB, copying
/// large values into files takes several times as long.
const FILE_BUFFER_BYTES: u64 = 64 << 10;

/// How often a manual compaction that waits for its turn checks whether its database is closing.
pub(crate) const INTERRUPT_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The disk space that RocksDB preallocates at a time for a `MANIFEST`, which grows by some hundred bytes per flush.
/// The default of 4 MiB would be most of the disk space of an empty store.
const MANIFEST_BLOCK_BYTES: usize = 64 << 10;

/// The size at which a `MANIFEST` is rewritten without its history. For a database with many files, RocksDB raises this
/// limit to six times the size of the rewritten file.
const MAX_MANIFEST_BYTES: usize = 256 << 10;

/// The size of the blocks in which a memtable allocates memory. With RocksDB's default, the first few rows would take
/// 1 MiB. RocksDB also reports a memtable's size in whole blocks, so small blocks keep that size accurate.
const MEMTABLE_BLOCK_BYTES: usize = 64 << 10;

static LIMITS: LazyLock<BackgroundLimits> =
    LazyLock::new(|| BackgroundLimits::for_cores(std::thread::available_parallelism().map_or(1, usize::from)));

/// The turns of all databases of the process, because they share the threads.
pub(crate) static MANUAL_COMPACTIONS: LazyLock<CompactionTurns> =
    LazyLock::new(|| CompactionTurns::new(LIMITS.manual_compactions));

/// The limits on background work that depend on the machine.
struct BackgroundLimits {
    /// The concurrent flushes and compactions of one database. RocksDB keeps at least one of them for flushes.
    jobs: i32,
    /// The concurrent manual compactions of the process.
    manual_compactions: i32,
    /// The write rate of one database.
    bytes_per_second: i64,
}

impl BackgroundLimits {
    fn for_cores(cores: usize) -> BackgroundLimits {
        let cores = cores.clamp(4, 32) as i32;
        BackgroundLimits {
            jobs: cores / 2,
            manual_compactions: (cores / 8).max(1),
            bytes_per_second: BYTES_PER_SECOND * i64::from(cores) / 4,
        }
    }

    /// Returns the size of each of the two thread pools: one for compactions, and one for flushes and file deletions.
    /// One busy state and all manual compactions together leave a thread for the journal.
    fn pool_threads(&self) -> i32 {
        self.jobs + self.manual_compactions
    }
}

/// Returns how many compactions the process runs at once.
pub(crate) fn compaction_threads() -> u64 {
    LIMITS.pool_threads().unsigned_abs().into()
}

/// Returns how many compactions a database runs at once. RocksDB keeps a quarter of the jobs for flushes.
pub(crate) fn compactions_per_database() -> u64 {
    (LIMITS.jobs - (LIMITS.jobs / 4).max(1)).unsigned_abs().into()
}

/// The number of [`SerialCompactions`] that exist.
static SERIAL_HOLDERS: Mutex<usize> = Mutex::new(0);

/// Makes the process start one compaction at a time until it is dropped. The limit of an open database is fixed.
pub(crate) struct SerialCompactions(());

impl SerialCompactions {
    pub(crate) fn begin() -> SerialCompactions {
        *SERIAL_HOLDERS.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        resize_pools();
        SerialCompactions(())
    }
}

impl Drop for SerialCompactions {
    fn drop(&mut self) {
        *SERIAL_HOLDERS.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        resize_pools();
    }
}

/// Limits the number of manual compactions. Each occupies a thread for as long as it takes to rewrite a database, and
/// databases whose automatic compactions get no thread eventually stall their writes.
pub(crate) struct CompactionTurns {
    free: Mutex<i32>,
    released: Condvar,
}

/// Permits one manual compaction until it is dropped.
pub(crate) struct CompactionTurn<'a>(&'a CompactionTurns);

impl CompactionTurns {
    fn new(turns: i32) -> CompactionTurns {
        CompactionTurns {
            free: Mutex::new(turns),
            released: Condvar::new(),
        }
    }

    /// Waits for a turn. Returns `None` if `interrupted` is set while none is free.
    pub(crate) fn wait(&self, interrupted: &AtomicBool) -> Option<CompactionTurn<'_>> {
        let mut free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        while *free == 0 {
            if interrupted.load(Ordering::Relaxed) {
                return None;
            }
            let woken = self.released.wait_timeout(free, INTERRUPT_CHECK_INTERVAL);
            (free, _) = woken.unwrap_or_else(PoisonError::into_inner);
        }
        *free -= 1;
        Some(CompactionTurn(self))
    }
}

impl Drop for CompactionTurn<'_> {
    fn drop(&mut self) {
        *self.0.free.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        self.0.released.notify_one();
    }
}

/// Sets the options that journal and state share.
pub(crate) fn set_common_options(options: &mut Options) {
    // One thread makes nearly all writes of a database, so concurrent inserts would gain nothing.
    options.set_allow_concurrent_memtable_write(false);
    options.set_bytes_per_sync(1 << 20);
    options.set_max_background_jobs(LIMITS.jobs);
    info_log::set_limits(options);
    options.set_max_manifest_file_size(MAX_MANIFEST_BYTES);
    options.set_stats_dump_period_sec(0);
    options.set_manifest_preallocation_size(MANIFEST_BLOCK_BYTES);
    options.set_arena_block_size(MEMTABLE_BLOCK_BYTES);
    // All files stay open, so reads do not use the table cache, and it needs no shards.
    options.set_table_cache_num_shard_bits(0);
    // RocksDB aborts the process if it cannot start a thread, so only the calling thread opens the files.
    options.set_max_file_opening_threads(1);
    limit_writes(options);
}

/// Limits the write rate of flushes and compactions, and moves the deletion of files to RocksDB's background threads.
fn limit_writes(options: &mut Options) {
    options.set_ratelimiter(LIMITS.bytes_per_second, REFILL_INTERVAL_MICROS, RATE_LIMITER_FAIRNESS);
    options.set_writable_file_max_buffer_size(FILE_BUFFER_BYTES);
    options.set_avoid_unnecessary_blocking_io(true);
    resize_pools();
}

/// Sets the sizes of the thread pools of the process.
pub(crate) fn resize_pools() {
    let holders = SERIAL_HOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
    // Getting the default environment does not fail.
    if let Ok(mut environment) = Env::new() {
        environment.set_background_threads(if *holders > 0 { 1 } else { LIMITS.pool_threads() });
        environment.set_high_priority_background_threads(LIMITS.pool_threads());
    }
}

/// Checks that every background write of this process has succeeded. After the first failure, this always returns an
/// error.
pub(crate) fn check_health(db: &DB) -> Result<(), BackgroundError> {
    match db.property_int_value(properties::BACKGROUND_ERRORS)? {
        Some(0) => Ok(()),
        Some(count) => Err(BackgroundError::WritesFailed { count }),
        None => Err(BackgroundError::StatusUnavailable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_work_grows_with_the_cores() {
        let limits = [1, 4, 16, 256].map(BackgroundLimits::for_cores);
        let limits = limits.map(|limits| (limits.jobs, limits.pool_threads(), limits.bytes_per_second >> 20));
        assert_eq!(limits, [(2, 3, 128), (2, 3, 128), (8, 10, 512), (16, 20, 1024)]);
    }

    #[test]
    fn a_manual_compaction_waits_for_a_turn_unless_its_database_is_closing() {
        let (turns, open, closing) = (CompactionTurns::new(1), AtomicBool::new(false), AtomicBool::new(true));
        let first = turns.wait(&open).expect("a free turn");
        std::thread::scope(|scope| {
            let second = scope.spawn(|| turns.wait(&open).is_some());
            assert!(turns.wait(&closing).is_none() && !second.is_finished());
            drop(first);
            assert!(second.join().expect("no panic"));
        });
    }
}
