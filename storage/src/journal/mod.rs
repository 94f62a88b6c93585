//! The journal: promises, votes and chosen values, durable before any message that depends on them is sent.
//!
//! The core sends [`Write`]s: records, and the messages that may be sent once the records are on the disk (A3). One
//! thread takes all queued writes, makes them durable with *one* sync, passes the messages to the transport and
//! reports the last write; writes are queued in order, so that report covers all earlier ones (A4). During a sync the
//! next writes are queued, so a slower disk gets larger batches.
//!
//! The first failure is final (A5): no later message is released, every later [`submit`](Journal::submit) is refused,
//! and the process must exit. A journal that may be damaged is not opened (A6); only an incomplete last write is
//! tolerated, because it was never acknowledged.
//!
//! | file | content |
//! |---|---|
//! | `queue` | writes that wait, within a bound of count and bytes |
//! | `writer` | the thread: drain, encode, commit, release, report, trim |
//! | `entry` | the bytes of one slot, with a checksum of their own |
//! | `engine` | the interface to a storage engine |
//! | `rocks` | its implementation with RocksDB |
//! | `value_log` | commits with large values, which go to [files of values](crate::values) instead (A11, A12) |
//! | `tail`, `synced` | checks before RocksDB opens its files: its log, and the required end of the log (A6) |
//! | `applied` | the last slot that was applied, for the next start |
//! | `identity` | the owner of a journal |
//! | `inspect` | the inspection of a stopped node's journal |
//!
//! Not here: decisions about ballots, which are only stored; the core decides which slots to trim and to load.

mod ahead;
mod alarm;
mod applied;
mod engine;
mod entry;
mod error;
mod identity;
mod inspect;
mod metrics;
mod needed;
mod opening;
mod queue;
mod rocks;
mod rows;
mod synced;
mod tail;
mod value_log;
mod writer;

pub use applied::{AppliedMark, last_without_gap};
pub use error::{JournalError, LoadError, OpenError, SubmitError};
pub use identity::{FORMAT, Identity};
pub use inspect::JournalFindings;
pub(crate) use inspect::JournalView;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use paxos::{Configurations, Envelope, Logged, Recovered, Slot, Value, Write, WriteId};
use prometheus::Registry;

use alarm::Watch;
use engine::{Changes, Engine};
use metrics::Metrics;
pub(crate) use opening::holder;
use queue::Queue;
use rocks::RocksEngine;

use crate::values::JournalFiles;

/// Options of the journal.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct JournalSettings {
    /// Approximate size of a memtable before it is written to a sorted file: half of it if most entries are trimmed by then,
    /// three times as much if not. A journal with few entries is written earlier.
    pub memtable_bytes: usize,
    /// Rows from this size on are in separate blob files, so that compactions do not write them again.
    pub large_entry_bytes: usize,
    /// Values from this size on are in files of values, once those are [allowed](Journal::allow_value_files).
    pub large_value_bytes: usize,
    /// A new file of values begins beyond this size.
    pub value_file_bytes: u32,
    /// Disk space that the log reserves at once.
    pub log_block_bytes: u64,
    /// Maximum number of writes that wait for the disk.
    pub max_queued_writes: usize,
    /// Maximum size of writes that wait for the disk; a single write may be larger. The core must stay below it (E6), otherwise the node ends.
    pub max_queued_bytes: usize,
    /// For tests: an additional delay for each sync, to simulate a slower disk.
    pub sync_delay: Duration,
}

impl Default for JournalSettings {
    fn default() -> JournalSettings {
        JournalSettings {
            memtable_bytes: 64 << 20,
            large_entry_bytes: 4 << 10,
            large_value_bytes: 4 << 10,
            value_file_bytes: 32 << 20,
            log_block_bytes: 16 << 20,
            max_queued_writes: 16 << 20,
            max_queued_bytes: 1 << 30,
            sync_delay: Duration::ZERO,
        }
    }
}

/// The receivers of the journal's results. All run on the journal's thread, so slow ones delay the next sync.
pub struct Hooks {
    /// The messages of completed writes, in order. Called before `persisted`.
    pub release: Box<dyn FnMut(Vec<Envelope>) + Send>,
    /// This write and all earlier ones are durable, and their messages are released.
    pub persisted: Box<dyn FnMut(WriteId) + Send>,
    /// A5: the journal failed for good; the process must exit. Called at most once, and no other receiver is called after it.
    pub failed: Box<dyn FnOnce(JournalError) + Send>,
}

/// The journal of one node. Dropping it completes queued writes and ends its threads.
pub struct Journal {
    place: PathBuf,
    engine: Arc<dyn Engine>,
    files: Arc<JournalFiles>,
    queue: Arc<Queue>,
    writer: Option<JoinHandle<()>>,
    /// Dropped after the writer, which may be blocked.
    _watch: Watch,
}

/// Timeout of a failed journal for its thread, which RocksDB may block for ever.
const GOODBYE: Duration = Duration::from_secs(1);

impl Journal {
    /// Creates an empty journal in `dir`, which must be empty or not exist, and closes it.
    ///
    /// # Errors
    /// [`OpenError`]; the content of the folder is unchanged.
    pub fn create(dir: &Path, identity: &Identity) -> Result<(), OpenError> {
        RocksEngine::create(dir, identity)
    }

    /// Opens the journal in `dir` if it is undamaged and belongs to `expected`.
    ///
    /// # Errors
    /// [`OpenError`]. A damaged journal is not changed.
    pub fn open(
        dir: &Path,
        expected: &Identity,
        settings: JournalSettings,
        hooks: Hooks,
        registry: &Registry,
    ) -> Result<Journal, OpenError> {
        let metrics = Metrics::register(registry).map_err(|error| OpenError::Engine {
            dir: dir.to_owned(),
            reason: error.to_string(),
        })?;
        let engine = RocksEngine::open(dir, expected, settings)?;
        let files = engine.files();
        let engine: Arc<dyn Engine> = Arc::new(engine);
        let queue = Arc::new(Queue::new(settings.max_queued_writes, settings.max_queued_bytes));
        let marks = engine.marks().map_err(|reason| OpenError::Engine {
            dir: dir.to_owned(),
            reason,
        })?;
        let no_thread = |error: std::io::Error| OpenError::Engine {
            dir: dir.to_owned(),
            reason: error.to_string(),
        };
        let (writer, alarm) = writer::spawn(
            Arc::clone(&engine),
            Arc::clone(&queue),
            marks,
            settings.sync_delay,
            hooks,
            metrics,
        )
        .map_err(no_thread)?;
        let watch = Watch::start(Arc::clone(&engine), alarm).map_err(no_thread)?;
        Ok(Journal {
            place: dir.to_owned(),
            engine,
            files,
            queue,
            writer: Some(writer),
            _watch: watch,
        })
    }

    /// From now on, large values go to files of values. Builds that do not know those refuse the journal after the first one.
    pub fn allow_value_files(&self) {
        self.files.allow();
    }

    /// Whether files of values are allowed; in a journal that has had one, they always are.
    #[must_use]
    pub fn allows_value_files(&self) -> bool {
        self.files.are_allowed()
    }

    /// What the state may know of the files of values.
    pub(crate) fn files(&self) -> Arc<JournalFiles> {
        Arc::clone(&self.files)
    }

    /// [`Journal::recover_beside`] for a state machine without an installed snapshot, which has applied every slot up to `applied`.
    ///
    /// # Errors
    /// [`OpenError::Damaged`], naming the slot that is missing or does not read.
    pub fn recover(&self, applied: Slot) -> Result<Recovered, OpenError> {
        self.recover_beside(applied, Slot::ZERO)
    }

    /// The content of the journal, for a state machine that has durably applied every slot up to `applied`, of which
    /// those up to `installed` came with a peer's snapshot (C3).
    ///
    /// Every slot above the trimmed prefix and up to the chosen prefix must exist, except those of the snapshot. A slot that this node has
    /// applied itself was durable here before, so the journal must reach at least to `applied`: this detects a lost end (A6).
    ///
    /// The journal is trimmed to `installed`: its entries up to there are useless, and may contain values that were never
    /// chosen. Later entries and the promise stay (A7). A state that is *older* than the beginning of the journal is
    /// accepted, because a state can be fetched again, promises cannot.
    ///
    /// # Errors
    /// [`OpenError::Damaged`], naming the slot that is missing or does not read.
    pub fn recover_beside(&self, applied: Slot, installed: Slot) -> Result<Recovered, OpenError> {
        assert!(
            installed <= applied,
            "C3: a state that was installed at slot {installed} has applied only up to slot {applied}"
        );
        let marks = self.engine.marks().map_err(|reason| self.unreadable(reason))?;
        let trimmed = marks.trimmed.max(installed);
        let chosen = marks.chosen.max(applied);
        let (log, log_bytes) = self.scan_log(trimmed, applied, chosen)?;
        if trimmed > marks.trimmed {
            self.queue.trim_at_once(trimmed);
        }
        Ok(Recovered {
            promised: marks.promised,
            chosen,
            recorded: marks.chosen,
            applied,
            trimmed,
            log_bytes,
            log,
            configurations: marks.configurations,
            heard: marks.heard,
        })
    }

    /// The entries above both `trimmed` and `applied`, and the size of those between the two. Those from `trimmed` to `chosen` must exist.
    fn scan_log(&self, trimmed: Slot, applied: Slot, chosen: Slot) -> Result<(Vec<(Slot, Logged)>, u64), OpenError> {
        let mut next = trimmed.next();
        let mut log = Vec::new();
        let mut log_bytes = 0;
        let mut fault = None;
        self.engine
            .scan(next, Slot(u64::MAX), &mut |slot, bytes| {
                if slot != next && next <= chosen {
                    return ControlFlow::Break(());
                }
                next = slot.next();
                if slot <= applied {
                    log_bytes += bytes.len() as u64;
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
            .map_err(|reason| self.unreadable(reason))?;
        if let Some(fault) = fault {
            return Err(self.damaged(fault));
        }
        if next <= chosen {
            return Err(self.damaged(format!(
                "slot {next} is missing, although every slot from {} to {chosen} was recorded as chosen or applied",
                trimmed.next()
            )));
        }
        Ok((log, log_bytes))
    }

    /// X1: gives the new process of this node a number above all earlier ones of this journal, and not below `least`. The number
    /// is durable when this returns. Must come before the first write.
    ///
    /// # Errors
    /// [`OpenError`] if the journal cannot be read or written.
    pub fn begin_process(&self, least: u64) -> Result<u64, OpenError> {
        let marks = self.engine.marks().map_err(|reason| self.unreadable(reason))?;
        let process = least.max(marks.process + 1);
        let changes = Changes {
            process: Some(process),
            ..Changes::default()
        };
        let unwritten = |reason| OpenError::Engine {
            dir: self.place.clone(),
            reason,
        };
        self.engine.commit(&changes).map_err(unwritten)?;
        Ok(process)
    }

    /// Every slot up to here is trimmed.
    ///
    /// # Errors
    /// [`OpenError`] if the journal cannot be read.
    pub fn trimmed(&self) -> Result<Slot, OpenError> {
        let marks = self.engine.marks().map_err(|reason| self.unreadable(reason))?;
        Ok(marks.trimmed)
    }

    /// The configurations that the journal knows of; `None` if there was no change.
    ///
    /// # Errors
    /// [`OpenError::Damaged`].
    pub fn configurations(&self) -> Result<Option<Configurations>, OpenError> {
        let marks = self.engine.marks().map_err(|reason| self.unreadable(reason))?;
        Ok(marks.configurations)
    }

    /// Queues writes, which must be numbered in the order in which they are submitted. Never blocks on the disk.
    ///
    /// # Errors
    /// [`SubmitError`]; then none of them is queued.
    pub fn submit(&self, writes: Vec<Write>) -> Result<(), SubmitError> {
        self.queue.push(writes)
    }

    /// Waits until all submitted writes and trims are done and reported, or the journal has failed. Later writes are from another
    /// replica, and numbered from the beginning.
    pub fn rest(&self) {
        // The channel closes if the journal fails, which was already reported.
        let _ = self.queue.rest().recv();
    }

    /// Bytes of writes that wait for the disk.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.queue.bytes()
    }

    /// Trims every slot up to `to`, perhaps much later, when it is efficient.
    pub fn trim(&self, to: Slot) {
        self.queue.trim(to);
    }

    /// The chosen values of consecutive slots from `from` on: up to `to`, as many as fit into `max_bytes`, but at least one. Works from any
    /// thread. Request only slots that are known to be chosen.
    ///
    /// # Errors
    /// [`LoadError`] with the missing or unreadable slot.
    pub fn load(&self, from: Slot, to: Slot, max_bytes: usize) -> Result<Vec<Value>, LoadError> {
        let mut values = Vec::new();
        let mut bytes = 0;
        let mut next = from;
        let mut ended = Ok(());
        self.engine
            .scan(from, to, &mut |slot, encoded| {
                if slot != next {
                    ended = Err(LoadError::Missing { slot: next });
                    return ControlFlow::Break(());
                }
                match entry::decode(slot, encoded) {
                    Ok(Logged::Voted(_, value) | Logged::Learned(value)) => {
                        bytes += value.size();
                        if bytes > max_bytes && !values.is_empty() {
                            return ControlFlow::Break(());
                        }
                        values.push(value);
                    }
                    Err(reason) => {
                        ended = Err(LoadError::Damaged { slot, reason });
                        return ControlFlow::Break(());
                    }
                }
                next = slot.next();
                ControlFlow::Continue(())
            })
            .map_err(|reason| match reason {
                // RocksDB detects wrong checksums, and its errors begin with their kind.
                reason if reason.starts_with("Corruption") => LoadError::Damaged { slot: next, reason },
                reason => LoadError::Engine(reason),
            })?;
        ended?;
        if bytes <= max_bytes && next <= to {
            return Err(LoadError::Missing { slot: next });
        }
        Ok(values)
    }

    fn damaged(&self, what: String) -> OpenError {
        OpenError::Damaged {
            dir: self.place.clone(),
            what,
        }
    }

    fn unreadable(&self, reason: String) -> OpenError {
        OpenError::Engine {
            dir: self.place.clone(),
            reason,
        }
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.queue.close();
        let Some(writer) = self.writer.take() else { return };
        let mut failed_since = None;
        while !writer.is_finished() {
            if self.queue.failed() && failed_since.get_or_insert_with(Instant::now).elapsed() > GOODBYE {
                // A5: the process must end without waiting for a disk.
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        // A panic of the thread was reported as a failure already.
        let _ = writer.join();
    }
}
