//! Passes changes from the applier to the watches.
//!
//! Without watches no changes are collected, and the applier only checks a flag for each batch. The flag is set before the
//! first watch reads the store's revision, and checked after a revision is published: so either the watch begins after a
//! batch, or it is notified of the batch.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// Maximum size of queued changes. Beyond it, they are dropped, and read from the tables instead.
const MOST_BYTES: usize = 32 << 20;

/// Wakes the receiver of the changes.
type Wake = Arc<dyn Fn() + Send + Sync>;

/// Applied changes, queued for the watches.
pub(in crate::machine) struct Feed {
    wanted: AtomicBool,
    /// The last revision that the hub has processed, or `i64::MAX` if there are no watches.
    heard: AtomicI64,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    news: Vec<News>,
    bytes: usize,
    wake: Option<Wake>,
}

/// The changes of one batch.
pub(in crate::machine) struct News {
    /// The store's revision before the batch.
    pub(super) after: i64,
    /// The store's revision after the batch.
    pub(super) revision: i64,
    /// The changes, or `None` if they were not collected or were dropped.
    pub(super) changes: Option<Vec<Change>>,
}

/// A new version of a key.
pub(in crate::machine) struct Change {
    pub(in crate::machine) key: Bytes,
    pub(in crate::machine) revision: i64,
    /// The order of the changes within a revision.
    pub(in crate::machine) order: usize,
    pub(in crate::machine) record: Vec<u8>,
}

impl Feed {
    pub(in crate::machine) fn new() -> Feed {
        Feed {
            wanted: AtomicBool::new(false),
            heard: AtomicI64::new(i64::MAX),
            queue: Mutex::default(),
        }
    }

    /// Returns an empty list for the changes of the next batch, or `None` if there are no watches.
    pub(in crate::machine) fn collect(&self) -> Option<Vec<Change>> {
        self.wanted.load(Ordering::Acquire).then(Vec::new)
    }

    /// Queues a published batch.
    pub(in crate::machine) fn tell(&self, after: i64, revision: i64, changes: Option<Vec<Change>>) {
        if changes.is_none() {
            fence(Ordering::SeqCst);
        }
        if revision == after || !self.wanted.load(Ordering::Acquire) {
            return;
        }
        let mut queue = self.queue();
        let bytes = |changes: &Vec<Change>| {
            changes
                .iter()
                .map(|change| change.key.len() + change.record.len() + 64)
                .sum()
        };
        queue.bytes += changes.as_ref().map_or(0, bytes);
        let mut news = News {
            after,
            revision,
            changes,
        };
        if queue.bytes > MOST_BYTES {
            queue.news.clear();
            queue.bytes = 0;
            news.changes = None;
        }
        queue.news.push(news);
        let wake = queue.wake.clone();
        drop(queue);
        if let Some(wake) = wake {
            wake();
        }
    }

    /// Starts or stops collecting changes. Once started, all changes after a later read of the store's revision are
    /// included.
    pub(super) fn listen(&self, wanted: bool) {
        self.wanted.store(wanted, Ordering::Release);
        fence(Ordering::SeqCst);
    }

    /// Sets `wake`, which is called for each batch.
    pub(super) fn wake_by(&self, wake: Wake) {
        self.queue().wake = Some(wake);
    }

    /// Takes all batches that were queued since the last call.
    pub(super) fn take(&self) -> Vec<News> {
        let mut queue = self.queue();
        queue.bytes = 0;
        std::mem::take(&mut queue.news)
    }

    /// Records that the hub has processed everything up to `revision`, so that no live watch needs older versions.
    pub(super) fn note_heard(&self, revision: i64) {
        self.heard.store(revision, Ordering::Release);
    }

    /// Returns the revision up to which old versions may be removed.
    pub(in crate::machine) fn heard(&self) -> i64 {
        self.heard.load(Ordering::Acquire)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
