//! Passes changes from the applier to the watches.
//!
//! Without watches no changes are collected, and the applier only checks a flag for each batch. The flag is set before
//! the first watch reads the store's revision, and the applier checks it after publishing a revision. No batch is
//! therefore missed: either the watch begins after the batch, or the hub is notified of the batch.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The maximum size of the queued changes. If the queue grows larger, the changes are dropped, and the watches read
/// them from the tables instead.
const MAX_QUEUED_BYTES: usize = 32 << 20;

/// Wakes the receiver of the changes.
type WakeCallback = Arc<dyn Fn() + Send + Sync>;

/// Applied changes, queued for the watches.
pub(in crate::machine) struct ChangeFeed {
    wanted: AtomicBool,
    /// The last revision that the hub has processed, or `i64::MAX` if there are no watches.
    processed: AtomicI64,
    queue: Mutex<FeedQueue>,
}

#[derive(Default)]
struct FeedQueue {
    batches: Vec<ChangeBatch>,
    bytes: usize,
    wake: Option<WakeCallback>,
}

/// The changes of one batch.
pub(in crate::machine) struct ChangeBatch {
    /// The store's revision before the batch.
    pub(super) after: i64,
    /// The store's revision after the batch.
    pub(super) revision: i64,
    /// The changes, or `None` if they were not collected or were dropped.
    pub(super) changes: Option<Vec<FeedChange>>,
}

/// A new version of a key.
pub(in crate::machine) struct FeedChange {
    pub(in crate::machine) key: Bytes,
    pub(in crate::machine) revision: i64,
    /// The order of the changes within a revision.
    pub(in crate::machine) order: usize,
    pub(in crate::machine) record: Vec<u8>,
}

impl ChangeFeed {
    pub(in crate::machine) fn new() -> ChangeFeed {
        ChangeFeed {
            wanted: AtomicBool::new(false),
            processed: AtomicI64::new(i64::MAX),
            queue: Mutex::default(),
        }
    }

    /// Returns an empty list for the changes of the next batch, or `None` if there are no watches.
    pub(in crate::machine) fn collect(&self) -> Option<Vec<FeedChange>> {
        self.wanted.load(Ordering::Acquire).then(Vec::new)
    }

    /// Queues a published batch.
    pub(in crate::machine) fn push(&self, after: i64, revision: i64, changes: Option<Vec<FeedChange>>) {
        if changes.is_none() {
            fence(Ordering::SeqCst);
        }
        if revision == after || !self.wanted.load(Ordering::Acquire) {
            return;
        }
        let mut queue = self.queue();
        let bytes = |changes: &Vec<FeedChange>| {
            changes
                .iter()
                .map(|change| change.key.len() + change.record.len() + 64)
                .sum()
        };
        queue.bytes += changes.as_ref().map_or(0, bytes);
        let mut news = ChangeBatch {
            after,
            revision,
            changes,
        };
        if queue.bytes > MAX_QUEUED_BYTES {
            queue.batches.clear();
            queue.bytes = 0;
            news.changes = None;
        }
        queue.batches.push(news);
        let wake = queue.wake.clone();
        drop(queue);
        if let Some(wake) = wake {
            wake();
        }
    }

    /// Starts or stops collecting changes. If the caller enables the feed and then reads the store's revision, the feed
    /// reports every batch after that revision.
    pub(super) fn set_enabled(&self, wanted: bool) {
        self.wanted.store(wanted, Ordering::Release);
        fence(Ordering::SeqCst);
    }

    /// Sets `wake`, which is called for each batch.
    pub(super) fn set_waker(&self, wake: WakeCallback) {
        self.queue().wake = Some(wake);
    }

    /// Takes all batches that were queued since the last call.
    pub(super) fn take(&self) -> Vec<ChangeBatch> {
        let mut queue = self.queue();
        queue.bytes = 0;
        std::mem::take(&mut queue.batches)
    }

    /// Records that the hub has processed everything up to `revision`, so that no live watch needs older versions.
    pub(super) fn set_processed(&self, revision: i64) {
        self.processed.store(revision, Ordering::Release);
    }

    /// Returns the revision up to which old versions may be removed.
    pub(in crate::machine) fn processed(&self) -> i64 {
        self.processed.load(Ordering::Acquire)
    }

    fn queue(&self) -> MutexGuard<'_, FeedQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
