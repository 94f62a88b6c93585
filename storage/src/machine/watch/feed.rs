//! Passes changes from the applier to the watches.
//!
//! Without watches no changes are collected, and the applier only checks a flag for each batch. The flag is set before
//! the first watch reads the store's revision, and the applier checks it after publishing a revision. No batch is
//! therefore missed: either the watch begins after the batch, or the hub is notified of the batch.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::memory::MemoryCharge;
use crate::memory::MemoryAccount;

/// The maximum size of the queued changes. If the queue exceeds this or half of the watches' memory, the changes are
/// dropped, and the watches read them from the tables instead.
const MAX_QUEUED_BYTES: u64 = 32 << 20;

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
    charge: MemoryCharge,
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
    /// Whether `changes` lacks the spilled part of a large deletion.
    pub(super) is_partial: bool,
}

/// A new version of a key.
pub(in crate::machine) struct FeedChange {
    pub(in crate::machine) key: Bytes,
    pub(in crate::machine) revision: i64,
    /// The revision of the replaced version, or 0 if the key did not exist. `None` if it is unknown, as in a mirror.
    pub(in crate::machine) previous_revision: Option<i64>,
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
    pub(in crate::machine) fn push(
        &self,
        after: i64,
        revision: i64,
        changes: Option<Vec<FeedChange>>,
        is_partial: bool,
    ) {
        fence(Ordering::SeqCst);
        if revision == after || !self.wanted.load(Ordering::Acquire) {
            return;
        }
        let mut queue = self.queue();
        let bytes = |changes: &Vec<FeedChange>| {
            changes
                .iter()
                .map(|change| change.key.len() + change.record.len() + size_of::<FeedChange>())
                .sum()
        };
        let mut queued = queue.charge.bytes() + changes.as_ref().map_or(0, bytes);
        // The hub was already woken for the batches in the queue.
        let wake = queue.wake.clone().filter(|_| queue.batches.is_empty());
        let mut news = ChangeBatch {
            after,
            revision,
            changes,
            is_partial,
        };
        if queued as u64 > MAX_QUEUED_BYTES.min(queue.charge.limit() / 2) {
            queue.batches.clear();
            queued = 0;
            news.changes = None;
        }
        queue.batches.push(news);
        queue.charge.resize(queued);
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

    /// Counts the queue against `account`.
    pub(super) fn set_account(&self, account: &Arc<MemoryAccount>) {
        self.queue().charge = MemoryCharge::new(account, 0);
    }

    /// Sets `wake`, which is called when a batch enters the empty queue.
    pub(super) fn set_waker(&self, wake: WakeCallback) {
        let mut queue = self.queue();
        queue.wake = Some(Arc::clone(&wake));
        if !queue.batches.is_empty() {
            drop(queue);
            wake();
        }
    }

    /// Takes all batches that were queued since the last call.
    pub(super) fn take(&self) -> Vec<ChangeBatch> {
        let mut queue = self.queue();
        queue.charge.resize(0);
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
