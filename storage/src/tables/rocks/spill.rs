//! Keeps a batch that is too large for memory on disk, and writes it atomically.
//!
//! A temporary database sorts the rows. They are then copied into one SST file, which the tables ingest.

use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use rocksdb::{
    BlockBasedOptions, DB, DBCompressionType, Error, Options, ReadOptions, SstFileWriter, WriteBatch,
    WriteBatchIterator,
};

use super::{RocksTables, StateSettings, options};
use crate::cursor::Cursor;
use crate::tables::{Tables as _, TablesError};

/// The start of the names of the temporary databases, which are in the directory of the tables.
const DIRECTORY_PREFIX: &str = "batch.tmp.";

/// Spilled rows are on the disk twice, and a deletion must work on a nearly full disk. With less free space than this,
/// they stay in memory.
const MIN_FREE_BYTES: u64 = 2 << 30;

const MEMTABLE_BYTES: usize = 4 << 20;

/// The rows are read only once, so compactions only need to limit the number of open files.
const FILES_PER_COMPACTION: i32 = 16;

/// The first byte of a put in the temporary database. A deletion is an empty value.
const PUT: u8 = 1;

/// The earlier rows of a batch.
pub(super) struct SpilledRows {
    db: AssertUnwindSafe<DB>,
    /// Dropped after the database.
    dir: TemporaryDirectory,
}

/// Removes a directory when it is dropped, so that a failed batch does not keep the disk full.
struct TemporaryDirectory(PathBuf);

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        // If this fails, the next start tries again.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn has_space_to_spill(dir: &Path) -> bool {
    rustix::fs::statvfs(dir).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) >= MIN_FREE_BYTES)
}

impl SpilledRows {
    fn create(dir: TemporaryDirectory) -> Result<SpilledRows, Error> {
        let mut blocks = BlockBasedOptions::default();
        blocks.disable_cache();
        blocks.set_block_size(32 << 10);
        let mut options = Options::default();
        options.set_block_based_table_factory(&blocks);
        options.create_if_missing(true);
        options.set_error_if_exists(true);
        options.set_allow_concurrent_memtable_write(false);
        options.set_max_file_opening_threads(1);
        options.set_manifest_preallocation_size(0);
        options.set_write_buffer_size(MEMTABLE_BYTES);
        options.set_level_zero_file_num_compaction_trigger(FILES_PER_COMPACTION);
        options.set_compression_type(DBCompressionType::Lz4);
        let db = AssertUnwindSafe(DB::open(&options, &dir.0)?);
        Ok(SpilledRows { db, dir })
    }

    fn add(&self, rows: &WriteBatch) -> Result<(), Error> {
        let mut tagged = TaggedRows(WriteBatch::default());
        rows.iterate(&mut tagged);
        self.db.write_without_wal(tagged.0)
    }

    fn write_sst_file(&self) -> Result<PathBuf, Error> {
        let path = self.dir.0.join("batch");
        let options = options(StateSettings::default(), None);
        let mut writer = SstFileWriter::create(&options);
        writer.open(&path)?;
        let mut cursor = Cursor::open(&self.db, ReadOptions::default());
        let mut row = cursor.seek(b"")?;
        while let Some((key, tagged)) = row {
            match tagged {
                [] => writer.delete(key)?,
                [_put, value @ ..] => writer.put(key, value)?,
            }
            row = cursor.advance()?;
        }
        writer.finish()?;
        Ok(path)
    }
}

struct TaggedRows(WriteBatch);

impl WriteBatchIterator for TaggedRows {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.0.put(key, [&[PUT], value].concat());
    }

    fn delete(&mut self, key: &[u8]) {
        self.0.put(key, b"");
    }
}

impl RocksTables {
    /// Moves `rows` to the end of `spilled`, unless the disk is nearly full.
    pub(super) fn spill_rows(
        &self,
        rows: &mut WriteBatch,
        spilled: &mut Option<SpilledRows>,
    ) -> Result<(), TablesError> {
        if rows.is_empty() {
            return Ok(());
        }
        let failed = |error| self.rocks_error("written", &error);
        let spilled = match spilled {
            Some(spilled) => spilled,
            None if !has_space_to_spill(&self.dir) => return Ok(()),
            None => {
                let number = self.spilled_batches.fetch_add(1, Ordering::Relaxed);
                let dir = self.dir.join(format!("{DIRECTORY_PREFIX}{number}"));
                spilled.insert(SpilledRows::create(TemporaryDirectory(dir)).map_err(failed)?)
            }
        };
        spilled.add(rows).map_err(failed)?;
        rows.clear();
        Ok(())
    }

    /// Writes `spilled`, followed by `rows`, as one batch.
    pub(super) fn write_spilled(&self, spilled: SpilledRows, rows: &WriteBatch) -> Result<(), TablesError> {
        let file = spilled.add(rows).and_then(|()| spilled.write_sst_file());
        let file = file.map_err(|error| self.rocks_error("written", &error))?;
        // An ingested file is durable at once, and batches must become durable in order.
        self.flush()?;
        self.ingest(&[file])?;
        Ok(())
    }

    /// Removes the batches that an earlier process has not written.
    pub(super) fn remove_spilled(&self) -> Result<(), TablesError> {
        let remove = || -> std::io::Result<()> {
            for entry in self.dir.read_dir()? {
                let entry = entry?;
                if entry.file_name().to_string_lossy().starts_with(DIRECTORY_PREFIX) {
                    std::fs::remove_dir_all(entry.path())?;
                }
            }
            Ok(())
        };
        remove().map_err(|error| TablesError::Engine {
            place: self.dir.display().to_string(),
            verb: "opened",
            reason: error.to_string(),
        })
    }
}
