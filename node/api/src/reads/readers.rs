//! The thread pool for long reads.
//!
//! The cost of a read depends on the keys that it visits, not on those that it returns, and a client may request any
//! range. Every read that does not finish almost immediately therefore runs here. The pool has a bounded queue and a
//! few threads, which run at a lower priority than the threads that handle votes and writes. A read is cancelled when
//! its client disconnects or its deadline expires.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};
use std::thread::JoinHandle;
use std::time::Instant;

use base::worker::lower_thread_priority;
use engine::metrics::ApiMetrics;
use parking_lot::{Condvar, Mutex};
use storage::machine::StillWanted;
use tokio::sync::oneshot;
use tokio::time::timeout_at;
use tracing::error;

use super::budget::MAX_WAITERS;

/// The maximum number of threads: one for each core, but enough that shorter reads find a free thread while a few long
/// reads run.
static MAX_THREADS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from).max(8));

/// A thread pool with a queue of reads. Threads are started on demand.
pub(crate) struct ReaderPool {
    pool: Arc<PoolState>,
    metrics: ApiMetrics,
}

/// Why a read did not complete.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) enum ReaderPoolError {
    /// The queue is full.
    QueueFull,
    /// The deadline expired.
    DeadlineExceeded,
    /// The read panicked. The log has the details.
    Panicked,
}

struct PoolState {
    queue: Mutex<ReadQueue>,
    wakeup: Condvar,
}

#[derive(Default)]
struct ReadQueue {
    waiting: VecDeque<ReadJob>,
    threads: Vec<JoinHandle<()>>,
    idle: usize,
    closed: bool,
}

type ReadJob = Box<dyn FnOnce() + Send>;

impl ReaderPool {
    pub(crate) fn new(metrics: ApiMetrics) -> ReaderPool {
        ReaderPool {
            pool: Arc::new(PoolState {
                queue: Mutex::default(),
                wakeup: Condvar::new(),
            }),
            metrics,
        }
    }

    /// Returns whether a read would start at once.
    pub(crate) fn has_free_thread(&self) -> bool {
        let queue = self.pool.queue.lock();
        queue.waiting.len() + queue.threads.len() < queue.idle + *MAX_THREADS
    }

    /// Runs `read` on the pool, with the deadline `until`. `read` receives a function that reports whether to continue,
    /// and returns `None` if it was cancelled.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl FnOnce(StillWanted<'_>) -> Option<T> + Send + 'static,
    ) -> Result<T, ReaderPoolError> {
        let (sender, answer) = oneshot::channel();
        let mut place = self.metrics.reads().enter();
        self.pool.submit(Box::new(move || {
            let wanted = || !sender.is_closed() && until.is_none_or(|until| Instant::now() < until);
            let found = if wanted() {
                place.begin();
                read(&wanted)
            } else {
                None
            };
            drop(place);
            // The caller may have stopped waiting.
            let _ = sender.send(found);
        }))?;
        let answer = match until {
            Some(until) => timeout_at(until.into(), answer)
                .await
                .map_err(|_elapsed| ReaderPoolError::DeadlineExceeded)?,
            None => answer.await,
        };
        answer
            .map_err(|_broken| ReaderPoolError::Panicked)?
            .ok_or(ReaderPoolError::DeadlineExceeded)
    }
}

impl Drop for ReaderPool {
    /// Joins all threads, so that no read keeps the state open afterwards.
    fn drop(&mut self) {
        let mut queue = self.pool.queue.lock();
        queue.closed = true;
        let (threads, waiting) = (std::mem::take(&mut queue.threads), std::mem::take(&mut queue.waiting));
        drop(queue);
        self.pool.wakeup.notify_all();
        drop(waiting);
        for thread in threads {
            // Panics in reads were already caught and logged.
            let _ = thread.join();
        }
    }
}

impl PoolState {
    fn submit(self: &Arc<PoolState>, read: ReadJob) -> Result<(), ReaderPoolError> {
        let mut queue = self.queue.lock();
        if queue.waiting.len() >= MAX_WAITERS {
            return Err(ReaderPoolError::QueueFull);
        }
        if queue.waiting.len() >= queue.idle && queue.threads.len() < *MAX_THREADS {
            let pool = Arc::clone(self);
            let thread = std::thread::Builder::new()
                .name("reader".to_owned())
                .spawn(move || pool.run_worker());
            match thread {
                Ok(thread) => queue.threads.push(thread),
                Err(error) if queue.threads.is_empty() => {
                    error!(%error, "failed to start a reader thread");
                    return Err(ReaderPoolError::QueueFull);
                }
                // One of the existing threads will run the read.
                Err(_) => {}
            }
        }
        queue.waiting.push_back(read);
        drop(queue);
        self.wakeup.notify_one();
        Ok(())
    }

    fn run_worker(&self) {
        lower_thread_priority();
        let mut queue = self.queue.lock();
        while !queue.closed {
            if let Some(read) = queue.waiting.pop_front() {
                drop(queue);
                // After a panic, the waiting client gets an error and the thread continues with the next read.
                if catch_unwind(AssertUnwindSafe(read)).is_err() {
                    error!("client read panicked");
                }
                queue = self.queue.lock();
            } else {
                queue.idle += 1;
                self.wakeup.wait(&mut queue);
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

    fn readers() -> ReaderPool {
        ReaderPool::new(ApiMetrics::new(&prometheus::Registry::new()))
    }

    /// Blocks every thread until the returned value is dropped.
    async fn occupy(readers: &Arc<ReaderPool>) -> Vec<std::sync::mpsc::SyncSender<()>> {
        let mut held = Vec::new();
        for _ in 0..*MAX_THREADS {
            let (hold, released) = sync_channel::<()>(0);
            let (begun, began) = oneshot::channel();
            let readers = readers.clone();
            tokio::spawn(async move {
                let read = move |_: StillWanted<'_>| {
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
    async fn reads_are_cancelled_by_deadline_and_by_disconnect() {
        let readers = Arc::new(readers());
        let endless = |wanted: StillWanted<'_>| {
            while wanted() {
                std::thread::yield_now();
            }
            None::<()>
        };
        let soon = Instant::now() + Duration::from_millis(5);
        assert_eq!(
            readers.read(Some(soon), endless).await,
            Err(ReaderPoolError::DeadlineExceeded)
        );
        let (done, ended) = oneshot::channel();
        let asking = readers.clone();
        let (begun, began) = oneshot::channel();
        let client = tokio::spawn(async move {
            let read = move |wanted: StillWanted<'_>| {
                begun.send(()).expect("the test waits");
                let found = endless(wanted);
                done.send(()).expect("the test waits");
                found
            };
            asking.read(None, read).await
        });
        began.await.expect("it has begun");
        client.abort();
        ended.await.expect("the read is cancelled when its client disconnects");
    }

    #[tokio::test]
    async fn a_full_queue_rejects_reads_and_a_panic_affects_no_other_read() {
        let readers = Arc::new(readers());
        let held = occupy(&readers).await;
        assert!(!readers.has_free_thread());
        let mut waiting = Vec::new();
        for _ in 0..MAX_WAITERS {
            let mut read = Box::pin(readers.read(None, |_| Some(7)));
            let queued = poll_fn(|cx| Poll::Ready(read.as_mut().poll(cx).is_pending())).await;
            assert!(queued);
            waiting.push(read);
        }
        assert_eq!(readers.read(None, |_| Some(7)).await, Err(ReaderPoolError::QueueFull));
        drop(held);
        for read in waiting {
            assert_eq!(read.await, Ok(7));
        }
        for _ in 0..2 * *MAX_THREADS {
            let broken = readers.read(None, |_| -> Option<()> { panic!("on purpose") }).await;
            assert_eq!(broken, Err(ReaderPoolError::Panicked));
        }
        assert_eq!(readers.read(None, |_| Some(8)).await, Ok(8));
    }
}
