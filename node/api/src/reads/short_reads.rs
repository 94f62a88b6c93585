//! Short reads run on the thread that has received them or, while the disk is slow, on blocking threads.
//!
//! A read from memory costs less than a hand-over to another thread. But while a read waits 10 ms for a disk, votes and all other clients of its
//! thread wait, too. So after a read that was slow because of the disk, the next ones run on other threads, until many in a row were quick.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tonic::Status;

use super::budget::Full;
use super::reading::aside;

/// Duration from which on a read counts as slow.
const SLOW: Duration = Duration::from_millis(2);

/// After this number of quick reads in a row, the next ones run on the receiving threads again.
const QUICK: u32 = 1000;

/// Maximum number of short reads that wait for the disk at the same time.
const THREADS: usize = 32;

/// Maximum number of short reads that wait for a thread; further ones are refused.
const WAITING: usize = 2048;

/// The recent durations of short reads, and permits for those that may wait for the disk.
pub(crate) struct ShortReads {
    /// Number of further quick reads until the disk counts as quick; 0 if it does.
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

    /// Whether the next one may run on a thread that must not block.
    pub(crate) fn are_quick(&self) -> bool {
        self.missing.load(Ordering::Relaxed) == 0
    }

    /// Runs a short read here, and records its duration.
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
            // Another thread may have changed the number meanwhile.
            let _ = self
                .missing
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_less);
        }
    }
}

/// Whether this thread has read from a disk since the last call; true if the system does not report it.
///
/// On a busy machine reads are slow as well, but another thread would not be quicker.
fn has_read_from_disk() -> bool {
    thread_local! {
        static KNOWN: Cell<u64> = const { Cell::new(0) };
    }
    bytes_from_disk().is_none_or(|bytes| KNOWN.replace(bytes) != bytes)
}

/// Bytes that the system has read from disks for this thread.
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
    fn a_read_that_waited_for_the_disk_sends_the_next_ones_elsewhere_until_enough_were_quick() {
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
    fn a_busy_machine_sends_no_read_elsewhere() {
        let reads = ShortReads::new();
        reads.note(100 * SLOW, || false);
        assert!(reads.are_quick());
    }

    #[tokio::test]
    async fn a_short_read_elsewhere_blocks_no_task_here_and_a_full_queue_is_an_answer() {
        let reads = ShortReads::new();
        let (go, wait) = std::sync::mpsc::sync_channel::<()>(0);
        // The test has only one other thread: if the read ran there, nothing could release it.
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
