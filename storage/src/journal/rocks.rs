//! RocksDB as the journal's engine.
//!
//! One column family contains the entries and the metadata (`rows`). A commit is one synced write batch, whose sequence
//! number is then written to the synced mark. A commit with large values goes to the value log instead (`value_log`).
//!
//! RocksDB has four modes for recovering its log. The default (point in time) silently drops everything after the first
//! bad record, and another mode skips bad records; both could lose promises. Absolute consistency rejects every log
//! with an incomplete tail, which is normal after a crash. The journal uses the remaining mode, which tolerates a
//! damaged tail, but also treats a wrong length in the last block as the end of the log.
//!
//! Three checks therefore run before RocksDB opens the files. `tail` checks that RocksDB will drop only an incomplete
//! last write. `synced` checks that the log does not end too early. `manifest` checks the list of SST files, because
//! RocksDB might loop forever on a damaged list. A damaged journal is not modified. An incomplete last write is
//! truncated before RocksDB opens the files, because after a power failure RocksDB would treat the partial write as
//! damage.

use std::fs::{self, File};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::BytesMut;
use paxos::{JournalEntry, Slot};
use rocksdb::{DB, FlushOptions, WriteBatch, WriteOptions};

use super::engine::{EngineError, JournalMetadata, StorageEngine, WriteSet};
use super::entry_sizes::EntrySizes;
use super::error::OpenError;
use super::flush_policy::FlushPolicy;
use super::identity::{FORMAT, Identity, JournalFormat};
use super::opening::{
    check_exists, check_identity, check_synced_mark, lock_holder, manifest_error, open_error, open_read_only,
};
use super::options::{BLOCK_CACHE_BYTES, MAX_LEVEL_0_FILES, options};
use super::preallocation::WalPreallocator;
use super::rows::{CHOSEN, IDENTITY, log_key, put_metadata, read_metadata, request_compaction, scan_entries};
use super::synced::{self, SyncedMark};
use super::value_log::{AppendedCommit, RecoveredValueLog, UnindexedCommits, ValueLog, large_batch};
use super::{JournalSettings, entry, tail};
use crate::memory::{MemoryAccount, MemoryBudget};
use crate::step::{CrashPoint, reached};
use crate::values::{SharedValueLog, ValueLocation};
use crate::{background, manifest};

/// Maximum overhead of an entry in bytes.
const MAX_ENTRY_OVERHEAD: usize = 96;
/// The encoding buffer is freed instead of reused if it has grown beyond this size.
const MAX_SCRATCH_BYTES: usize = 4 << 20;
/// How often a flush that could not start is retried. It cannot wait for a write, because a full disk accepts none.
const FLUSH_RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct RocksEngine {
    db: DB,
    synced: WriteOptions,
    /// Used only by the journal's thread.
    mark: Mutex<SyncedMark>,
    /// Memory for encoding; used only by the journal's thread.
    scratch: Mutex<EngineWriterState>,
    /// The minimum size at which a memtable with few live entries is flushed.
    min_flush_bytes: u64,
    /// The memory of the memtables and of the encoding buffer.
    memory: Arc<MemoryAccount>,
    identity: Identity,
    files: Arc<SharedValueLog>,
    file_bytes: u32,
    /// The total size of the value log files.
    value_log_bytes: AtomicU64,
    /// The commits that are only in the value log. A reader clones this field before it reads RocksDB, and the journal
    /// thread clears the field after writing the rows to RocksDB, so no reader misses a commit.
    unindexed: Mutex<UnindexedCommits>,
}

/// The state that only the journal thread uses.
struct EngineWriterState {
    /// The reused buffer for entries.
    entry: BytesMut,
    flush_policy: FlushPolicy,
    /// Whether a flush would free disk space: the memtable is mostly trimmed, or has a compaction request.
    needs_flush: bool,
    preallocator: WalPreallocator,
    /// The value log, or `None` until the first large value is written.
    values: Option<ValueLog>,
}

impl RocksEngine {
    pub(super) fn create(dir: &Path, identity: &Identity, trimmed: Slot) -> Result<(), OpenError> {
        let failed = |reason: String| OpenError::Engine {
            dir: dir.to_owned(),
            reason,
        };

        fs::create_dir_all(dir).map_err(|error| failed(error.to_string()))?;
        let files = fs::read_dir(dir).map_err(|error| failed(error.to_string()));
        if files?.next().is_some() {
            return Err(OpenError::NotEmpty { dir: dir.to_owned() });
        }

        let mut options = options(JournalSettings::default(), None);
        options.create_if_missing(true);
        options.set_error_if_exists(true);
        let db = DB::open(&options, dir).map_err(|error| open_error(dir, &error))?;

        // Written before the identity, so that a journal with an identity always has a mark, even after a power failure.
        SyncedMark::create(&dir.join(synced::FILE), synced::owner(identity), 0)
            .map_err(|error| failed(error.to_string()))?;

        let mut batch = WriteBatch::default();
        batch.put(IDENTITY, identity.to_bytes());
        if trimmed > Slot::ZERO {
            // A7: only chosen slots are trimmed.
            let changes = WriteSet {
                chosen: Some(trimmed),
                trimmed: Some(trimmed),
                ..WriteSet::default()
            };
            put_metadata(&mut batch, &changes);
        }
        db.write_opt(batch, &synced())
            .map_err(|error| failed(error.to_string()))?;

        // Flush the identity to an SST file, so that the journal's owner is still known if the write-ahead log is lost.
        db.flush().map_err(|error| failed(error.to_string()))?;
        drop(db);

        // The new directory can vanish in a power failure until its parent is synced.
        if let Some(parent) = dir.canonicalize().map_err(|error| failed(error.to_string()))?.parent() {
            File::open(parent)
                .and_then(|parent| parent.sync_all())
                .map_err(|error| failed(error.to_string()))?;
        }
        Ok(())
    }

    pub(super) fn open(
        dir: &Path,
        expected: &Identity,
        settings: JournalSettings,
        budget: Option<&MemoryBudget>,
    ) -> Result<RocksEngine, OpenError> {
        check_exists(dir)?;
        // Files are repaired below before RocksDB takes its lock, which would damage those of a running process.
        if let Some(holder) = lock_holder(&dir.join("LOCK")) {
            return Err(OpenError::Locked {
                dir: dir.to_owned(),
                holder: Some(holder),
            });
        }

        let failed = |error: std::io::Error| OpenError::Engine {
            dir: dir.to_owned(),
            reason: error.to_string(),
        };

        let tail = tail::check(dir)?;
        manifest::repair(dir).map_err(|fault| manifest_error(dir, fault))?;

        let mark_path = dir.join(synced::FILE);
        let mark = synced::read(&mark_path).map_err(failed)?;
        let owner = synced::owner(expected);
        let reaches_mark = match mark {
            synced::SyncedMarkFile::Mark {
                owner: found, number, ..
            } => found == owner && number <= tail.last,
            synced::SyncedMarkFile::Missing | synced::SyncedMarkFile::Unreadable => false,
        };
        if !reaches_mark || tail.torn_tail.is_some() || ValueLog::exists_in(dir).map_err(failed)? {
            // Either the log files do not reach the synced mark, or a log file must be truncated, or the value log must
            // be checked against RocksDB's rows. Open the journal read-only first, so that a damaged one is not
            // modified.
            let db = open_read_only(dir)?;
            let format = check_identity(&db, dir, expected)?;
            check_synced_mark(dir, format, &mark, owner, db.latest_sequence_number())?;
            RecoveredValueLog::read(&db, dir, owner)?;
        }

        if let Some(torn_tail) = tail.torn_tail {
            torn_tail.truncate().map_err(failed)?;
        }

        let (db, memory) = open_db(dir, settings, budget)?;
        let format = check_identity(&db, dir, expected)?;
        let last = db.latest_sequence_number();
        check_synced_mark(dir, format, &mark, owner, last)?;

        let mark = match mark {
            synced::SyncedMarkFile::Mark { number, cell, .. } if format >= JournalFormat::SYNCED => {
                SyncedMark::open(&mark_path, owner, number, cell, last)
            }
            _ => SyncedMark::create(&mark_path, owner, last),
        };

        let found = RecoveredValueLog::read(&db, dir, owner)?;
        let engine = RocksEngine {
            db,
            synced: synced(),
            mark: Mutex::new(mark.map_err(failed)?),
            scratch: Mutex::new(EngineWriterState {
                entry: BytesMut::new(),
                flush_policy: FlushPolicy::default(),
                needs_flush: false,
                preallocator: WalPreallocator::new(dir),
                values: None,
            }),
            min_flush_bytes: settings.memtable_bytes as u64 / 2,
            memory,
            identity: expected.clone(),
            files: Arc::new(SharedValueLog::new(dir, settings.large_value_bytes)),
            file_bytes: settings.value_file_bytes,
            value_log_bytes: AtomicU64::new(0),
            unindexed: Mutex::default(),
        };

        engine.resume(format, found).map_err(|error| OpenError::Engine {
            dir: dir.to_owned(),
            reason: error.to_string(),
        })?;
        Ok(engine)
    }

    /// Upgrades a journal in an old format, estimates its entries' sizes, and reopens the value log if there is one.
    fn resume(&self, format: JournalFormat, found: Option<RecoveredValueLog>) -> Result<(), EngineError> {
        if format < JournalFormat::PLAIN {
            let mut batch = WriteBatch::default();
            batch.put(IDENTITY, self.identity.to_bytes());
            self.write(batch)?;
            let dir = self.files.dir.display();
            let from = format.0;
            let to = JournalFormat::PLAIN.0;
            tracing::info!(%dir, from, to, "journal format upgraded");
        }

        // Unreadable metadata is reported by the recovery that follows.
        if let Ok(metadata) = self.metadata() {
            let live = EntrySizes::spread(metadata.trimmed, metadata.chosen, self.flushed_bytes());
            lock(&self.scratch).flush_policy = FlushPolicy::new(live);
        }

        let Some(found) = found else { return Ok(()) };
        *lock(&self.unindexed) = found.unindexed.clone();
        let owner = synced::owner(&self.identity);
        let values =
            ValueLog::resume(Arc::clone(&self.files), self.file_bytes, owner, found).map_err(value_log_error)?;

        self.value_log_bytes.store(values.size(), Ordering::Relaxed);
        lock(&self.scratch).values = Some(values);
        Ok(())
    }

    /// Returns the information about the value log that is shared with the state.
    pub(super) fn files(&self) -> Arc<SharedValueLog> {
        Arc::clone(&self.files)
    }

    pub(super) fn memory(&self) -> Arc<MemoryAccount> {
        Arc::clone(&self.memory)
    }

    /// Appends the entries durably to the value log, if one of them has a large value.
    fn append(&self, changes: &WriteSet, values: &mut Option<ValueLog>) -> Result<Option<AppendedCommit>, EngineError> {
        let is_large = |(_, logged): &(Slot, _)| large_batch(logged, self.files.large_bytes).is_some();
        if !changes.entries.iter().any(is_large) {
            return Ok(None);
        }

        let values = match values {
            Some(values) => values,
            None => values.insert(self.create_value_log()?),
        };

        let appended = values.append(changes).map_err(value_log_error)?;
        reached(CrashPoint::Appended);
        background::check_health(&self.db)?;

        // Readers must find the entries as soon as the commit is reported, although they have no rows yet.
        appended.add_to(&mut lock(&self.unindexed));
        Ok(Some(appended))
    }

    /// Creates the value log. From here on, builds without value log support refuse to open the journal.
    fn create_value_log(&self) -> Result<ValueLog, EngineError> {
        let owner = synced::owner(&self.identity);
        let mut values = ValueLog::begin(self.files(), self.file_bytes, owner).map_err(value_log_error)?;

        let mut batch = WriteBatch::default();
        batch.put(IDENTITY, self.identity.encode(JournalFormat(FORMAT)));
        values.index_into(&mut batch, None);
        self.write(batch)?;
        Ok(values)
    }

    /// Writes one durable batch to RocksDB. It contains pointers to all entries that are only in the value log so far,
    /// followed by `entries` and the metadata in `changes`.
    fn commit_rows(
        &self,
        entries: &[(Slot, JournalEntry)],
        changes: &WriteSet,
        scratch: &mut EngineWriterState,
    ) -> Result<(), EngineError> {
        let unindexed = lock(&self.unindexed).clone();
        let bytes: usize = entries.iter().map(|(_, logged)| logged.value().size()).sum();
        let rows = entries.len() + unindexed.entries.len();
        let mut batch = WriteBatch::with_capacity_bytes(bytes + rows * MAX_ENTRY_OVERHEAD + 128);

        // The older changes come first, because a later put of the same key replaces an earlier one.
        for (slot, location) in unindexed.entries {
            batch.put(log_key(slot), entry::encode_pointer(slot, location));
            scratch.flush_policy.add(slot, MAX_ENTRY_OVERHEAD);
        }
        if unindexed.chosen > Slot::ZERO {
            batch.put(CHOSEN, unindexed.chosen.0.to_be_bytes());
        }

        for (slot, logged) in entries {
            entry::encode(*slot, logged, &mut scratch.entry);
            batch.put(log_key(*slot), &scratch.entry);
            scratch.flush_policy.add(*slot, scratch.entry.len());
        }
        if scratch.entry.capacity() > MAX_SCRATCH_BYTES {
            scratch.entry = BytesMut::new();
        }

        put_metadata(&mut batch, changes);
        if let Some(trimmed) = changes.trimmed
            && self.should_compact(&scratch.flush_policy, trimmed)
        {
            request_compaction(&mut batch, trimmed);
            scratch.needs_flush = true;
        }

        if let Some(values) = &mut scratch.values {
            values.index_into(&mut batch, changes.trimmed);
        }

        let bytes = batch.size_in_bytes();
        self.write(batch)?;
        *lock(&self.unindexed) = UnindexedCommits::default();

        let zeros = scratch.preallocator.on_commit(bytes);
        zeros.map_err(|error| EngineError::Io {
            target: "preallocation of the write-ahead log",
            error,
        })
    }

    /// Tells the state where the command batches of these entries are stored in the value log, so that the state can
    /// point to large values instead of copying them.
    fn publish_locations(&self, changes: &WriteSet, appended: Option<&AppendedCommit>) {
        let locations = appended.map_or(&[][..], AppendedCommit::entries);
        let locate_batch = |index: usize, logged: &JournalEntry| {
            let (_, entry) = locations.get(index)?;
            let length = u32::try_from(large_batch(logged, self.files.large_bytes)?).ok()?;
            // The batch is the last part of the encoded entry.
            let offset = entry.offset + entry.length - length;
            Some(ValueLocation {
                offset,
                length,
                ..*entry
            })
        };

        let entries = changes.entries.iter().enumerate();
        self.files
            .record_batches(entries.map(|(index, (slot, logged))| (*slot, locate_batch(index, logged))));
    }

    /// Makes a batch durable, and then updates the synced mark. A5: a failure of the engine's background threads is
    /// also fatal.
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.db.write_opt(batch, &self.synced)?;
        background::check_health(&self.db)?;
        // A6: the mark follows the sync. A mark that was ahead of the disk would make an intact journal look damaged
        // after a crash.
        self.with_mark(|mark| mark.raise(self.db.latest_sequence_number()))
    }

    /// Returns whether a flush would start without waiting for another flush or a compaction.
    fn can_flush(&self) -> bool {
        self.property("rocksdb.num-immutable-mem-table") == 0
            && self.property("rocksdb.num-files-at-level0") < MAX_LEVEL_0_FILES
    }

    /// Starts a background flush of the memtable, unless it would have to wait.
    fn begin_flush(&self) -> Result<(), EngineError> {
        if !self.can_flush() {
            return Ok(());
        }

        let mut options = FlushOptions::default();
        options.set_wait(false);
        self.db.flush_opt(&options).map_err(EngineError::from)
    }

    /// Frees memory if the journal uses more than its share of the budget.
    fn enforce_memory_limit(&self, entry_buffer: &mut BytesMut) -> Result<(), EngineError> {
        self.memory.set_used(entry_buffer.capacity() as u64);
        if !self.memory.is_over_limit() {
            return Ok(());
        }

        *entry_buffer = BytesMut::new();
        self.memory.set_used(0);

        // The excess may be in a memtable that is being flushed, or that a reader still uses.
        if self.property("rocksdb.cur-size-active-mem-table") < self.memory.limit() / 2 {
            return Ok(());
        }
        self.begin_flush()
    }

    fn should_compact(&self, policy: &FlushPolicy, trimmed: Slot) -> bool {
        let memtable = self.property("rocksdb.cur-size-active-mem-table");
        // A memtable that is being flushed becomes a file with all its entries, including those that are trimmed now.
        let flushing = self
            .property("rocksdb.cur-size-all-mem-tables")
            .saturating_sub(memtable);
        policy.should_compact(trimmed, flushing + self.flushed_bytes(), memtable)
    }

    /// Returns the total size of the SST and blob files.
    fn flushed_bytes(&self) -> u64 {
        self.property("rocksdb.total-sst-files-size") + self.property("rocksdb.total-blob-file-size")
    }

    fn property(&self, name: &str) -> u64 {
        self.db.property_int_value(name).ok().flatten().unwrap_or(0)
    }

    fn with_mark(&self, change: impl FnOnce(&mut SyncedMark) -> std::io::Result<()>) -> Result<(), EngineError> {
        change(&mut lock(&self.mark)).map_err(|error| EngineError::Io {
            target: synced::FILE,
            error,
        })
    }
}

/// Opens an existing database for writing. Also returns the account of its memtables.
fn open_db(
    dir: &Path,
    settings: JournalSettings,
    budget: Option<&MemoryBudget>,
) -> Result<(DB, Arc<MemoryAccount>), OpenError> {
    let mut options = options(settings, budget);
    let memory = Arc::default();
    options.create_if_missing(false);
    if let Some(budget) = budget {
        budget.register_database(&memory, &mut options, BLOCK_CACHE_BYTES);
    }

    let db = DB::open(&options, dir).map_err(|error| open_error(dir, &error))?;
    crate::info_log::remove_oversized(dir);
    Ok((db, memory))
}

fn value_log_error(error: std::io::Error) -> EngineError {
    EngineError::Io {
        target: "value log",
        error,
    }
}

fn lock<T>(own: &Mutex<T>) -> MutexGuard<'_, T> {
    own.lock()
        .expect("no thread has panicked while holding the journal's lock")
}

impl StorageEngine for RocksEngine {
    fn metadata(&self) -> Result<JournalMetadata, EngineError> {
        let unindexed = lock(&self.unindexed).chosen;
        read_metadata(&self.db, unindexed)
    }

    fn scan(
        &self,
        from: Slot,
        to: Slot,
        visit: &mut dyn FnMut(Slot, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let unindexed = lock(&self.unindexed).clone();
        scan_entries((&self.db, &self.files.dir, &unindexed), from, to, visit)
    }

    fn commit(&self, changes: &WriteSet) -> Result<(), EngineError> {
        let scratch = &mut *lock(&self.scratch);
        let appended = self.append(changes, &mut scratch.values)?;
        // A11: a restart recovers only entries and the chosen prefix from the value log. Any other change must also be
        // synced in RocksDB before the commit is reported.
        match &appended {
            Some(appended) if appended.is_complete() => {}
            Some(_) => self.commit_rows(&[], changes, scratch)?,
            None => self.commit_rows(&changes.entries, changes, scratch)?,
        }

        if let Some(values) = &mut scratch.values {
            values.raise_mark().map_err(value_log_error)?;
            self.value_log_bytes.store(values.size(), Ordering::Relaxed);
            self.publish_locations(changes, appended.as_ref());
        }
        Ok(())
    }

    fn run_maintenance(&self, last: bool) -> Result<Option<Duration>, EngineError> {
        let scratch = &mut *lock(&self.scratch);
        if let Some(values) = &mut scratch.values {
            values.sync_mark_if_due(last).map_err(value_log_error)?;
        }

        if scratch.needs_flush && self.can_flush() {
            scratch.needs_flush = false;
            self.begin_flush()?;
        }
        if scratch.flush_policy.should_flush_early() {
            self.begin_flush()?;
        }

        self.enforce_memory_limit(&mut scratch.entry)?;
        self.with_mark(|mark| mark.sync_if_due(last))?;
        Ok(scratch.needs_flush.then_some(FLUSH_RETRY_INTERVAL))
    }

    /// Deletes the files that contain only trimmed slots. This may make older entries of trimmed slots visible again.
    /// That is harmless, because reads never go below the trimmed slot, and the next call deletes those entries too.
    fn reclaim(&self, to: Slot) -> Result<(), EngineError> {
        if let Some(values) = &mut lock(&self.scratch).values {
            values.reclaim(to).map_err(value_log_error)?;
        }

        self.db.delete_file_in_range(log_key(Slot::ZERO), log_key(to))?;

        let memtable = self.property("rocksdb.cur-size-active-mem-table");
        let is_mostly_trimmed = lock(&self.scratch).flush_policy.trim(to, memtable);
        if is_mostly_trimmed && memtable >= self.min_flush_bytes {
            lock(&self.scratch).needs_flush = true;
        }
        Ok(())
    }

    fn size(&self) -> u64 {
        self.flushed_bytes()
            + self.property("rocksdb.cur-size-all-mem-tables")
            + self.value_log_bytes.load(Ordering::Relaxed)
    }

    fn check_health(&self) -> Result<(), EngineError> {
        Ok(background::check_health(&self.db)?)
    }
}

fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}

#[cfg(test)]
mod tests;
