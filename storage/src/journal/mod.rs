//! The journal: promises, votes and chosen values, durable before any message that depends on them is sent.
//!
//! The protocol core submits [`Write`]s. Each consists of records, and of the messages that may be sent once those
//! records are on the disk (A3). One thread takes all queued writes, makes them durable with *one* sync (group commit),
//! passes the messages to the transport, and reports the id of the last write to the core. Writes are queued in order,
//! so that report covers all earlier writes (A4). New writes queue up during a sync, so a slower disk gets larger
//! batches.
//!
//! The first failure is fatal (A5): no further message is sent, every later [`submit`](Journal::append) is rejected,
//! and the process must exit. A journal that may be damaged is not opened (A6). Only an incomplete last write is
//! tolerated, because it was never acknowledged.
//!
//! | file | content |
//! |---|---|
//! | `queue` | queued writes, bounded in count and size |
//! | `writer` | the thread: dequeues, encodes and commits writes, sends their messages, reports them, and trims |
//! | `entry` | the encoding of an entry, with its own checksum |
//! | `engine` | the interface to a storage engine |
//! | `rocks`, `options` | its implementation with RocksDB |
//! | `value_log` | commits with large values, which go to the [value log](crate::values) instead of RocksDB (A11, A12) |
//! | `tail`, `synced` | checks that RocksDB's log is intact and complete, before RocksDB opens it (A6) |
//! | `applied` | the last slot that was applied, for the next start |
//! | `recovery` | access without a core, for a recovery from a lost quorum |
//! | `identity` | the owner of a journal |
//! | `inspect` | the inspection of a stopped node's journal |
//!
//! The journal only stores ballots and makes no protocol decisions. The core decides which slots to trim and to load.

mod applied;
mod engine;
mod entry;
mod entry_sizes;
mod error;
mod failure;
mod flush_policy;
mod identity;
mod inspect;
mod metrics;
mod opening;
mod options;
mod preallocation;
mod queue;
mod recovery;
mod rocks;
mod rows;
mod synced;
mod tail;
mod value_log;
mod writer;

pub use applied::{AppliedMark, last_without_gap};
pub use error::{AppendError, JournalError, LoadError, OpenError};
pub use failure::JournalHealthCheck;
pub use identity::{FORMAT, Identity};
pub use inspect::JournalReport;
pub use metrics::{SyncStats, SyncTotals};

pub(crate) use inspect::JournalView;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use paxos::effect::Write;
use paxos::wire::Envelope;
use paxos::{Configurations, JournalEntry, RecoveredState, Slot, Value, WriteId};
use prometheus::Registry;

use engine::{EngineError, StorageEngine, WriteSet};
use entry_sizes::EntrySizes;
use failure::Watchdog;
use metrics::JournalMetrics;
pub(crate) use opening::lock_holder;
use queue::WriteQueue;
use rocks::RocksEngine;
pub(crate) use tail::write_ahead_log_bytes;

use crate::memory::MemoryBudget;
use crate::values::SharedValueLog;

/// Options of the journal.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct JournalSettings {
    /// The nominal size at which a memtable is flushed to an SST file. The flush happens at half this size if most
    /// entries are already trimmed, and at three times this size if not. A journal with few entries is flushed earlier.
    pub memtable_bytes: usize,
    /// Rows of at least this size are stored in blob files, so that compactions do not rewrite them.
    pub large_entry_bytes: usize,
    /// Values of at least this size are stored in the value log. With `usize::MAX`, the store keeps every value in
    /// the row of its version, as the first release did.
    pub large_value_bytes: usize,
    /// The size after which a new value log file is started.
    pub value_file_bytes: u32,
    /// The amount of disk space that RocksDB preallocates at a time for its write-ahead log.
    pub log_block_bytes: u64,
    /// The maximum number of queued writes.
    pub max_queued_writes: usize,
    /// The maximum total size of queued writes; a single write may be larger. The core must stay below this limit (E6),
    /// or the node exits.
    pub max_queued_bytes: usize,
    /// For tests: an additional delay for each sync, to simulate a slower disk.
    pub sync_delay: Duration,
}

impl JournalSettings {
    /// Shrinks the memtable so that flushing it takes less than half of a disk reserve of this size. Opening the
    /// journal flushes it too, so a larger one would keep a node with a full disk from restarting. 0 means no reserve.
    #[must_use]
    pub fn within_reserve(mut self, reserve_bytes: u64) -> JournalSettings {
        const MIN_MEMTABLE_BYTES: usize = 2 << 20;
        if reserve_bytes > 0 {
            let fitting =
                usize::try_from(reserve_bytes).unwrap_or(usize::MAX) / (2 * (options::MAX_MEMTABLE_FACTOR + 1));
            self.memtable_bytes = self.memtable_bytes.min(fitting.max(MIN_MEMTABLE_BYTES));
        }
        self
    }
}

impl Default for JournalSettings {
    fn default() -> JournalSettings {
        JournalSettings {
            memtable_bytes: 64 << 20,
            large_entry_bytes: 4 << 10,
            large_value_bytes: crate::tables::LARGE_VALUE_BYTES,
            value_file_bytes: 32 << 20,
            log_block_bytes: 16 << 20,
            max_queued_writes: 16 << 20,
            max_queued_bytes: 1 << 30,
            sync_delay: Duration::ZERO,
        }
    }
}

/// Callbacks for the journal's results. They run on the journal thread, so a slow callback delays the next sync.
pub struct WriterHooks {
    /// Receives the messages of completed writes, in order. Called before `persisted`.
    pub release: Box<dyn FnMut(Vec<Envelope>) + Send>,
    /// Reports that this write and all earlier ones are durable, and that their messages were passed to `release`.
    pub persisted: Box<dyn FnMut(WriteId) + Send>,
    /// A5: reports that the journal has failed permanently, so the process must exit. Called at most once, and no other
    /// callback follows it.
    pub failed: Box<dyn FnOnce(JournalError) + Send>,
}

/// The journal of one node. Dropping it completes the queued writes and stops its threads.
pub struct Journal {
    dir: PathBuf,
    incarnation: quorum::Incarnation,
    engine: Arc<dyn StorageEngine>,
    files: Arc<SharedValueLog>,
    queue: Arc<WriteQueue>,
    sync_stats: SyncStats,
    budget: Option<MemoryBudget>,
    /// The sizes of the applied entries at the last recovery. A new field in `RecoveredState` would break its users.
    recovered_sizes: Mutex<EntrySizes>,
    writer: Option<JoinHandle<()>>,
    health_check: JournalHealthCheck,
    /// The handle of whatever runs the health check. It is dropped after the writer thread, because the check must still
    /// report failures while that thread is blocked.
    watchdog: Box<dyn Send + Sync>,
}

/// How long dropping a failed journal waits for the journal thread, which RocksDB may block forever.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

impl Journal {
    /// Creates an empty journal in `dir`, which must be empty or not exist, and closes it.
    ///
    /// # Errors
    /// Returns an [`OpenError`], and leaves the directory unchanged.
    pub fn create(dir: &Path, identity: &Identity) -> Result<(), OpenError> {
        Journal::create_after(dir, identity, Slot::ZERO)
    }

    /// Like [`Journal::create`], for a log whose slots up to `trimmed` exist only in the state.
    pub(crate) fn create_after(dir: &Path, identity: &Identity, trimmed: Slot) -> Result<(), OpenError> {
        RocksEngine::create(dir, identity, trimmed)
    }

    /// Opens the journal in `dir` if it is undamaged and belongs to `expected`, and starts the writer thread.
    ///
    /// # Errors
    /// Returns an [`OpenError`]. A damaged journal is not changed.
    pub fn start(
        dir: &Path,
        expected: &Identity,
        settings: JournalSettings,
        hooks: WriterHooks,
        registry: &Registry,
    ) -> Result<Journal, OpenError> {
        Journal::start_with_budget(dir, expected, settings, hooks, registry, None)
    }

    /// Like [`Journal::start`], but the block cache and the memtables are part of `budget`, if there is one.
    pub(crate) fn start_with_budget(
        dir: &Path,
        expected: &Identity,
        settings: JournalSettings,
        hooks: WriterHooks,
        registry: &Registry,
        budget: Option<&MemoryBudget>,
    ) -> Result<Journal, OpenError> {
        let metrics = JournalMetrics::register(registry).map_err(|error| OpenError::Engine {
            dir: dir.to_owned(),
            reason: error.to_string(),
        })?;

        let engine = RocksEngine::open(dir, expected, settings, budget)?;
        let files = engine.files();
        let memory = engine.memory();
        let engine: Arc<dyn StorageEngine> = Arc::new(engine);

        let queue = Arc::new(WriteQueue::new(settings.max_queued_writes, settings.max_queued_bytes));
        let writer_queue = Arc::clone(&queue);
        // An idle journal thread would keep its memtable, however short of memory the node is.
        memory.on_over_limit(move |_| writer_queue.request_maintenance());

        let metadata = engine.metadata().map_err(|error| OpenError::Engine {
            dir: dir.to_owned(),
            reason: error.to_string(),
        })?;

        let spawn_error = |error: std::io::Error| OpenError::Engine {
            dir: dir.to_owned(),
            reason: error.to_string(),
        };
        let sync_stats = metrics.sync_stats();
        let (writer, reporter) = writer::spawn(
            Arc::clone(&engine),
            Arc::clone(&queue),
            metadata,
            settings.sync_delay,
            hooks,
            metrics,
        )
        .map_err(spawn_error)?;

        let health_check = JournalHealthCheck {
            engine: Arc::clone(&engine),
            reporter,
        };
        let watchdog = Box::new(Watchdog::start(health_check.clone()).map_err(spawn_error)?);

        Ok(Journal {
            dir: dir.to_owned(),
            incarnation: expected.incarnation,
            engine,
            files,
            queue,
            sync_stats,
            budget: budget.cloned(),
            recovered_sizes: Mutex::default(),
            writer: Some(writer),
            health_check,
            watchdog,
        })
    }

    /// Stops the thread that runs this journal's health check, so that many journals can share one. `start` must have
    /// the check run periodically, until the handle that it returns is dropped.
    pub fn replace_watchdog<H: Send + Sync + 'static>(&mut self, start: impl FnOnce(JournalHealthCheck) -> H) {
        self.watchdog = Box::new(start(self.health_check.clone()));
    }

    /// Returns a handle to the statistics of this journal's syncs.
    #[must_use]
    pub fn sync_stats(&self) -> SyncStats {
        self.sync_stats.clone()
    }

    pub(crate) fn memory_budget(&self) -> Option<&MemoryBudget> {
        self.budget.as_ref()
    }

    /// Returns the information about the value log that is shared with the state.
    pub(crate) fn files(&self) -> Arc<SharedValueLog> {
        Arc::clone(&self.files)
    }

    /// Like [`Journal::recover_with_snapshot`], for a state machine that has never installed a snapshot. `applied` is
    /// the last slot that the state machine has applied.
    ///
    /// # Errors
    /// Returns [`OpenError::Damaged`] with the slot that is missing or unreadable.
    pub fn recover(&self, applied: Slot) -> Result<RecoveredState, OpenError> {
        self.recover_with_snapshot(applied, Slot::ZERO)
    }

    /// Reads the journal for a state machine that has durably applied every slot up to `applied`. The slots up to
    /// `installed` came from a peer's snapshot (C3).
    ///
    /// Every slot above the trimmed prefix and up to the chosen prefix must exist, except those covered by the
    /// snapshot. A node applies a slot only after that slot is durable in the journal, so the journal must extend at
    /// least to `applied`. This check detects that the end of the journal was lost (A6).
    ///
    /// The journal is trimmed to `installed`, because the entries up to that slot are obsolete and may contain values
    /// that were never chosen. Later entries and the promise are kept (A7). A state that is *older* than the start of
    /// the journal is accepted, because a state can be fetched again, while promises cannot.
    ///
    /// # Errors
    /// Returns [`OpenError::Damaged`] with the slot that is missing or unreadable.
    pub fn recover_with_snapshot(&self, applied: Slot, installed: Slot) -> Result<RecoveredState, OpenError> {
        assert!(
            installed <= applied,
            "C3: a state that was installed at slot {installed} has applied only up to slot {applied}"
        );

        let metadata = self.engine.metadata().map_err(|error| self.engine_error(&error))?;
        let trimmed = metadata.trimmed.max(installed);
        // The journal records the chosen prefix only with a later write, so the state may be ahead of it. An applied
        // slot is chosen (C2).
        let chosen = metadata.chosen.max(applied);

        let (log, sizes) = self.scan_log(trimmed, applied, chosen)?;
        let log_bytes = sizes.total();
        *self.recovered_sizes() = sizes;

        if trimmed > metadata.trimmed {
            self.queue.trim_immediately(trimmed);
        }

        Ok(RecoveredState {
            promised: metadata.promised,
            chosen,
            recorded: metadata.chosen,
            applied,
            trimmed,
            log_bytes,
            log,
            configurations: metadata.configurations,
            heard: metadata.peer_watermarks,
        })
    }

    /// Takes the sizes that the last recovery found, for [`paxos::effect::Input::LogSizes`].
    #[must_use]
    pub fn take_recovered_sizes(&self) -> Vec<(Slot, u64)> {
        std::mem::take(&mut *self.recovered_sizes()).into_samples()
    }

    fn recovered_sizes(&self) -> MutexGuard<'_, EntrySizes> {
        self.recovered_sizes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the entries above both `trimmed` and `applied`, and the sizes of the entries after `trimmed` and up
    /// to `applied`. Fails if an entry between `trimmed` and `chosen` is missing.
    fn scan_log(
        &self,
        trimmed: Slot,
        applied: Slot,
        chosen: Slot,
    ) -> Result<(Vec<(Slot, JournalEntry)>, EntrySizes), OpenError> {
        let mut next = trimmed.next();
        let mut log = Vec::new();
        let mut sizes = EntrySizes::default();
        let mut fault = None;

        self.engine
            .scan(next, Slot(u64::MAX), &mut |slot, bytes| {
                // A gap above the chosen prefix is normal, because votes arrive in any order.
                if slot != next && next <= chosen {
                    return ControlFlow::Break(());
                }
                next = slot.next();

                if slot <= applied {
                    sizes.add(slot, bytes.len() as u64);
                } else {
                    match entry::decode(slot, bytes) {
                        Ok(logged) => log.push((slot, logged)),
                        Err(reason) => {
                            fault = Some(format!("slot {slot} cannot be read: {reason}"));
                            return ControlFlow::Break(());
                        }
                    }
                }
                ControlFlow::Continue(())
            })
            .map_err(|error| self.engine_error(&error))?;

        if let Some(fault) = fault {
            return Err(self.damaged(fault));
        }

        // A6: the entries of these slots were durable (C2), so a gap means that the disk has lost some.
        if next <= chosen {
            return Err(self.damaged(format!(
                "slot {next} is missing, although every slot from {} to {chosen} was recorded as chosen or applied",
                trimmed.next()
            )));
        }

        Ok((log, sizes))
    }

    /// X1: assigns this process a number that is higher than all earlier ones in this journal, and at least `least`.
    /// The number is durable when this returns. Must be called before the first write.
    ///
    /// # Errors
    /// Returns an [`OpenError`] if the journal cannot be read or written.
    pub fn begin_process(&self, least: u64) -> Result<u64, OpenError> {
        let metadata = self.engine.metadata().map_err(|error| self.engine_error(&error))?;
        let process = least.max(metadata.process + 1);

        let changes = WriteSet {
            process: Some(process),
            ..WriteSet::default()
        };
        self.engine
            .commit(&changes)
            .map_err(|error| self.engine_error(&error))?;
        Ok(process)
    }

    /// X4: returns this incarnation's next process number, which is above `last` and all numbers in this journal.
    pub(crate) fn next_process_number(&self, last: u64, unix_micros: u64) -> Result<u64, OpenError> {
        let metadata = self.engine.metadata().map_err(|error| self.engine_error(&error))?;
        Ok(paxos::next_process_number(
            self.incarnation,
            last.max(metadata.process),
            unix_micros,
        ))
    }

    /// Returns the last trimmed slot.
    ///
    /// # Errors
    /// Returns an [`OpenError`] if the journal cannot be read.
    pub fn trimmed(&self) -> Result<Slot, OpenError> {
        let metadata = self.engine.metadata().map_err(|error| self.engine_error(&error))?;
        Ok(metadata.trimmed)
    }

    /// Returns the configurations in the journal, or `None` if the first configuration was never changed.
    ///
    /// # Errors
    /// Returns [`OpenError::Engine`] if the journal cannot be read.
    pub fn configurations(&self) -> Result<Option<Configurations>, OpenError> {
        let metadata = self.engine.metadata().map_err(|error| self.engine_error(&error))?;
        Ok(metadata.configurations)
    }

    /// Queues writes, which must be numbered in the order in which they are submitted. Never blocks on the disk.
    ///
    /// # Errors
    /// Returns an [`AppendError`], in which case none of the writes is queued.
    pub fn append(&self, writes: Vec<Write>) -> Result<(), AppendError> {
        self.queue.push(writes)
    }

    /// Makes the journal's thread call `hook` before each commit of writes, so that the caller can store data outside
    /// the journal that must be durable before them.
    ///
    /// # Panics
    /// Panics if the journal already has such a hook.
    pub fn set_pre_commit_hook(&self, hook: impl Fn() + Send + Sync + 'static) {
        let is_first = self.queue.pre_commit_hook.set(Box::new(hook)).is_ok();
        assert!(is_first, "a journal has only one pre-commit hook");
    }

    /// Waits until all submitted writes and trims are completed and reported, or the journal has failed. Write ids
    /// restart afterwards, so that a new replica can use the journal.
    pub fn wait_until_idle(&self) {
        // The channel closes if the journal fails, which was already reported.
        let _ = self.queue.notify_when_idle().recv();
    }

    /// Returns the total size of the queued writes, in bytes.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.queue.bytes()
    }

    /// Requests that every slot up to `to` is trimmed. The journal may defer a small trim to batch it with later ones.
    pub fn trim(&self, to: Slot) {
        self.queue.trim(to);
    }

    /// Like [`Journal::trim`], but does not defer a small trim, which can free a whole value log file. It costs a sync.
    pub fn trim_immediately(&self, to: Slot) {
        self.queue.trim_immediately(to);
    }

    /// Loads the chosen values of the slots `from..=to`: as many as fit into `max_bytes`, but at least one. May be
    /// called from any thread. The caller must request only slots that it knows to be chosen.
    ///
    /// # Errors
    /// Returns a [`LoadError`] with the missing or unreadable slot.
    pub fn load(&self, from: Slot, to: Slot, max_bytes: usize) -> Result<Vec<Value>, LoadError> {
        let mut values = Vec::new();
        let mut bytes = 0;
        let mut next = from;
        let mut result = Ok(());

        self.engine
            .scan(from, to, &mut |slot, encoded| {
                if slot != next {
                    result = Err(LoadError::Missing { slot: next });
                    return ControlFlow::Break(());
                }

                match entry::decode(slot, encoded) {
                    Ok(JournalEntry::Voted(_, value) | JournalEntry::Learned(value)) => {
                        bytes += value.size();
                        if bytes > max_bytes && !values.is_empty() {
                            return ControlFlow::Break(());
                        }
                        values.push(value);
                    }
                    Err(error) => {
                        result = Err(LoadError::Damaged {
                            slot,
                            reason: error.to_string(),
                        });
                        return ControlFlow::Break(());
                    }
                }

                next = slot.next();
                ControlFlow::Continue(())
            })
            .map_err(|error| match error.to_string() {
                reason if error.is_corruption() => LoadError::Damaged { slot: next, reason },
                reason => LoadError::Engine(reason),
            })?;
        result?;

        // The scan was not stopped by the size limit, so the journal ends before `to`.
        if bytes <= max_bytes && next <= to {
            return Err(LoadError::Missing { slot: next });
        }
        Ok(values)
    }

    fn damaged(&self, what: String) -> OpenError {
        OpenError::Damaged {
            dir: self.dir.clone(),
            what,
        }
    }

    fn engine_error(&self, error: &EngineError) -> OpenError {
        OpenError::Engine {
            dir: self.dir.clone(),
            reason: error.to_string(),
        }
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.queue.close();
        let Some(writer) = self.writer.take() else { return };

        let mut failed_since = None;
        while !writer.is_finished() {
            if self.queue.failed() && failed_since.get_or_insert_with(Instant::now).elapsed() > SHUTDOWN_TIMEOUT {
                // A5: the process must be able to exit even if the disk hangs.
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }

        // A panic of the thread was reported as a failure already.
        let _ = writer.join();
    }
}
