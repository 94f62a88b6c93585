//! The journal's thread.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use paxos::effect::Write;
use paxos::{JournalEntry, Record, Slot, WriteId};

use super::WriterHooks;
use super::engine::{EngineError, JournalMetadata, StorageEngine, WriteSet};
use super::entry_sizes::EntrySizes;
use super::error::JournalError;
use super::failure::FailureReporter;
use super::metrics::JournalMetrics;
use super::queue::{JournalWorkBatch, WriteQueue};
use crate::step::{CrashPoint, reached};

/// The number of trimmable slots that triggers a trim. Trims are batched, because deleting a range costs about the same
/// for any length.
const TRIM_SLOTS: u64 = 10_000;
/// The number of trimmable bytes that triggers a trim, even of fewer slots. Such a trim must not wait for more writes,
/// because a node with a full disk accepts none.
const TRIM_BYTES: u64 = 3 << 20;
/// The size metric is updated once in this many commits, because reading the engine's size takes a lock.
const SIZE_UPDATE_COMMITS: u64 = 256;

struct JournalWriter {
    engine: Arc<dyn StorageEngine>,
    queue: Arc<WriteQueue>,
    metrics: JournalMetrics,
    sync_delay: Duration,
    metadata: JournalMetadata,
    last_write: WriteId,
    last_slot: Slot,
    /// The entries that this process has written.
    sizes: EntrySizes,
    /// The chosen prefix at startup. The sizes of its entries are unknown, so no trim of them is deferred.
    recovered: Slot,
    commits: u64,
}

pub(super) fn spawn(
    engine: Arc<dyn StorageEngine>,
    queue: Arc<WriteQueue>,
    metadata: JournalMetadata,
    sync_delay: Duration,
    hooks: WriterHooks,
    metrics: JournalMetrics,
) -> std::io::Result<(JoinHandle<()>, Arc<FailureReporter>)> {
    let WriterHooks {
        release,
        persisted,
        failed,
    } = hooks;
    let reporter = Arc::new(FailureReporter::new(Arc::clone(&queue), failed));
    let thread_reporter = Arc::clone(&reporter);

    let writer = JournalWriter {
        engine,
        queue,
        metrics,
        sync_delay,
        last_slot: metadata.trimmed,
        recovered: metadata.chosen,
        metadata,
        last_write: WriteId::default(),
        sizes: EntrySizes::default(),
        commits: 0,
    };

    std::thread::Builder::new()
        .name("journal".to_owned())
        .spawn(move || writer.run(release, persisted, thread_reporter))
        .map(|thread| (thread, reporter))
}

/// Reports a panic of the thread as a failure.
struct PanicGuard(Arc<FailureReporter>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.report(JournalError::Panicked);
        }
    }
}

impl JournalWriter {
    fn run(
        mut self,
        mut release: Box<dyn FnMut(Vec<paxos::wire::Envelope>) + Send>,
        mut persisted: Box<dyn FnMut(WriteId) + Send>,
        reporter: Arc<FailureReporter>,
    ) {
        let _guard = PanicGuard(Arc::clone(&reporter));
        let mut requested_trim = Slot::ZERO;
        let mut maintenance_delay = None;
        loop {
            let JournalWorkBatch {
                writes,
                bytes,
                trim,
                trim_now,
                idle_waiter,
                last,
            } = self.queue.take(requested_trim, maintenance_delay);
            requested_trim = trim;

            if !writes.is_empty()
                && let Some(hook) = self.queue.pre_commit_hook.get()
            {
                hook();
            }

            let (changes, messages, newest) = self.merge_writes(writes, trim, trim_now);
            // A5: there is no retry. The kernel may have dropped the pages, so a later sync proves nothing.
            if let Err(error) = self.commit(&changes, bytes) {
                return reporter.report(JournalError::Write(error.to_string()));
            }

            // A3: the messages may be sent only now that their records are durable. They are sent before the write is
            // reported to the core.
            let is_reported = reporter.unless_failed(|| {
                if !messages.is_empty() {
                    release(messages);
                    reached(CrashPoint::Released);
                }
                if let Some(newest) = newest {
                    persisted(newest);
                    reached(CrashPoint::Persisted);
                }
            });
            if !is_reported {
                return;
            }

            maintenance_delay = match self.run_maintenance(&changes, last) {
                Ok(delay) => delay,
                Err(error) => return reporter.report(JournalError::Write(error.to_string())),
            };

            self.metrics.queue_bytes.set(self.queue.bytes() as i64);
            if let Some(idle_waiter) = idle_waiter {
                // The next writes may come from a new replica, whose ids start again.
                self.last_write = WriteId::default();
                // The caller may have stopped waiting.
                let _ = idle_waiter.send(());
            }

            if last {
                return;
            }
        }
    }

    /// Does the background work that follows a commit. It runs after the messages are sent, so it does not delay them.
    fn run_maintenance(&self, changes: &WriteSet, last: bool) -> Result<Option<Duration>, EngineError> {
        if changes.trimmed.is_some() {
            reached(CrashPoint::Reclaim);
            self.engine.reclaim(self.metadata.trimmed)?;
            reached(CrashPoint::Reclaimed);
        }
        self.engine.run_maintenance(last)
    }

    /// Combines the records of many writes into one set of changes, and their messages into one list.
    fn merge_writes(
        &mut self,
        writes: Vec<Write>,
        trim: Slot,
        trim_now: bool,
    ) -> (WriteSet, Vec<paxos::wire::Envelope>, Option<WriteId>) {
        if !writes.is_empty() {
            self.metrics.batch_writes.observe(writes.len() as f64);
        }

        let mut changes = WriteSet::default();
        let mut messages = Vec::new();
        let mut newest = None;

        for write in writes {
            assert!(
                write.id > self.last_write,
                "A4: writes are numbered in the order of the queue: {} came after {}",
                write.id.0,
                self.last_write.0
            );
            self.last_write = write.id;
            newest = Some(write.id);
            for record in write.records {
                self.merge_record(record, &mut changes);
            }
            messages.extend(write.then);
        }

        if trim > self.metadata.trimmed && (trim_now || self.is_worth_trimming(trim)) {
            // A7: only chosen slots are trimmed, so the recorded chosen prefix can be raised to the trimmed slot.
            if trim > self.metadata.chosen {
                self.metadata.chosen = trim;
                changes.chosen = Some(trim);
            }
            self.metadata.trimmed = trim;
            changes.trimmed = Some(trim);
            self.sizes.trim(trim);
        }

        (changes, messages, newest)
    }

    fn is_worth_trimming(&self, to: Slot) -> bool {
        let trimmed = self.metadata.trimmed;
        to.0 - trimmed.0 >= TRIM_SLOTS || trimmed < self.recovered || self.sizes.up_to(to) >= TRIM_BYTES
    }

    fn merge_record(&mut self, record: Record, changes: &mut WriteSet) {
        match record {
            Record::Promised(ballot) => {
                assert!(
                    ballot >= self.metadata.promised,
                    "A1: a promise of ballot {ballot} must not replace one of ballot {}",
                    self.metadata.promised
                );
                self.promise(ballot, changes);
            }
            Record::Voted { slot, ballot, value } => {
                // A2: a vote implies a promise of its ballot. The promise is stored separately, so that it survives
                // when the vote is trimmed.
                if ballot > self.metadata.promised {
                    self.promise(ballot, changes);
                }
                self.add_entry(slot, JournalEntry::Voted(ballot, value), changes);
            }
            Record::Learned { slot, value } => self.add_entry(slot, JournalEntry::Learned(value), changes),
            Record::Chosen(slot) => {
                if slot > self.metadata.chosen {
                    self.metadata.chosen = slot;
                    changes.chosen = Some(slot);
                }
            }
            Record::Configurations(configurations) => changes.configurations = Some(configurations),
            Record::Heard(reports) => changes.peer_watermarks = Some(reports),
        }
    }

    fn promise(&mut self, ballot: paxos::Ballot, changes: &mut WriteSet) {
        self.metadata.promised = ballot;
        changes.promised = Some(ballot);
    }

    fn add_entry(&mut self, slot: Slot, logged: JournalEntry, changes: &mut WriteSet) {
        assert!(
            slot > self.metadata.trimmed,
            "A7: slot {slot} must not be written, because everything up to {} is trimmed",
            self.metadata.trimmed
        );

        self.last_slot = self.last_slot.max(slot);
        self.sizes.add(slot, logged.value().size() as u64);
        changes.entries.push((slot, logged));
    }

    /// Commits the changes of all drained writes with one sync. Does nothing if they have no records.
    fn commit(&mut self, changes: &WriteSet, bytes: usize) -> Result<(), EngineError> {
        if *changes == WriteSet::default() {
            return Ok(());
        }

        let started = Instant::now();
        reached(CrashPoint::Commit);
        self.engine.commit(changes)?;
        reached(CrashPoint::Synced);
        if changes.trimmed.is_some() {
            reached(CrashPoint::Trimmed);
        }

        if !self.sync_delay.is_zero() {
            std::thread::sleep(self.sync_delay);
        }

        self.metrics.sync_seconds.observe(started.elapsed().as_secs_f64());
        self.metrics.batch_bytes.observe(bytes as f64);
        self.metrics
            .log_entries
            .set(self.last_slot.0.saturating_sub(self.metadata.trimmed.0) as i64);
        if self.commits.is_multiple_of(SIZE_UPDATE_COMMITS) {
            self.metrics.log_bytes.set(self.engine.size() as i64);
        }
        self.commits += 1;
        self.metrics.trimmed.set(self.metadata.trimmed.0 as i64);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;
    use std::sync::Mutex;
    use std::sync::mpsc::sync_channel;

    use paxos::wire::{Envelope, Message};
    use paxos::{Ballot, ClusterId, MemberId, Value, message};
    use prometheus::Registry;
    use quorum::{Epoch, Incarnation, NodeId};

    use super::*;

    /// An engine whose disk is full from some commit on.
    #[derive(Default)]
    struct FullDisk {
        commits_left: Mutex<usize>,
        committed: Mutex<Vec<WriteSet>>,
    }

    fn io_error(message: &str) -> EngineError {
        EngineError::Io {
            target: "test disk",
            error: std::io::Error::other(message),
        }
    }

    impl StorageEngine for FullDisk {
        fn metadata(&self) -> Result<JournalMetadata, EngineError> {
            Ok(JournalMetadata::default())
        }

        fn scan(&self, _: Slot, _: Slot, _: &mut dyn FnMut(Slot, &[u8]) -> ControlFlow<()>) -> Result<(), EngineError> {
            Ok(())
        }

        fn commit(&self, changes: &WriteSet) -> Result<(), EngineError> {
            let mut left = self.commits_left.lock().expect("no other thread");
            *left = left.checked_sub(1).ok_or_else(|| io_error("no space left on device"))?;
            self.committed.lock().expect("no other thread").push(changes.clone());
            Ok(())
        }

        fn reclaim(&self, _: Slot) -> Result<(), EngineError> {
            Ok(())
        }

        fn run_maintenance(&self, _: bool) -> Result<Option<Duration>, EngineError> {
            Ok(None)
        }

        fn size(&self) -> u64 {
            0
        }

        fn check_health(&self) -> Result<(), EngineError> {
            Ok(())
        }
    }

    /// Returns a vote, and the message that depends on it.
    fn vote(id: u64) -> Write {
        let ballot = Ballot {
            round: 1,
            leader: NodeId(1),
        };
        let record = Record::Voted {
            slot: Slot(id),
            ballot,
            value: Value::Noop,
        };
        let member = MemberId {
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        let message = Message::Accepted(message::Accepted { ballot, slot: Slot(id) });
        let accepted = Envelope {
            cluster: ClusterId(1),
            from: member,
            to: member,
            epoch: Epoch(1),
            message,
        };
        Write {
            id: WriteId(id),
            records: vec![record],
            then: vec![accepted],
        }
    }

    #[test]
    fn a_full_disk_fails_the_journal_permanently() {
        let engine = Arc::new(FullDisk {
            commits_left: Mutex::new(2),
            ..FullDisk::default()
        });
        let queue = Arc::new(WriteQueue::new(100, 1 << 20));
        let (sender, reports) = sync_channel(100);
        let failed = sender.clone();
        let (sent, released) = sync_channel(100);
        let hooks = WriterHooks {
            release: Box::new(move |envelopes| sent.send(envelopes.len()).expect("the receiver is alive")),
            persisted: Box::new(move |id| sender.send(Ok(id)).expect("the receiver is alive")),
            failed: Box::new(move |error| failed.send(Err(error)).expect("the receiver is alive")),
        };
        let metrics = JournalMetrics::register(&Registry::new()).expect("an empty registry");
        let disk: Arc<dyn StorageEngine> = engine.clone();
        let (thread, _) = spawn(
            disk,
            Arc::clone(&queue),
            JournalMetadata::default(),
            Duration::ZERO,
            hooks,
            metrics,
        )
        .expect("a thread");
        for id in 1..=2 {
            queue.push(vec![vote(id)]).expect("an empty queue");
            assert_eq!(reports.recv(), Ok(Ok(WriteId(id))));
        }
        queue.push(vec![vote(3)]).expect("an empty queue");
        let error = JournalError::Write("test disk: no space left on device".to_owned());
        assert_eq!(reports.recv(), Ok(Err(error.clone())));
        // There is space again, but the failure is final (A5): nothing more is written, sent or reported.
        *engine.commits_left.lock().expect("no other thread") = 10;
        assert_eq!(queue.push(vec![vote(4)]), Err(super::super::AppendError::Failed(error)));
        thread.join().expect("the thread exits");
        assert!(reports.recv().is_err(), "nothing is reported afterwards");
        assert_eq!(
            released.iter().collect::<Vec<_>>(),
            [1, 1],
            "A3: the message of the lost write is not released"
        );
        assert_eq!(engine.committed.lock().expect("no other thread").len(), 2);
    }

    #[test]
    fn the_hook_runs_before_each_commit() {
        let engine = Arc::new(FullDisk {
            commits_left: Mutex::new(2),
            ..FullDisk::default()
        });
        let queue = Arc::new(WriteQueue::new(100, 1 << 20));
        let (disk, (sender, calls)) = (engine.clone(), sync_channel(100));
        let hook = move || sender.send(disk.committed.lock().unwrap().len()).unwrap();
        assert!(queue.pre_commit_hook.set(Box::new(hook)).is_ok());
        let hooks = WriterHooks {
            release: Box::new(drop),
            persisted: Box::new(drop),
            failed: Box::new(|error| panic!("{error}")),
        };
        let metrics = JournalMetrics::register(&Registry::new()).expect("an empty registry");
        let metadata = JournalMetadata::default();
        let (thread, _) = spawn(engine, Arc::clone(&queue), metadata, Duration::ZERO, hooks, metrics).unwrap();
        for id in 1..=2 {
            queue.push(vec![vote(id)]).expect("an empty queue");
            assert_eq!(calls.recv(), Ok(id as usize - 1));
        }
        queue.close();
        thread.join().expect("the thread exits");
    }

    /// A disk whose writes block forever after a failure, as may happen with RocksDB.
    struct StuckDisk {
        failed: std::sync::Barrier,
        stuck: std::sync::Barrier,
        sound: std::sync::atomic::AtomicBool,
    }

    impl StorageEngine for StuckDisk {
        fn metadata(&self) -> Result<JournalMetadata, EngineError> {
            Ok(JournalMetadata::default())
        }

        fn scan(&self, _: Slot, _: Slot, _: &mut dyn FnMut(Slot, &[u8]) -> ControlFlow<()>) -> Result<(), EngineError> {
            Ok(())
        }

        fn commit(&self, _: &WriteSet) -> Result<(), EngineError> {
            self.sound.store(false, std::sync::atomic::Ordering::SeqCst);
            self.failed.wait();
            self.stuck.wait();
            Ok(())
        }

        fn reclaim(&self, _: Slot) -> Result<(), EngineError> {
            Ok(())
        }

        fn run_maintenance(&self, _: bool) -> Result<Option<Duration>, EngineError> {
            Ok(None)
        }

        fn size(&self) -> u64 {
            0
        }

        fn check_health(&self) -> Result<(), EngineError> {
            match self.sound.load(std::sync::atomic::Ordering::SeqCst) {
                true => Ok(()),
                false => Err(io_error("a file could not be written")),
            }
        }
    }

    #[test]
    fn a_failure_is_reported_while_a_write_is_blocked() {
        let engine = Arc::new(StuckDisk {
            failed: std::sync::Barrier::new(2),
            stuck: std::sync::Barrier::new(2),
            sound: true.into(),
        });
        let queue = Arc::new(WriteQueue::new(100, 1 << 20));
        let (sender, reports) = sync_channel(100);
        let failed = sender.clone();
        let hooks = WriterHooks {
            release: Box::new(|_| panic!("A3: the write is not durable")),
            persisted: Box::new(move |id| sender.send(Ok(id)).expect("the receiver is alive")),
            failed: Box::new(move |error| failed.send(Err(error)).expect("the receiver is alive")),
        };
        let metrics = JournalMetrics::register(&Registry::new()).expect("an empty registry");
        let disk: Arc<dyn StorageEngine> = engine.clone();
        let (thread, reporter) = spawn(
            Arc::clone(&disk),
            Arc::clone(&queue),
            JournalMetadata::default(),
            Duration::ZERO,
            hooks,
            metrics,
        )
        .expect("a thread");
        let check = super::super::JournalHealthCheck { engine: disk, reporter };
        let watch = super::super::failure::Watchdog::start(check).expect("a thread");
        queue.push(vec![vote(1)]).expect("an empty queue");
        engine.failed.wait();
        let error = JournalError::Write("test disk: a file could not be written".to_owned());
        assert_eq!(reports.recv(), Ok(Err(error.clone())), "while the write is blocked");
        assert_eq!(queue.push(vec![vote(2)]), Err(super::super::AppendError::Failed(error)));
        // The blocked write returns later, and must report nothing.
        engine.stuck.wait();
        thread.join().expect("the thread exits");
        drop(watch);
        assert!(reports.recv().is_err(), "nothing is reported afterwards");
    }

    #[test]
    fn queued_writes_share_one_commit() {
        let engine = Arc::new(FullDisk {
            commits_left: Mutex::new(1),
            ..FullDisk::default()
        });
        let queue = Arc::new(WriteQueue::new(100, 1 << 20));
        queue.push((1..=50).map(vote).collect()).expect("an empty queue");
        queue.push((51..=80).map(vote).collect()).expect("the queue has space");
        queue.close();
        let (sender, reports) = sync_channel(100);
        let hooks = WriterHooks {
            release: Box::new(|_| {}),
            persisted: Box::new(move |id| sender.send(id).expect("the receiver is alive")),
            failed: Box::new(|error| panic!("{error}")),
        };
        let metrics = JournalMetrics::register(&Registry::new()).expect("an empty registry");
        let disk: Arc<dyn StorageEngine> = engine.clone();
        spawn(disk, queue, JournalMetadata::default(), Duration::ZERO, hooks, metrics)
            .expect("a thread")
            .0
            .join()
            .expect("the thread exits");
        assert_eq!(reports.iter().collect::<Vec<_>>(), [WriteId(80)]);
        let committed = engine.committed.lock().expect("no other thread");
        assert_eq!((committed.len(), committed[0].entries.len()), (1, 80));
        assert_eq!(
            committed[0].promised,
            Some(Ballot {
                round: 1,
                leader: NodeId(1)
            }),
            "A2: a vote is a promise"
        );
    }
}
