//! Runs short reads inline or, while the disk is slow, on blocking threads.
//!
//! A read from memory costs less than a switch to another thread. But while an inline read waits 10 ms for the disk, it
//! blocks the votes and all other clients that are handled on the same thread. After one read was slow because of the
//! disk, later reads are therefore offloaded to blocking threads, until many consecutive reads have been fast.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tonic::Status;

use super::budget::{MAX_WAITERS, QueueFullError};
use super::scheduling::run_blocking;

/// A read that takes at least this long counts as slow.
const SLOW_READ_THRESHOLD: Duration = Duration::from_millis(2);

/// After this many fast reads in a row, reads run inline again.
const FAST_READS_TO_RECOVER: u32 = 1000;

/// The maximum number of offloaded reads that run concurrently.
const MAX_OFFLOADED_READS: usize = 32;

/// Tracks whether short reads are fast, and limits how many are offloaded.
pub(crate) struct ShortReadScheduler {
    /// The number of further fast reads that are needed before reads run inline again. It is 0 while reads run inline.
    fast_reads_needed: AtomicU32,
    threads: Arc<Semaphore>,
    waiters: Semaphore,
}

impl ShortReadScheduler {
    pub(crate) fn new() -> Arc<ShortReadScheduler> {
        Arc::new(ShortReadScheduler {
            fast_reads_needed: AtomicU32::new(0),
            threads: Arc::new(Semaphore::new(MAX_OFFLOADED_READS)),
            waiters: Semaphore::new(MAX_WAITERS),
        })
    }

    /// Returns whether the next read may run on a thread that must not block.
    pub(crate) fn can_run_inline(&self) -> bool {
        self.fast_reads_needed.load(Ordering::Relaxed) == 0
    }

    /// Runs a short read on the current thread, and records its duration.
    pub(crate) fn run_inline<T>(&self, read: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let found = read();
        self.record(begun.elapsed(), has_read_from_disk);
        found
    }

    /// Runs a short read on a blocking thread.
    pub(crate) async fn run_offloaded<T: Send + 'static>(
        self: &Arc<ShortReadScheduler>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<Result<T, Status>, QueueFullError> {
        let _place = self.waiters.try_acquire().map_err(|_| QueueFullError)?;
        let thread = self
            .threads
            .clone()
            .acquire_owned()
            .await
            .map_err(|_closed| QueueFullError)?;
        let reads = self.clone();
        let read = move || {
            // The closure owns the thread permit, because the read runs to its end even if the client disconnects.
            let _thread = thread;
            reads.run_inline(read)
        };
        Ok(run_blocking(read).await)
    }

    /// Records the duration of a read and, if it was slow, whether the disk was the reason.
    fn record(&self, took: Duration, from_disk: impl FnOnce() -> bool) {
        if took >= SLOW_READ_THRESHOLD && from_disk() {
            self.fast_reads_needed.store(FAST_READS_TO_RECOVER, Ordering::Relaxed);
        } else if !self.can_run_inline() {
            let one_less = |fast_reads_needed: u32| fast_reads_needed.checked_sub(1);
            // This fails if another thread has already counted down to 0.
            let _ = self
                .fast_reads_needed
                .try_update(Ordering::Relaxed, Ordering::Relaxed, one_less);
        }
    }
}

/// Returns whether this thread has read from disk since the last call, or true if the OS does not report it.
///
/// Reads are also slow when the CPU is busy, but offloading them would not help in that case.
fn has_read_from_disk() -> bool {
    thread_local! {
        static LAST_READ_BYTES: Cell<u64> = const { Cell::new(0) };
    }
    bytes_from_disk().is_none_or(|bytes| LAST_READ_BYTES.replace(bytes) != bytes)
}

/// Returns the number of bytes that the OS has read from disk for this thread.
fn bytes_from_disk() -> Option<u64> {
    let counts = std::fs::read_to_string("/proc/thread-self/io").ok()?;
    let bytes = counts.lines().find_map(|line| line.strip_prefix("read_bytes: "))?;
    bytes.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST_READ: Duration = Duration::from_micros(20);

    #[test]
    fn after_a_slow_disk_read_reads_are_offloaded_until_enough_were_fast() {
        let reads = ShortReadScheduler::new();
        assert!(reads.can_run_inline());
        reads.record(SLOW_READ_THRESHOLD, || true);
        for _ in 1..FAST_READS_TO_RECOVER {
            reads.record(FAST_READ, || true);
            assert!(!reads.can_run_inline());
        }
        // Another slow read restarts the count.
        reads.record(SLOW_READ_THRESHOLD, || true);
        for _ in 0..FAST_READS_TO_RECOVER {
            assert!(!reads.can_run_inline());
            reads.record(FAST_READ, || true);
        }
        assert!(reads.can_run_inline());
        reads.record(FAST_READ, || true);
        assert!(reads.can_run_inline());
    }

    #[test]
    fn a_busy_cpu_does_not_cause_offloading() {
        let reads = ShortReadScheduler::new();
        reads.record(100 * SLOW_READ_THRESHOLD, || false);
        assert!(reads.can_run_inline());
    }

    #[tokio::test]
    async fn an_offloaded_read_blocks_no_task_and_a_full_queue_rejects_reads() {
        let reads = ShortReadScheduler::new();
        let (go, wait) = std::sync::mpsc::sync_channel::<()>(0);
        // The runtime has only one thread. If the read ran inline, nothing could unblock it.
        let other = reads.clone();
        let waiting = tokio::spawn(async move { other.run_offloaded(move || wait.recv()).await });
        while reads.threads.available_permits() == MAX_OFFLOADED_READS {
            tokio::task::yield_now().await;
        }
        drop(go);
        let ended = waiting.await.expect("no panic").expect("a place").expect("a thread");
        assert!(ended.is_err());

        let all = u32::try_from(MAX_WAITERS).expect("it is small");
        let _all = reads.waiters.try_acquire_many(all).expect("all places are free");
        assert!(reads.run_offloaded(|| ()).await.is_err());
    }
}
