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

use bytes::BytesMut;
use paxos::{JournalEntry, Slot};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, DBRecoveryMode, FlushOptions, Options, WriteBatch, WriteOptions,
};

use super::engine::{EngineError, JournalMetadata, StorageEngine, WriteSet};
use super::error::OpenError;
use super::flush_policy::FlushPolicy;
use super::identity::{FORMAT, Identity, JournalFormat};
use super::opening::{
    check_exists, check_identity, check_synced_mark, lock_holder, manifest_error, open_error, open_read_only,
};
use super::preallocation::WalPreallocator;
use super::rows::{CHOSEN, IDENTITY, log_key, put_metadata, read_metadata, scan_entries};
use super::synced::{self, SyncedMark};
use super::value_log::{AppendedCommit, RecoveredValueLog, UnindexedCommits, ValueLog, large_batch};
use super::{JournalSettings, entry, tail};
use crate::step::{CrashPoint, reached};
use crate::values::{SharedValueLog, ValueLocation};
use crate::{background, manifest};

/// Maximum overhead of an entry in bytes.
const MAX_ENTRY_OVERHEAD: usize = 96;
/// The encoding buffer is freed instead of reused if it has grown beyond this size.
const MAX_SCRATCH_BYTES: usize = 4 << 20;
/// A memtable with many live entries grows to this multiple of its nominal size before it is flushed.
const MAX_MEMTABLE_FACTOR: usize = 3;

pub(super) struct RocksEngine {
    db: DB,
    synced: WriteOptions,
    /// Used only by the journal's thread.
    mark: Mutex<SyncedMark>,
    /// Memory for encoding; used only by the journal's thread.
    scratch: Mutex<EngineWriterState>,
    /// The minimum size at which a memtable with few live entries is flushed.
    min_flush_bytes: u64,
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
    preallocator: WalPreallocator,
    /// The value log, or `None` until the first large value is written.
    values: Option<ValueLog>,
}

impl RocksEngine {
    pub(super) fn create(dir: &Path, identity: &Identity) -> Result<(), OpenError> {
        let failed = |reason: String| OpenError::Engine {
            dir: dir.to_owned(),
            reason,
        };
        fs::create_dir_all(dir).map_err(|error| failed(error.to_string()))?;
        if fs::read_dir(dir)
            .map_err(|error| failed(error.to_string()))?
            .next()
            .is_some()
        {
            return Err(OpenError::NotEmpty { dir: dir.to_owned() });
        }
        let mut options = options(JournalSettings::default());
        options.create_if_missing(true);
        options.set_error_if_exists(true);
        let db = DB::open(&options, dir).map_err(|error| open_error(dir, &error))?;
        // Written before the identity, so that a journal with an identity always has a mark, even after a power failure.
        SyncedMark::create(&dir.join(synced::FILE), synced::owner(identity), 0)
            .map_err(|error| failed(error.to_string()))?;
        let mut batch = WriteBatch::default();
        batch.put(IDENTITY, identity.to_bytes());
        db.write_opt(batch, &synced())
            .map_err(|error| failed(error.to_string()))?;
        // Flush the identity to an SST file, so that the journal's owner is still known if the write-ahead log is lost.
        db.flush().map_err(|error| failed(error.to_string()))?;
        drop(db);
        if let Some(parent) = dir.canonicalize().ok().as_deref().and_then(Path::parent) {
            File::open(parent)
                .and_then(|parent| parent.sync_all())
                .map_err(|error| failed(error.to_string()))?;
        }
        Ok(())
    }

    pub(super) fn open(dir: &Path, expected: &Identity, settings: JournalSettings) -> Result<RocksEngine, OpenError> {
        check_exists(dir)?;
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
        let marked = dir.join(synced::FILE);
        let mark = synced::read(&marked).map_err(failed)?;
        let owner = synced::owner(expected);
        let reached = matches!(mark, synced::SyncedMarkFile::Mark { owner: of, number, .. } if of == owner && number <= tail.last);
        let mut options = options(settings);
        options.create_if_missing(false);
        if !reached || tail.torn_tail.is_some() || ValueLog::exists_in(dir) {
            // Either the log files do not reach the synced mark, or a log file must be truncated, or the value log must
            // be checked against RocksDB's rows. Open the journal read-only first, so that a damaged one is not
            // modified.
            let db = open_read_only(dir)?;
            let format = check_identity(&db, dir, expected)?;
            check_synced_mark(dir, format, &mark, owner, db.latest_sequence_number())?;
            RecoveredValueLog::read(&db, dir, owner)?;
        }
        if let Some(loose) = tail.torn_tail {
            loose.truncate().map_err(failed)?;
        }
        let db = DB::open(&options, dir).map_err(|error| open_error(dir, &error))?;
        let format = check_identity(&db, dir, expected)?;
        let last = db.latest_sequence_number();
        check_synced_mark(dir, format, &mark, owner, last)?;
        let mark = match mark {
            synced::SyncedMarkFile::Mark { number, cell, .. } if format >= JournalFormat::SYNCED => {
                SyncedMark::open(&marked, owner, number, cell, last)
            }
            _ => SyncedMark::create(&marked, owner, last),
        };
        let found = RecoveredValueLog::read(&db, dir, owner)?;
        let engine = RocksEngine {
            db,
            synced: synced(),
            mark: Mutex::new(mark.map_err(failed)?),
            scratch: Mutex::new(EngineWriterState {
                entry: BytesMut::new(),
                flush_policy: FlushPolicy::default(),
                preallocator: WalPreallocator::new(dir),
                values: None,
            }),
            min_flush_bytes: settings.memtable_bytes as u64 / 2,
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

    /// Upgrades a journal in an old format, and reopens the value log if the journal has one.
    fn resume(&self, format: JournalFormat, found: Option<RecoveredValueLog>) -> Result<(), EngineError> {
        if format < JournalFormat::PLAIN {
            let mut batch = WriteBatch::default();
            batch.put(IDENTITY, self.identity.to_bytes());
            self.write(batch)?;
            let (dir, from, to) = (self.files.dir.display(), format.0, JournalFormat::PLAIN.0);
            tracing::info!(%dir, from, to, "journal format upgraded");
        }
        let Some(found) = found else { return Ok(()) };
        *lock(&self.unindexed) = found.unindexed.clone();
        let owner = synced::owner(&self.identity);
        let values =
            ValueLog::resume(Arc::clone(&self.files), self.file_bytes, owner, found).map_err(value_log_error)?;
        self.value_log_bytes.store(values.size(), Ordering::Relaxed);
        lock(&self.scratch).values = Some(values);
        self.files.allow();
        Ok(())
    }

    /// Returns the information about the value log that is shared with the state.
    pub(super) fn files(&self) -> Arc<SharedValueLog> {
        Arc::clone(&self.files)
    }

    /// Appends the entries durably to the value log, if one of them has a large value.
    fn append(&self, changes: &WriteSet, values: &mut Option<ValueLog>) -> Result<Option<AppendedCommit>, EngineError> {
        let is_large = |(_, logged): &(Slot, _)| large_batch(logged, self.files.large_bytes).is_some();
        if !self.files.are_allowed() || !changes.entries.iter().any(is_large) {
            return Ok(None);
        }
        let values = match values {
            Some(values) => values,
            None => values.insert(self.create_value_log()?),
        };
        let appended = values.append(changes).map_err(value_log_error)?;
        reached(CrashPoint::Appended);
        background::check_health(&self.db)?;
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
        for (slot, place) in unindexed.entries {
            batch.put(log_key(slot), entry::encode_pointer(slot, place));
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
        let places = appended.map_or(&[][..], AppendedCommit::entries);
        self.files
            .record_batches(changes.entries.iter().enumerate().map(|(at, (slot, logged))| {
                let batch = places.get(at).and_then(|(_, entry)| {
                    let length = u32::try_from(large_batch(logged, self.files.large_bytes)?).ok()?;
                    let offset = entry.offset + entry.length - length;
                    Some(ValueLocation {
                        offset,
                        length,
                        ..*entry
                    })
                });
                (*slot, batch)
            }));
    }

    /// Makes a batch durable, and then updates the synced mark. A5: a failure of the engine's background threads is
    /// also fatal.
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.db.write_opt(batch, &self.synced)?;
        background::check_health(&self.db)?;
        self.with_mark(|mark| mark.raise(self.db.latest_sequence_number()))
    }

    /// Starts a background flush of the memtable, unless another flush is still running.
    fn begin_flush(&self) -> Result<(), EngineError> {
        if self.property("rocksdb.num-immutable-mem-table") > 0 {
            return Ok(());
        }
        let mut options = FlushOptions::default();
        options.set_wait(false);
        self.db.flush_opt(&options).map_err(EngineError::from)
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

    fn run_maintenance(&self, last: bool) -> Result<(), EngineError> {
        let scratch = &mut *lock(&self.scratch);
        if let Some(values) = &mut scratch.values {
            values.sync_mark_if_due(last).map_err(value_log_error)?;
        }
        if scratch.flush_policy.should_flush_early() {
            self.begin_flush()?;
        }
        self.with_mark(|mark| mark.sync_if_due(last))
    }

    /// Deletes the files that contain only trimmed slots. This may make older entries of trimmed slots visible again.
    /// That is harmless, because reads never go below the trimmed slot, and the next call deletes those entries too.
    fn reclaim(&self, to: Slot) -> Result<(), EngineError> {
        if let Some(values) = &mut lock(&self.scratch).values {
            values.reclaim(to).map_err(value_log_error)?;
        }
        self.db.delete_file_in_range(log_key(Slot::ZERO), log_key(to))?;
        let memtable = self.property("rocksdb.cur-size-active-mem-table");
        let little = lock(&self.scratch).flush_policy.trim(to, memtable);
        if little && memtable >= self.min_flush_bytes {
            self.begin_flush()?;
        }
        Ok(())
    }

    fn size(&self) -> u64 {
        self.property("rocksdb.total-sst-files-size")
            + self.property("rocksdb.total-blob-file-size")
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

pub(super) fn options(settings: JournalSettings) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&Cache::new_lru_cache(8 << 20));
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
    options
}

#[cfg(test)]
mod tests {
    use paxos::{Batch, Command, CommandId, Value};
    use quorum::{Incarnation, NodeId};

    use super::*;

    #[test]
    fn log_files_and_engine_agree_on_the_last_sequence_number() {
        let dir = tempfile::tempdir().expect("a directory");
        let identity = Identity {
            cluster: "test".to_owned(),
            cluster_id: paxos::ClusterId(1),
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        RocksEngine::create(dir.path(), &identity).expect("an empty directory");
        // With the default settings there is only one log file, so no file is removed while the test reads it.
        let settings = JournalSettings::default();
        let engine = RocksEngine::open(dir.path(), &identity, settings).expect("a fresh journal");
        let mut batches = 0;
        // The lengths vary so that records end at many offsets of a block or cross into the next, and some batch
        // headers span a block boundary.
        for slot in 1..3000 {
            let command = Command {
                id: CommandId {
                    origin: NodeId(1),
                    boot: 1,
                    sequence: slot as u64,
                },
                payload: vec![7; (slot * 37) % 5000].into(),
            };
            let logged = JournalEntry::Learned(Value::Commands(Batch::pack([&command])));
            let entries = (0..1 + slot % 3).map(|entry| (Slot((slot * 4 + entry) as u64), logged.clone()));
            let changes = WriteSet {
                entries: entries.collect(),
                chosen: Some(Slot(slot as u64)),
                trimmed: (slot % 7 == 0).then_some(Slot(slot as u64)),
                ..WriteSet::default()
            };
            engine.commit(&changes).expect("a healthy disk");
            batches += 1;
            if slot % 50 == 0 {
                let tail = tail::check(dir.path()).expect("intact log files");
                assert_eq!(tail.last, engine.db.latest_sequence_number(), "slot {slot}");
                assert!(tail.files > 0 && tail.torn == 0 && tail.batches <= batches);
                let synced::SyncedMarkFile::Mark { number, .. } =
                    synced::read(&dir.path().join(synced::FILE)).expect("the mark")
                else {
                    panic!("the mark is intact")
                };
                assert_eq!(number, tail.last, "slot {slot}");
            }
        }
    }
}
