//! The budget for responses: answers on their way to their clients, bounded in bytes.
//!
//! An answer is in memory until its client has read it, and clients may read slowly. While many bytes are being sent, further large
//! reads wait, and only one of the largest answers is made at a time. A client that has stopped reading does not block others for
//! long: when there is no room, its answer is dropped, and its call fails.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prometheus::IntGauge;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// Above this number of bytes in transit no large answer is begun.
const ROOM: usize = 64 << 20;

/// Smaller answers are not counted: the limits of connections bound them.
const SMALL: usize = 4 << 10;

/// Maximum number of reads that wait for room; further ones are refused.
const WAITING: usize = 2048;

/// Too many others wait.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Full;

/// After this time without reading, a client loses an answer for which others wait.
const PATIENCE: Duration = Duration::from_secs(10);

/// All answers in transit.
pub(crate) struct ResponseBudget {
    bytes: AtomicUsize,
    relieved: Notify,
    unsent: Mutex<Vec<Weak<Unsent>>>,
    /// The permit to make an answer of any size.
    turn: Semaphore,
    places: Semaphore,
    gauge: IntGauge,
}

/// The pieces of one answer that are not sent yet.
pub(crate) struct Unsent {
    budget: Arc<ResponseBudget>,
    held: Mutex<Held>,
}

struct Held {
    pieces: VecDeque<Bytes>,
    bytes: usize,
    /// When the client took the last piece.
    moved: Instant,
    given_up: bool,
}

impl ResponseBudget {
    pub(crate) fn new(gauge: IntGauge) -> Arc<ResponseBudget> {
        Arc::new(ResponseBudget {
            bytes: AtomicUsize::new(0),
            relieved: Notify::new(),
            unsent: Mutex::default(),
            turn: Semaphore::new(1),
            places: Semaphore::new(WAITING),
            gauge,
        })
    }

    /// Registers an answer.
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

    /// Resolves when there is room for more, or at once if too many others wait for it.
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

    /// Resolves when an answer of any size may be made, and no other is being made.
    pub(crate) async fn turn(&self) -> Result<SemaphorePermit<'_>, Full> {
        let _place = self.places.try_acquire().map_err(|_| Full)?;
        let turn = self.turn.acquire().await.map_err(|_closed| Full)?;
        self.room().await;
        Ok(turn)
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

/// An answer was dropped: its client read nothing while others waited.
#[derive(Copy, Clone, Debug)]
pub(crate) struct GivenUp;

impl Unsent {
    /// The next piece, which does not count any more.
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
