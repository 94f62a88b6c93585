//! Threads for long reads.
//!
//! The cost of a read depends on the keys that it visits, not on those that it returns, and a client may request any range. So every
//! read that takes longer than a moment runs here: on a few threads with a lower priority than votes and writes, from a bounded
//! queue, and only while its client waits. When the client disconnects or its deadline passes, the read ends.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

use base::worker::yield_to_others;
use engine::metrics::ApiMetrics;
use storage::machine::Wanted;
use tokio::sync::oneshot;
use tokio::time::timeout_at;
use tracing::error;

/// Number of threads: enough that shorter reads find one while a few long ones run.
const THREADS: usize = 8;

/// Maximum number of reads that wait for a thread; further ones are refused.
const WAITING: usize = 2048;

/// The threads, and the reads that wait for them. Threads start when they are needed.
pub(crate) struct Readers {
    pool: Arc<Pool>,
    metrics: ApiMetrics,
}

/// Why a read was not done.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) enum Unserved {
    /// Too many others wait.
    Full,
    /// Its deadline has passed.
    Late,
    /// It failed; the log has the reason.
    Broken,
}

struct Pool {
    queue: Mutex<Queue>,
    called: Condvar,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Read>,
    threads: Vec<JoinHandle<()>>,
    idle: usize,
    closed: bool,
}

type Read = Box<dyn FnOnce() + Send>;

impl Readers {
    pub(crate) fn new(metrics: ApiMetrics) -> Readers {
        Readers {
            pool: Arc::new(Pool {
                queue: Mutex::default(),
                called: Condvar::new(),
            }),
            metrics,
        }
    }

    /// Runs `read` on one of the threads, until `until` at most. `read` gets a function that returns whether to continue, and returns
    /// nothing if it was stopped.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl FnOnce(Wanted<'_>) -> Option<T> + Send + 'static,
    ) -> Result<T, Unserved> {
        let (sender, answer) = oneshot::channel();
        let mut place = self.metrics.reads().enter();
        self.pool.enter(Box::new(move || {
            let wanted = || !sender.is_closed() && until.is_none_or(|until| Instant::now() < until);
            let found = if wanted() {
                place.begin();
                read(&wanted)
            } else {
                None
            };
            drop(place);
            // The receiver may be gone.
            let _ = sender.send(found);
        }))?;
        let answer = match until {
            Some(until) => timeout_at(until.into(), answer)
                .await
                .map_err(|_elapsed| Unserved::Late)?,
            None => answer.await,
        };
        answer.map_err(|_broken| Unserved::Broken)?.ok_or(Unserved::Late)
    }
}

impl Drop for Readers {
    /// After this, no read keeps the state open.
    fn drop(&mut self) {
        let mut queue = self.pool.queue();
        queue.closed = true;
        let (threads, waiting) = (std::mem::take(&mut queue.threads), std::mem::take(&mut queue.waiting));
        drop(queue);
        self.pool.called.notify_all();
        drop(waiting);
        for thread in threads {
            // A panic was caught and reported.
            let _ = thread.join();
        }
    }
}

impl Pool {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        // No code under this lock can leave the data inconsistent.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enter(self: &Arc<Pool>, read: Read) -> Result<(), Unserved> {
        let mut queue = self.queue();
        if queue.waiting.len() >= WAITING {
            return Err(Unserved::Full);
        }
        if queue.waiting.len() >= queue.idle && queue.threads.len() < THREADS {
            let pool = Arc::clone(self);
            let thread = std::thread::Builder::new()
                .name("reader".to_owned())
                .spawn(move || pool.serve());
            match thread {
                Ok(thread) => queue.threads.push(thread),
                Err(error) if queue.threads.is_empty() => {
                    error!(%error, "cannot start a thread for large reads");
                    return Err(Unserved::Full);
                }
                // The existing threads take it.
                Err(_) => {}
            }
        }
        queue.waiting.push_back(read);
        drop(queue);
        self.called.notify_one();
        Ok(())
    }

    fn serve(&self) {
        yield_to_others();
        let mut queue = self.queue();
        while !queue.closed {
            if let Some(read) = queue.waiting.pop_front() {
                drop(queue);
                // The waiting client gets an error, and the thread takes the next read.
                if catch_unwind(AssertUnwindSafe(read)).is_err() {
                    error!("a read for a client failed");
                }
                queue = self.queue();
            } else {
                queue.idle += 1;
                queue = self.called.wait(queue).unwrap_or_else(PoisonError::into_inner);
                queue.idle -= 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::mpsc::sync_channel;
    use std::task::Poll;
    use std::time::Duration;

    use super::*;

    fn readers() -> Readers {
        Readers::new(ApiMetrics::new(&prometheus::Registry::new()))
    }

    /// Blocks every thread until the returned value is dropped.
    async fn occupy(readers: &Arc<Readers>) -> Vec<std::sync::mpsc::SyncSender<()>> {
        let mut held = Vec::new();
        for _ in 0..THREADS {
            let (hold, released) = sync_channel::<()>(0);
            let (begun, began) = oneshot::channel();
            let readers = readers.clone();
            tokio::spawn(async move {
                let read = move |_: Wanted<'_>| {
                    begun.send(()).expect("the test waits for it");
                    let _ = released.recv();
                    Some(())
                };
                readers.read(None, read).await
            });
            began.await.expect("a thread has begun");
            held.push(hold);
        }
        held
    }

    #[tokio::test]
    async fn reads_end_with_their_time_and_with_their_client() {
        let readers = Arc::new(readers());
        let endless = |wanted: Wanted<'_>| {
            while wanted() {
                std::thread::yield_now();
            }
            None::<()>
        };
        let soon = Instant::now() + Duration::from_millis(5);
        assert_eq!(readers.read(Some(soon), endless).await, Err(Unserved::Late));
        let (told, ended) = oneshot::channel();
        let asking = readers.clone();
        let (begun, began) = oneshot::channel();
        let client = tokio::spawn(async move {
            let read = move |wanted: Wanted<'_>| {
                begun.send(()).expect("the test waits");
                let found = endless(wanted);
                told.send(()).expect("the test waits");
                found
            };
            asking.read(None, read).await
        });
        began.await.expect("it has begun");
        client.abort();
        ended.await.expect("a read whose client is gone ends");
    }

    #[tokio::test]
    async fn a_full_room_is_an_answer_and_a_broken_read_breaks_no_other() {
        let readers = Arc::new(readers());
        let held = occupy(&readers).await;
        let mut waiting = Vec::new();
        for _ in 0..WAITING {
            let mut read = Box::pin(readers.read(None, |_| Some(7)));
            let queued = poll_fn(|cx| Poll::Ready(read.as_mut().poll(cx).is_pending())).await;
            assert!(queued);
            waiting.push(read);
        }
        assert_eq!(readers.read(None, |_| Some(7)).await, Err(Unserved::Full));
        drop(held);
        for read in waiting {
            assert_eq!(read.await, Ok(7));
        }
        for _ in 0..2 * THREADS {
            let broken = readers.read(None, |_| -> Option<()> { panic!("on purpose") }).await;
            assert_eq!(broken, Err(Unserved::Broken));
        }
        assert_eq!(readers.read(None, |_| Some(8)).await, Ok(8));
    }
}
