//! Limits the memory used by responses that clients have not read yet.
//!
//! A response stays in memory until its client has read it, and clients may be slow. While the budget is exceeded,
//! further large reads wait. Very large responses are built one at a time. A client that has stopped reading cannot
//! block others for long: if the budget is exceeded, its response is evicted and its call fails.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prometheus::IntGauge;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// No large read starts while more than this many bytes are unsent.
const ROOM: usize = 64 << 20;

/// Smaller responses are never evicted, because the connection limits already bound their memory.
const SMALL: usize = 4 << 10;

/// The maximum number of reads that wait for the budget. Further reads are rejected.
const WAITING: usize = 2048;

/// Too many reads are already waiting.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Full;

/// A response may be evicted once its client has not read anything for this long.
const PATIENCE: Duration = Duration::from_secs(10);

/// Tracks the memory of all unsent responses.
pub(crate) struct ResponseBudget {
    bytes: AtomicUsize,
    relieved: Notify,
    unsent: Mutex<Vec<Weak<Unsent>>>,
    /// The single permit to build a response of unlimited size.
    unlimited: Semaphore,
    places: Semaphore,
    gauge: IntGauge,
}

/// The unsent chunks of one response.
pub(crate) struct Unsent {
    budget: Arc<ResponseBudget>,
    held: Mutex<Held>,
}

struct Held {
    pieces: VecDeque<Bytes>,
    bytes: usize,
    /// When the client last took a chunk.
    moved: Instant,
    given_up: bool,
}

impl ResponseBudget {
    pub(crate) fn new(gauge: IntGauge) -> Arc<ResponseBudget> {
        Arc::new(ResponseBudget {
            bytes: AtomicUsize::new(0),
            relieved: Notify::new(),
            unsent: Mutex::default(),
            unlimited: Semaphore::new(1),
            places: Semaphore::new(WAITING),
            gauge,
        })
    }

    /// Charges a response to the budget.
    pub(crate) fn track(self: &Arc<ResponseBudget>, pieces: Vec<Bytes>) -> Arc<Unsent> {
        let bytes = pieces.iter().map(Bytes::len).sum();
        self.add(bytes);
        let answer = Arc::new(Unsent {
            budget: self.clone(),
            held: Mutex::new(Held {
                pieces: pieces.into(),
                bytes,
                moved: Instant::now(),
                given_up: false,
            }),
        });
        if bytes >= SMALL {
            let mut unsent = self.unsent();
            if unsent.len() == unsent.capacity() {
                unsent.retain(|answer| answer.strong_count() > 0);
            }
            unsent.push(Arc::downgrade(&answer));
        }
        answer
    }

    pub(crate) fn has_room(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) <= ROOM
    }

    /// Waits until the budget is no longer exceeded. Fails immediately if too many reads are waiting.
    pub(crate) async fn enter(&self) -> Result<(), Full> {
        if self.has_room() {
            return Ok(());
        }
        let _place = self.places.try_acquire().map_err(|_| Full)?;
        self.room().await;
        Ok(())
    }

    async fn room(&self) {
        loop {
            let mut relieved = std::pin::pin!(self.relieved.notified());
            relieved.as_mut().enable();
            if self.has_room() {
                return;
            }
            if timeout(PATIENCE / 10, relieved).await.is_err() {
                self.give_up_stalled();
            }
        }
    }

    /// Waits for the permit to build a response of unlimited size, and then until the budget is no longer exceeded.
    pub(crate) async fn acquire_unlimited(&self) -> Result<SemaphorePermit<'_>, Full> {
        let _place = self.places.try_acquire().map_err(|_| Full)?;
        let permit = self.unlimited.acquire().await.map_err(|_closed| Full)?;
        self.room().await;
        Ok(permit)
    }

    fn give_up_stalled(&self) {
        let unsent: Vec<_> = self.unsent().iter().filter_map(Weak::upgrade).collect();
        for answer in unsent {
            let mut held = answer.held();
            if held.moved.elapsed() >= PATIENCE && held.bytes > 0 {
                held.given_up = true;
                held.pieces.clear();
                let bytes = std::mem::take(&mut held.bytes);
                drop(held);
                self.remove(bytes);
            }
        }
    }

    fn unsent(&self) -> MutexGuard<'_, Vec<Weak<Unsent>>> {
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.gauge.add(bytes as i64);
    }

    fn remove(&self, bytes: usize) {
        let before = self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.gauge.sub(bytes as i64);
        if before > ROOM && before - bytes <= ROOM {
            self.relieved.notify_waiters();
        }
    }
}

/// The response was evicted, because its client stopped reading while other reads were waiting.
#[derive(Copy, Clone, Debug)]
pub(crate) struct GivenUp;

impl Unsent {
    /// Returns the next chunk and releases its share of the budget.
    pub(crate) fn next(&self) -> Result<Option<Bytes>, GivenUp> {
        let mut held = self.held();
        if held.given_up {
            return Err(GivenUp);
        }
        let Some(piece) = held.pieces.pop_front() else {
            return Ok(None);
        };
        held.bytes -= piece.len();
        held.moved = Instant::now();
        drop(held);
        self.budget.remove(piece.len());
        Ok(Some(piece))
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.held().bytes);
        self.budget.remove(bytes);
    }
}
