//! A thread that ends when its handle is dropped.

use std::io;
#[cfg(target_os = "linux")]
use std::os::unix::process::ExitStatusExt;
#[cfg(target_os = "linux")]
use std::process::Command;
#[cfg(target_os = "linux")]
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use tracing::Span;
#[cfg(target_os = "linux")]
use tracing::warn;

/// Dropping it stops the thread, and waits for its end.
pub struct Worker {
    stop: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    /// Starts a thread with this name. It gets a channel that closes when it must end; nothing is ever sent through it, so the
    /// thread sleeps by receiving with a timeout.
    ///
    /// # Errors
    /// The system has no room for another thread.
    pub fn start(name: &str, work: impl FnOnce(&Receiver<()>) + Send + 'static) -> io::Result<Worker> {
        let (stop, stopped) = sync_channel(1);
        // Its lines in the log name the same keyspace.
        let span = Span::current();
        let thread = thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || span.in_scope(|| work(&stopped)))?;
        Ok(Worker {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

/// The nice value of threads with a low priority: beside a normal thread they get a 28th of a processor. There may be
/// two dozen of them, and together they must not outweigh the others.
#[cfg(target_os = "linux")]
const NICE: i32 = 15;

/// Lowers the priority of this thread permanently, so that votes and writes do not wait for it.
pub fn yield_to_others() {
    // On other systems the priority applies to the whole process.
    #[cfg(target_os = "linux")]
    if *MAY_YIELD && let Err(error) = rustix::process::setpriority_process(None, NICE) {
        warn!(%error, "a thread that should yield to others keeps its priority");
    }
}

/// Whether priorities may be changed. The filter of system calls in the systemd unit of 0.1.0 ends every process that tries, so another
/// process tries first.
#[cfg(target_os = "linux")]
static MAY_YIELD: LazyLock<bool> = LazyLock::new(|| {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let has_filter = status
        .lines()
        .any(|line| line.strip_prefix("Seccomp:").is_some_and(|mode| mode.trim() == "2"));
    let tried = has_filter.then(|| Command::new("nice").arg("true").status());
    let was_ended = matches!(tried, Some(Ok(status)) if status.signal().is_some());
    if was_ended {
        warn!(
            "the system call filter forbids setpriority, so work in the background delays clients: install the present systemd unit"
        );
    }
    !was_ended
});

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic has been printed already, or has ended the process.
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
    fn a_worker_that_is_dropped_has_ended() {
        let ended = Arc::new(AtomicBool::new(false));
        let told = ended.clone();
        let worker = Worker::start("worker", move |stopped| {
            assert!(stopped.recv().is_err());
            told.store(true, Ordering::Relaxed);
        });
        drop(worker.expect("a thread"));
        assert!(ended.load(Ordering::Relaxed));
    }
}
