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
//! wait for a long compaction of the state.

use std::path::Path;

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

/// The rate limit for the flushes and compactions of one database. In the journal, nearly all of these writes are
/// flushes, which write each byte once.
const BYTES_PER_SECOND: i64 = 128 << 20;
/// Refill interval of the rate limiter, in microseconds.
const REFILL_INTERVAL_MICROS: i64 = 20_000;
/// The rate limiter serves compactions (low priority) before flushes (high priority) once in this many times, so that
/// flushes do not starve compactions.
const RATE_LIMITER_FAIRNESS: i32 = 10;

/// The size of the write buffer of a file, chosen to fit into a CPU cache. With RocksDB's default of 1 MiB, copying
/// large values into files takes several times as long.
const FILE_BUFFER_BYTES: u64 = 64 << 10;

/// The size of each of the two thread pools: one for compactions, and one for flushes and file deletions. In each pool
/// the journal needs one thread, the state needs one, and a manual compaction of the state needs one more.
const POOL_THREADS: i32 = 3;

/// The disk space that RocksDB preallocates at a time for a `MANIFEST`, which grows by some hundred bytes per flush.
/// The default of 4 MiB would be most of the disk space of an empty store.
const MANIFEST_BLOCK_BYTES: usize = 64 << 10;

/// The size at which a `MANIFEST` is rewritten without its history. For a database with many files, RocksDB raises this
/// limit to six times the size of the rewritten file.
const MAX_MANIFEST_BYTES: usize = 1 << 20;

/// The size of the blocks in which a memtable allocates memory. With RocksDB's default, the first few rows would take
/// 1 MiB. RocksDB also reports a memtable's size in whole blocks, so small blocks keep that size accurate.
const MEMTABLE_BLOCK_BYTES: usize = 64 << 10;

/// A database is opened with one thread for this many files, up to RocksDB's default number of threads.
const FILES_PER_OPENING_THREAD: usize = 32;
const MAX_OPENING_THREADS: usize = 16;

/// Sets the options that journal and state share.
pub(crate) fn set_common_options(options: &mut Options) {
    // One thread makes nearly all writes of a database, so concurrent inserts would gain nothing.
    options.set_allow_concurrent_memtable_write(false);
    options.set_bytes_per_sync(1 << 20);
    options.set_max_background_jobs(2);
    info_log::set_limits(options);
    options.set_max_manifest_file_size(MAX_MANIFEST_BYTES);
    options.set_stats_dump_period_sec(0);
    options.set_manifest_preallocation_size(MANIFEST_BLOCK_BYTES);
    options.set_arena_block_size(MEMTABLE_BLOCK_BYTES);
    // All files stay open, so reads do not use the table cache, and it needs no shards.
    options.set_table_cache_num_shard_bits(0);
    options.set_max_file_opening_threads(1);
    limit_writes(options);
}

/// Opens the files in `dir` in parallel if there are many. RocksDB would start all its threads for a single file.
pub(crate) fn set_opening_threads(options: &mut Options, dir: &Path) {
    let files = std::fs::read_dir(dir).map_or(0, Iterator::count);
    let threads = (files / FILES_PER_OPENING_THREAD).clamp(1, MAX_OPENING_THREADS);
    options.set_max_file_opening_threads(threads as i32);
}

/// Limits the write rate of flushes and compactions, and moves the deletion of files to RocksDB's background threads.
fn limit_writes(options: &mut Options) {
    options.set_ratelimiter(BYTES_PER_SECOND, REFILL_INTERVAL_MICROS, RATE_LIMITER_FAIRNESS);
    options.set_writable_file_max_buffer_size(FILE_BUFFER_BYTES);
    options.set_avoid_unnecessary_blocking_io(true);
    // Getting the default environment does not fail.
    if let Ok(mut environment) = Env::new() {
        environment.set_background_threads(POOL_THREADS);
        environment.set_high_priority_background_threads(POOL_THREADS);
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
