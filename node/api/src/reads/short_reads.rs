//! Runs short reads inline or, while the disk is slow, on blocking threads.
//!
//! A read from memory costs less than a switch to another thread. But while an inline read waits 10 ms for the disk,
//! votes and all other clients on its thread wait too. After a read that was slow because of the disk, later reads are
//! therefore offloaded until many in a row were fast.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tonic::Status;

use super::budget::Full;
use super::reading::aside;

/// A read that takes at least this long counts as slow.
const SLOW: Duration = Duration::from_millis(2);

/// After this many fast reads in a row, reads run inline again.
const QUICK: u32 = 1000;

/// The maximum number of offloaded reads that run concurrently.
const THREADS: usize = 32;

/// The maximum number of short reads that wait for a thread. Further reads are rejected.
const WAITING: usize = 2048;

/// Tracks whether short reads are fast, and limits how many are offloaded.
pub(crate) struct ShortReads {
    /// The number of fast reads that are still needed before reads run inline again; 0 while they do.
    missing: AtomicU32,
    threads: Arc<Semaphore>,
    places: Semaphore,
}

impl ShortReads {
    pub(crate) fn new() -> Arc<ShortReads> {
        Arc::new(ShortReads {
            missing: AtomicU32::new(0),
            threads: Arc::new(Semaphore::new(THREADS)),
            places: Semaphore::new(WAITING),
        })
    }

    /// Returns whether the next read may run on a thread that must not block.
    pub(crate) fn are_quick(&self) -> bool {
        self.missing.load(Ordering::Relaxed) == 0
    }

    /// Runs a short read on the current thread, and records its duration.
    pub(crate) fn here<T>(&self, read: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let found = read();
        self.note(begun.elapsed(), has_read_from_disk);
        found
    }

    /// Runs a short read on a blocking thread.
    pub(crate) async fn elsewhere<T: Send + 'static>(
        self: &Arc<ShortReads>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<Result<T, Status>, Full> {
        let _place = self.places.try_acquire().map_err(|_| Full)?;
        let thread = self.threads.clone().acquire_owned().await.map_err(|_closed| Full)?;
        let reads = self.clone();
        let read = move || {
            // If the client disconnects, the read still runs to its end.
            let _thread = thread;
            reads.here(read)
        };
        Ok(aside(read).await)
    }

    /// Records the duration of a read and, if it was slow, whether the disk was the reason.
    fn note(&self, took: Duration, from_disk: impl FnOnce() -> bool) {
        if took >= SLOW && from_disk() {
            self.missing.store(QUICK, Ordering::Relaxed);
        } else if !self.are_quick() {
            let one_less = |missing: u32| missing.checked_sub(1);
            // This fails if another thread has already counted down to 0.
            let _ = self
                .missing
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_less);
        }
    }
}

/// Returns whether this thread has read from disk since the last call, or true if the OS does not report it.
///
/// Reads are also slow when the CPU is busy, but offloading them would not help in that case.
fn has_read_from_disk() -> bool {
    thread_local! {
        static KNOWN: Cell<u64> = const { Cell::new(0) };
    }
    bytes_from_disk().is_none_or(|bytes| KNOWN.replace(bytes) != bytes)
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

    const INSTANT: Duration = Duration::from_micros(20);

    #[test]
    fn after_a_slow_disk_read_reads_are_offloaded_until_enough_were_fast() {
        let reads = ShortReads::new();
        assert!(reads.are_quick());
        reads.note(SLOW, || true);
        for _ in 1..QUICK {
            reads.note(INSTANT, || true);
            assert!(!reads.are_quick());
        }
        // Another slow read restarts the count.
        reads.note(SLOW, || true);
        for _ in 0..QUICK {
            assert!(!reads.are_quick());
            reads.note(INSTANT, || true);
        }
        assert!(reads.are_quick());
        reads.note(INSTANT, || true);
        assert!(reads.are_quick());
    }

    #[test]
    fn a_busy_cpu_does_not_cause_offloading() {
        let reads = ShortReads::new();
        reads.note(100 * SLOW, || false);
        assert!(reads.are_quick());
    }

    #[tokio::test]
    async fn an_offloaded_read_blocks_no_task_and_a_full_queue_rejects_reads() {
        let reads = ShortReads::new();
        let (go, wait) = std::sync::mpsc::sync_channel::<()>(0);
        // The runtime has only one thread. If the read ran inline, nothing could unblock it.
        let other = reads.clone();
        let waiting = tokio::spawn(async move { other.elsewhere(move || wait.recv()).await });
        while reads.threads.available_permits() == THREADS {
            tokio::task::yield_now().await;
        }
        drop(go);
        let ended = waiting.await.expect("no panic").expect("a place").expect("a thread");
        assert!(ended.is_err());

        let all = u32::try_from(WAITING).expect("it is small");
        let _all = reads.places.try_acquire_many(all).expect("all places are free");
        assert!(reads.elsewhere(|| ()).await.is_err());
    }
}
