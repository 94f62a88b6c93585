//! RocksDB's options for the state.

use rocksdb::{BlockBasedIndexType, BlockBasedOptions, DBCompressionType, Options, SliceTransform};

use super::compaction_size::TARGET_COMPACTION_BYTES;
use crate::background;
use crate::memory::MemoryBudget;
use crate::tables::SUFFIX_LEN;

/// The memory limits of the state's tables.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct StateSettings {
    /// Size of a memtable; up to three times as much is in memory during flushes.
    pub memtable_bytes: usize,
    /// Bytes of blocks, indexes and filters kept in memory.
    pub block_cache_bytes: usize,
    /// Rows of at least this size are stored in blob files, so that compactions do not rewrite them. Reads of such rows
    /// use the disk or the page cache, not the block cache.
    pub large_value_bytes: usize,
}

impl Default for StateSettings {
    fn default() -> StateSettings {
        StateSettings {
            memtable_bytes: 64 << 20,
            block_cache_bytes: 64 << 20,
            large_value_bytes: 16 << 10,
        }
    }
}

/// A file is compacted if half of this many consecutive entries are deletions.
const DELETION_WINDOW: usize = 1024;

/// The ratio of a memtable's maximum size to the size of its Bloom filter. Even an empty memtable has the whole filter,
/// and most memtables are flushed long before they are full.
const MEMTABLE_FILTER_DIVISOR: u32 = 1024;

/// Returns the part of a table key before the version. The Bloom filters contain these groups, so looking up a missing
/// key needs no disk access.
pub(in crate::tables) fn group(key: &[u8]) -> &[u8] {
    &key[..key.len() - SUFFIX_LEN]
}

fn has_group(key: &[u8]) -> bool {
    key.len() > SUFFIX_LEN
}

/// Returns the bytes of a memtable's filter.
pub(super) fn filter_bytes(settings: StateSettings) -> u64 {
    settings.memtable_bytes as u64 / u64::from(MEMTABLE_FILTER_DIVISOR)
}

/// Returns the options of a state. It uses the block cache of `budget`, if there is one.
pub(crate) fn options(settings: StateSettings, budget: Option<&MemoryBudget>) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_bloom_filter(10.0, false);
    blocks.set_whole_key_filtering(false);
    blocks.set_format_version(6);
    blocks.set_block_cache(&MemoryBudget::block_cache(budget, settings.block_cache_bytes));
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // Partition indexes and filters into small blocks. Otherwise a lookup among ten million keys would read a whole
    // index or filter of some hundred kilobytes.
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);

    // Keep one insert hint for each kind of row, which speeds up inserting rows in key order. Erase the cached blocks
    // of deleted files, which would otherwise fill a block cache of any size. Do not preallocate files, because even
    // a small one would briefly take 70 MiB of a full disk.
    let mut options = Options::default()
        .get_options_from_string(
            "memtable_insert_with_hint_prefix_extractor=fixed:1;uncache_aggressiveness=300;allow_fallocate=false",
        )
        .expect("RocksDB has these options");
    background::set_common_options(&mut options);
    options.set_block_based_table_factory(&blocks);
    options.set_prefix_extractor(SliceTransform::create("synod.group", group, Some(has_group)));
    options.set_memtable_prefix_bloom_ratio(1.0 / f64::from(MEMTABLE_FILTER_DIVISOR));
    options.set_write_buffer_size(settings.memtable_bytes);
    options.set_max_write_buffer_number(3);
    // The state flusher flushes memtables before they are full, which produces many small level 0 files. Each
    // compaction should therefore merge more of them than the default.
    options.set_level_zero_file_num_compaction_trigger(8);
    // Garbage collection leaves files that consist mostly of deletions. Compact such a file even if its level is not
    // full.
    options.add_compact_on_deletion_collector_factory(DELETION_WINDOW, DELETION_WINDOW / 2, 0.25);
    // A compaction frees its input only at its end, so it should fit into the reserve of a full disk.
    options.set_max_compaction_bytes(TARGET_COMPACTION_BYTES);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_enable_blob_files(true);
    options.set_min_blob_size(settings.large_value_bytes as u64);
    options.set_blob_file_size(settings.memtable_bytes as u64);
    options.set_blob_compression_type(DBCompressionType::Lz4);
    options.set_enable_blob_gc(true);
    options.set_blob_gc_age_cutoff(0.0);
    options.set_blob_gc_force_threshold(0.5);
    options
}
