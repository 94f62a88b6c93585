//! Limits the memory used by responses that clients have not read yet.
//!
//! A response stays in memory until its client has read it, and clients may be slow. While the budget is exceeded,
//! further large reads wait. Very large responses are built one at a time. A client that has stopped reading cannot
//! block other clients for long: while the budget is exceeded, the stalled client's response is evicted and its call
//! fails.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prometheus::IntGauge;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// No large read starts while more than this many bytes are unsent.
const BUDGET_BYTES: usize = 64 << 20;

/// Smaller responses are never evicted, because the connection limits already bound their memory.
const MIN_EVICTABLE_BYTES: usize = 4 << 10;

/// The maximum number of reads that wait for the budget. Further reads are rejected.
const MAX_WAITERS: usize = 2048;

/// Too many reads are already waiting.
#[derive(Copy, Clone, Debug)]
pub(crate) struct QueueFullError;

/// A response may be evicted once its client has not read anything for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Tracks the memory of all unsent responses.
pub(crate) struct ResponseBudget {
    bytes: AtomicUsize,
    available: Notify,
    unsent: Mutex<Vec<Weak<UnsentResponse>>>,
    /// The single permit to build a response of unlimited size.
    unlimited: Semaphore,
    waiters: Semaphore,
    gauge: IntGauge,
}

/// The unsent chunks of one response.
pub(crate) struct UnsentResponse {
    budget: Arc<ResponseBudget>,
    state: Mutex<UnsentChunks>,
}

struct UnsentChunks {
    chunks: VecDeque<Bytes>,
    bytes: usize,
    /// When the client last took a chunk.
    last_read_at: Instant,
    evicted: bool,
}

impl ResponseBudget {
    pub(crate) fn new(gauge: IntGauge) -> Arc<ResponseBudget> {
        Arc::new(ResponseBudget {
            bytes: AtomicUsize::new(0),
            available: Notify::new(),
            unsent: Mutex::default(),
            unlimited: Semaphore::new(1),
            waiters: Semaphore::new(MAX_WAITERS),
            gauge,
        })
    }

    /// Charges a response to the budget.
    pub(crate) fn track(self: &Arc<ResponseBudget>, chunks: Vec<Bytes>) -> Arc<UnsentResponse> {
        let bytes = chunks.iter().map(Bytes::len).sum();
        self.add(bytes);
        let answer = Arc::new(UnsentResponse {
            budget: self.clone(),
            state: Mutex::new(UnsentChunks {
                chunks: chunks.into(),
                bytes,
                last_read_at: Instant::now(),
                evicted: false,
            }),
        });
        if bytes >= MIN_EVICTABLE_BYTES {
            let mut unsent = self.unsent();
            if unsent.len() == unsent.capacity() {
                unsent.retain(|answer| answer.strong_count() > 0);
            }
            unsent.push(Arc::downgrade(&answer));
        }
        answer
    }

    pub(crate) fn has_capacity(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) <= BUDGET_BYTES
    }

    /// Waits until the budget is no longer exceeded. Fails immediately if too many reads are waiting.
    pub(crate) async fn admit(&self) -> Result<(), QueueFullError> {
        if self.has_capacity() {
            return Ok(());
        }
        let _place = self.waiters.try_acquire().map_err(|_| QueueFullError)?;
        self.wait_for_capacity().await;
        Ok(())
    }

    async fn wait_for_capacity(&self) {
        loop {
            let mut available = std::pin::pin!(self.available.notified());
            available.as_mut().enable();
            if self.has_capacity() {
                return;
            }
            if timeout(STALL_TIMEOUT / 10, available).await.is_err() {
                self.evict_stalled();
            }
        }
    }

    /// Waits for the permit to build a response of unlimited size, and then until the budget is no longer exceeded.
    pub(crate) async fn acquire_unlimited(&self) -> Result<SemaphorePermit<'_>, QueueFullError> {
        let _place = self.waiters.try_acquire().map_err(|_| QueueFullError)?;
        let permit = self.unlimited.acquire().await.map_err(|_closed| QueueFullError)?;
        self.wait_for_capacity().await;
        Ok(permit)
    }

    fn evict_stalled(&self) {
        let unsent: Vec<_> = self.unsent().iter().filter_map(Weak::upgrade).collect();
        for answer in unsent {
            let mut held = answer.state();
            if held.last_read_at.elapsed() >= STALL_TIMEOUT && held.bytes > 0 {
                held.evicted = true;
                held.chunks.clear();
                let bytes = std::mem::take(&mut held.bytes);
                drop(held);
                self.remove(bytes);
            }
        }
    }

    fn unsent(&self) -> MutexGuard<'_, Vec<Weak<UnsentResponse>>> {
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.gauge.add(bytes as i64);
    }

    fn remove(&self, bytes: usize) {
        let before = self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.gauge.sub(bytes as i64);
        if before > BUDGET_BYTES && before - bytes <= BUDGET_BYTES {
            self.available.notify_waiters();
        }
    }
}

/// The response was evicted, because its client stopped reading while other reads were waiting.
#[derive(Copy, Clone, Debug)]
pub(crate) struct EvictedError;

impl UnsentResponse {
    /// Returns the next chunk and releases its share of the budget.
    pub(crate) fn next(&self) -> Result<Option<Bytes>, EvictedError> {
        let mut state = self.state();
        if state.evicted {
            return Err(EvictedError);
        }
        let Some(chunk) = state.chunks.pop_front() else {
            return Ok(None);
        };
        state.bytes -= chunk.len();
        state.last_read_at = Instant::now();
        drop(state);
        self.budget.remove(chunk.len());
        Ok(Some(chunk))
    }

    fn state(&self) -> MutexGuard<'_, UnsentChunks> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for UnsentResponse {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.state().bytes);
        self.budget.remove(bytes);
    }
}
