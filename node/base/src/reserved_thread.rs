//! A thread that is started before its work exists.
//!
//! A failed `spawn` drops its closure, with everything that was moved into it. A caller that reserves the thread first
//! loses nothing, and can try again.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

/// An idle thread. It exits if this handle is dropped.
pub struct ReservedThread<T = ()> {
    work: SyncSender<Box<dyn FnOnce() -> T + Send>>,
    thread: JoinHandle<T>,
}

impl<T: Default + Send + 'static> ReservedThread<T> {
    /// Starts a thread that waits for its work.
    ///
    /// # Errors
    /// Fails if the OS cannot create a thread.
    pub fn start(name: &str) -> io::Result<ReservedThread<T>> {
        let (work, receiver) = sync_channel::<Box<dyn FnOnce() -> T + Send>>(1);
        let wait = move || receiver.recv().map(|work| work()).unwrap_or_default();
        let thread = thread::Builder::new().name(name.to_owned()).spawn(wait)?;
        Ok(ReservedThread { work, thread })
    }

    /// Runs `work` on the thread.
    pub fn run(self, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        // The thread holds the receiver until it has its work.
        let _ = self.work.send(Box::new(work));
        self.thread
    }
}
