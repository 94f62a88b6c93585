//! Reports the failure of a journal, whichever thread detects it first (A5).

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use super::engine::Engine;
use super::error::JournalError;
use super::queue::Queue;

/// How often the watchdog checks the engine's background threads.
const EVERY: Duration = Duration::from_secs(1);

type Failed = Box<dyn FnOnce(JournalError) + Send>;

/// Reports the journal's failure at most once. After that, the journal reports nothing else.
pub(super) struct Alarm {
    queue: Arc<Queue>,
    failed: Mutex<Option<Failed>>,
}

impl Alarm {
    pub(super) fn new(queue: Arc<Queue>, failed: Failed) -> Alarm {
        Alarm {
            queue,
            failed: Mutex::new(Some(failed)),
        }
    }

    /// Reports that the journal has failed permanently.
    pub(super) fn raise(&self, error: JournalError) {
        let mut failed = self.lock();
        if let Some(failed) = failed.take() {
            self.queue.poison(error.clone());
            failed(error);
        }
    }

    /// Calls `then` unless a failure was reported, and blocks failure reports during the call. Returns whether `then`
    /// was called.
    pub(super) fn unless_raised(&self, then: impl FnOnce()) -> bool {
        let failed = self.lock();
        let well = failed.is_some();
        if well {
            then();
        }
        well
    }

    fn lock(&self) -> MutexGuard<'_, Option<Failed>> {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A thread that checks the engine's background threads while the journal's thread is blocked in a write.
///
/// When its memtables are full, RocksDB blocks a write until a flush completes. If writing a file fails and RocksDB
/// then recovers, the flush and the write deadlock, so the journal thread cannot report the failure.
pub(super) struct Watch {
    stop: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Watch {
    pub(super) fn start(engine: Arc<dyn Engine>, alarm: Arc<Alarm>) -> std::io::Result<Watch> {
        let (stop, stopped) = sync_channel::<()>(1);
        let work = move || {
            while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(EVERY) {
                if let Err(error) = engine.sound() {
                    return alarm.raise(JournalError::Write(error.to_string()));
                }
            }
        };
        let thread = std::thread::Builder::new()
            .name("journal-watch".to_owned())
            .spawn(work)?;
        Ok(Watch {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic in that thread would already have terminated the process.
            let _ = thread.join();
        }
    }
}
