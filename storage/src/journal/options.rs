//! RocksDB's options for the journal.

use rocksdb::{BlockBasedOptions, DBCompressionType, DBRecoveryMode, Options};

use super::JournalSettings;
use crate::background;
use crate::memory::MemoryBudget;

/// The size of the block cache. Scans of entries do not fill it, so it has only index blocks and the metadata.
pub(super) const BLOCK_CACHE_BYTES: usize = 8 << 20;

/// A memtable with many live entries grows to this multiple of its nominal size before it is flushed.
pub(super) const MAX_MEMTABLE_FACTOR: usize = 3;

/// The journal starts no flush of its own with this many level 0 files. At 20 files RocksDB delays writes and flushes
/// until a compaction ends, and that compaction may have to wait for those of other databases.
pub(super) const MAX_LEVEL_0_FILES: u64 = 16;

/// Returns the options of a journal. It uses the block cache of `budget`, if there is one.
pub(super) fn options(settings: JournalSettings, budget: Option<&MemoryBudget>) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&MemoryBudget::block_cache(budget, BLOCK_CACHE_BYTES));
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_block_size(64 << 10);

    let mut options = Options::default();
    background::set_common_options(&mut options);
    options.set_block_based_table_factory(&blocks);

    // A6: the default mode drops everything after a bad record in the middle of the log, which would lose promises.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_paranoid_checks(true);

    options.set_write_buffer_size(settings.memtable_bytes * MAX_MEMTABLE_FACTOR);
    options.set_max_write_buffer_number(2);
    // With a single column family, this option limits only the size of preallocated blocks.
    options.set_max_total_wal_size(settings.log_block_bytes);

    // Entries are trimmed soon, mostly before they are compacted.
    options.set_compression_type(DBCompressionType::None);
    // Without this option and `bytes_per_sync`, the first sync of a new log file would wait until the whole SST file
    // that replaces the old log file is on the disk.
    options.set_wal_bytes_per_sync(1 << 20);

    // Compactions rewrite only the references to large entries.
    options.set_enable_blob_files(true);
    options.set_min_blob_size(settings.large_entry_bytes as u64);
    options.set_blob_file_size(settings.memtable_bytes as u64);

    // A file with a single point deletion is compacted at once; see `rows::request_compaction`.
    options.add_compact_on_deletion_collector_factory(1, 1, 0.0);
    options
}
