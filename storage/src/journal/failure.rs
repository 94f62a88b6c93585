//! Reports the failure of a journal, whichever thread detects it first (A5).

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use super::engine::StorageEngine;
use super::error::JournalError;
use super::queue::WriteQueue;

type FailureCallback = Box<dyn FnOnce(JournalError) + Send>;

/// Reports the journal's failure at most once. After the failure is reported, no other callback of the journal is
/// called.
pub(super) struct FailureReporter {
    queue: Arc<WriteQueue>,
    failed: Mutex<Option<FailureCallback>>,
}

impl FailureReporter {
    pub(super) fn new(queue: Arc<WriteQueue>, failed: FailureCallback) -> FailureReporter {
        FailureReporter {
            queue,
            failed: Mutex::new(Some(failed)),
        }
    }

    /// Reports that the journal has failed permanently.
    pub(super) fn report(&self, error: JournalError) {
        let mut failed = self.lock();
        if let Some(failed) = failed.take() {
            // A5: the queue is closed first, so that no write is accepted once the failure is known.
            self.queue.poison(error.clone());
            failed(error);
        }
    }

    /// Calls `then` unless a failure was reported, and blocks failure reports during the call. Returns whether `then`
    /// was called.
    pub(super) fn unless_failed(&self, then: impl FnOnce()) -> bool {
        let failed = self.lock();
        let is_healthy = failed.is_some();
        if is_healthy {
            then();
        }
        is_healthy
    }

    fn lock(&self) -> MutexGuard<'_, Option<FailureCallback>> {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks the engine's background threads, also while the journal's thread is blocked in a write.
///
/// When its memtables are full, RocksDB blocks a write until a flush completes. If writing a file fails and RocksDB
/// then recovers, the flush and the write deadlock, so the journal thread cannot report the failure.
#[derive(Clone)]
pub struct JournalHealthCheck {
    pub(super) engine: Arc<dyn StorageEngine>,
    pub(super) reporter: Arc<FailureReporter>,
}

impl JournalHealthCheck {
    /// How often the check must run.
    pub const INTERVAL: Duration = Duration::from_secs(1);

    /// Returns whether the journal is healthy. If it is not, reports its failure first. May block if the disk hangs.
    #[must_use]
    pub fn run(&self) -> bool {
        if let Err(error) = self.engine.check_health() {
            self.reporter.report(JournalError::Write(error.to_string()));
            return false;
        }
        true
    }
}

/// A thread that runs the [`JournalHealthCheck`] of one journal.
pub(super) struct Watchdog {
    stop: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Watchdog {
    pub(super) fn start(check: JournalHealthCheck) -> std::io::Result<Watchdog> {
        let (stop, stopped) = sync_channel::<()>(1);
        let work = move || {
            while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(JournalHealthCheck::INTERVAL) {
                if !check.run() {
                    return;
                }
            }
        };

        let thread = std::thread::Builder::new()
            .name("journal-watch".to_owned())
            .spawn(work)?;
        Ok(Watchdog {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic in that thread would already have terminated the process.
            let _ = thread.join();
        }
    }
}
