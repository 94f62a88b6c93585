//! A background thread that stops when its handle is dropped.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use tracing::Span;
#[cfg(target_os = "linux")]
use tracing::warn;

/// The handle of a background thread. Dropping it signals the thread to stop, and joins the thread.
pub struct Worker {
    stop: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    /// Starts a named thread. `work` receives a channel that closes when the thread must stop. Nothing is ever sent on
    /// it, so the thread can sleep by receiving with a timeout.
    ///
    /// # Errors
    /// Fails if the OS cannot create a thread.
    pub fn start(name: &str, work: impl FnOnce(&Receiver<()>) + Send + 'static) -> io::Result<Worker> {
        let (stop, stopped) = sync_channel(1);
        // Inherit the span, so that the thread's log lines name the same keyspace.
        let span = Span::current();
        let thread = thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || span.in_scope(|| work(&stopped)))?;
        Ok(Worker {
            stop: Some(stop),
            thread: Some(thread),
        })
    }

    /// Returns whether the thread has done its work.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

/// The nice value of low-priority threads. When such a thread competes with a normal thread, it gets 1/28 of the CPU.
/// There may be two dozen low-priority threads, and together they must not get more CPU time than a normal thread.
#[cfg(target_os = "linux")]
const LOW_PRIORITY_NICE: i32 = 15;

/// Lowers the priority of this thread permanently, so that votes and writes do not wait for it.
pub fn lower_thread_priority() {
    // Linux only: on other systems, the priority would apply to the whole process.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::setpriority_process(None, LOW_PRIORITY_NICE) {
        warn!(%error, "failed to lower thread priority");
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // Ignore a panic of the thread, because it has already been printed or has aborted the process.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn dropping_a_worker_joins_its_thread() {
        let ended = Arc::new(AtomicBool::new(false));
        let flag = ended.clone();
        let worker = Worker::start("worker", move |stopped| {
            assert!(stopped.recv().is_err());
            flag.store(true, Ordering::Relaxed);
        });
        drop(worker.expect("a thread"));
        assert!(ended.load(Ordering::Relaxed));
    }
}
