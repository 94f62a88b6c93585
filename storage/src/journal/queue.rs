//! The queue of writes for the journal thread.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use paxos::Slot;
use paxos::effect::Write;

use super::error::{AppendError, JournalError};

/// The maximum size of a commit, not counting its last write. The limit exists because the engine copies the bytes
/// several times.
const MAX_COMMIT_BYTES: usize = 32 << 20;

const NOT_POISONED: &str = "no thread panics while it holds the lock";

/// A bounded queue between the core's thread and the journal thread.
pub(super) struct WriteQueue {
    waiting: Mutex<QueueState>,
    arrived: Condvar,
    max_writes: usize,
    max_bytes: usize,
    /// See [`Journal::set_pre_commit_hook`](super::Journal::set_pre_commit_hook).
    pub(super) pre_commit_hook: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Default)]
struct QueueState {
    writes: Vec<Write>,
    bytes: usize,
    trim: Slot,
    /// Whether to trim with the next commit, even if only a few slots can be trimmed.
    trim_now: bool,
    /// Whether the journal thread must run its maintenance even if there are no writes.
    needs_maintenance: bool,
    /// Notifies a caller that waits for the queue to drain.
    idle_waiter: Option<SyncSender<()>>,
    closed: Option<JournalError>,
}

/// The work that the journal thread takes from the queue in one go.
#[derive(Debug)]
pub(super) struct JournalWorkBatch {
    pub(super) writes: Vec<Write>,
    pub(super) bytes: usize,
    /// The last slot that may be trimmed.
    pub(super) trim: Slot,
    /// Whether to trim now, even if only a few slots can be trimmed.
    pub(super) trim_now: bool,
    /// Notified when this batch is done. It is set only if the batch has emptied the queue. Any later writes come from
    /// a new replica, whose write ids start again.
    pub(super) idle_waiter: Option<SyncSender<()>>,
    /// Whether the queue is closed and no work follows.
    pub(super) last: bool,
}

impl WriteQueue {
    pub(super) fn new(max_writes: usize, max_bytes: usize) -> WriteQueue {
        WriteQueue {
            waiting: Mutex::default(),
            arrived: Condvar::new(),
            max_writes,
            max_bytes,
            pre_commit_hook: OnceLock::new(),
        }
    }

    pub(super) fn push(&self, writes: Vec<Write>) -> Result<(), AppendError> {
        let bytes: usize = writes.iter().map(Write::size).sum();
        let mut waiting = self.lock();
        if let Some(error) = &waiting.closed {
            return Err(error.clone().into());
        }

        // An empty queue accepts writes of any size. Otherwise one that exceeds the limit could never be made.
        let full = waiting.writes.len() + writes.len() > self.max_writes || waiting.bytes + bytes > self.max_bytes;
        if full && !waiting.writes.is_empty() {
            return Err(AppendError::Full {
                writes,
                queued_writes: waiting.writes.len(),
                queued_bytes: waiting.bytes,
            });
        }

        waiting.bytes += bytes;
        if waiting.writes.is_empty() {
            waiting.writes = writes;
        } else {
            waiting.writes.extend(writes);
        }

        drop(waiting);
        self.arrived.notify_one();
        Ok(())
    }

    pub(super) fn trim(&self, to: Slot) {
        let mut waiting = self.lock();
        waiting.trim = waiting.trim.max(to);
        drop(waiting);
        self.arrived.notify_one();
    }

    pub(super) fn trim_immediately(&self, to: Slot) {
        self.lock().trim_now = true;
        self.trim(to);
    }

    /// Wakes an idle journal thread, so that it can free memory.
    pub(super) fn request_maintenance(&self) {
        self.lock().needs_maintenance = true;
        self.arrived.notify_one();
    }

    /// Blocks until there are writes, a trim beyond slot `trim` or maintenance is requested, the queue is closed, or
    /// the timeout expires. Takes as many writes as fit into one commit.
    pub(super) fn take(&self, trim: Slot, timeout: Option<Duration>) -> JournalWorkBatch {
        let is_idle = |waiting: &mut QueueState| {
            waiting.writes.is_empty()
                && waiting.trim <= trim
                && waiting.idle_waiter.is_none()
                && !waiting.needs_maintenance
                && waiting.closed.is_none()
        };

        let mut waiting = match timeout {
            Some(timeout) => {
                self.arrived
                    .wait_timeout_while(self.lock(), timeout, is_idle)
                    .expect(NOT_POISONED)
                    .0
            }
            None => self.arrived.wait_while(self.lock(), is_idle).expect(NOT_POISONED),
        };
        waiting.needs_maintenance = false;

        let mut count = 0;
        let mut bytes = 0;
        for write in &waiting.writes {
            if bytes >= MAX_COMMIT_BYTES {
                break;
            }
            count += 1;
            bytes += write.size();
        }

        let rest = waiting.writes.split_off(count);
        let writes = std::mem::replace(&mut waiting.writes, rest);
        waiting.bytes -= bytes;
        let is_drained = waiting.writes.is_empty();
        assert!(
            !is_drained || waiting.bytes == 0,
            "the queue is empty, but counts {} bytes",
            waiting.bytes
        );

        JournalWorkBatch {
            writes,
            bytes,
            trim: waiting.trim,
            trim_now: std::mem::take(&mut waiting.trim_now),
            idle_waiter: if is_drained { waiting.idle_waiter.take() } else { None },
            last: waiting.closed.is_some() && is_drained,
        }
    }

    /// Returns a channel that is notified when all queued work is done, or is closed if the journal fails.
    pub(super) fn notify_when_idle(&self) -> Receiver<()> {
        let (idle_waiter, done) = sync_channel(1);
        let mut waiting = self.lock();
        if waiting.closed.is_none() {
            waiting.idle_waiter = Some(idle_waiter);
        }
        drop(waiting);
        self.arrived.notify_one();
        done
    }

    /// Rejects further writes. Queued writes are still completed.
    pub(super) fn close(&self) {
        self.lock().closed.get_or_insert(JournalError::Closed);
        self.arrived.notify_one();
    }

    /// A5: rejects further writes, and drops the queued ones.
    pub(super) fn poison(&self, error: JournalError) {
        let mut waiting = self.lock();
        waiting.closed = Some(error);
        waiting.writes.clear();
        waiting.bytes = 0;
        waiting.idle_waiter = None;
    }

    /// Returns whether the queue was closed by a failure of the journal.
    pub(super) fn failed(&self) -> bool {
        !matches!(self.lock().closed, None | Some(JournalError::Closed))
    }

    pub(super) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.waiting.lock().expect(NOT_POISONED)
    }
}
