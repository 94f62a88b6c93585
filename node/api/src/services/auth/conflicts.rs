//! Handles concurrent changes of users and roles.
//!
//! A command takes effect only at the auth revision at which it was authorized (U1). So every change makes all other
//! commands that are in flight fail without an effect, including other changes. A node therefore proposes its changes
//! one at a time, and retries each call that has conflicted with a change.

use std::time::Duration;

use storage::machine::KvError;
use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use crate::error::from_kv_error;

/// How long a call waits for a series of changes to end, unless its client has a shorter timeout.
pub(super) const CONFLICT_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of attempts that a call gets regardless of the time, because one attempt may wait for a lock for hours.
const MIN_ATTEMPTS: usize = 16;

/// The maximum number of changes that wait on this node.
const MAX_QUEUED_CHANGES: usize = 4096;

/// The maximum pause between two queued changes.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Limits the retries of one call.
#[derive(Default)]
pub(super) struct ConflictRetries {
    attempts: usize,
    first_conflict: Option<Instant>,
}

impl ConflictRetries {
    /// Records a conflict. Fails if the call has been retried for longer than `limit`.
    pub(super) fn record_conflict(&mut self, limit: Duration) -> Result<(), Status> {
        self.attempts += 1;
        let first_conflict = self.first_conflict.get_or_insert_with(Instant::now);

        if self.attempts >= MIN_ATTEMPTS && first_conflict.elapsed() >= limit {
            return Err(from_kv_error(KvError::AuthMoved));
        }
        Ok(())
    }
}

/// The changes that wait to be proposed by this node, in the order of arrival.
pub(crate) struct AuthChangeQueue {
    capacity: Semaphore,
    /// The earliest time at which a change that had to wait may be proposed.
    next_start: Mutex<Instant>,
}

impl Default for AuthChangeQueue {
    fn default() -> AuthChangeQueue {
        AuthChangeQueue {
            capacity: Semaphore::new(MAX_QUEUED_CHANGES),
            next_start: Mutex::new(Instant::now()),
        }
    }
}

impl AuthChangeQueue {
    /// Waits until the earlier changes are complete. Fails if the queue is full, or after `limit`.
    pub(super) async fn acquire(&self, limit: Duration) -> Result<ChangePermit<'_>, Status> {
        let overloaded = || Status::resource_exhausted("etcdserver: too many requests");
        let queued = self.capacity.try_acquire().map_err(|_full| overloaded())?;

        let next_start = match self.next_start.try_lock() {
            Ok(next_start) => next_start,
            Err(_busy) => {
                let locked = timeout(limit, self.next_start.lock()).await;
                let next_start = locked.map_err(|_elapsed| overloaded())?;
                sleep_until(*next_start).await;
                next_start
            }
        };

        Ok(ChangePermit {
            next_start,
            started: Instant::now(),
            _queued: queued,
        })
    }
}

/// The permit to propose a change. When it is dropped, it passes to the next change.
pub(super) struct ChangePermit<'a> {
    next_start: MutexGuard<'a, Instant>,
    started: Instant,
    _queued: SemaphorePermit<'a>,
}

impl Drop for ChangePermit<'_> {
    fn drop(&mut self) {
        // The commands that have conflicted with this change need about as long as it took to be proposed again.
        // Without a pause, they would conflict with every change in the queue.
        *self.next_start = Instant::now() + self.started.elapsed().min(MAX_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tonic::Code;

    use super::*;

    #[test]
    fn retries_end_only_when_both_the_attempts_and_the_time_are_used_up() {
        let count_retries = |limit| {
            let mut retries = ConflictRetries::default();
            (0..1000).take_while(|_| retries.record_conflict(limit).is_ok()).count()
        };

        assert_eq!(count_retries(Duration::ZERO), MIN_ATTEMPTS - 1);
        assert_eq!(count_retries(Duration::MAX), 1000);
    }

    #[tokio::test]
    async fn a_change_is_rejected_if_the_queue_is_full_or_its_timeout_expires() {
        let queue = AuthChangeQueue::default();
        let first = queue.acquire(Duration::ZERO).await.expect("the queue is empty");
        let late = queue.acquire(Duration::ZERO).await.err().expect("the first is active");
        assert_eq!(late.code(), Code::ResourceExhausted);

        let mut waiting = Vec::new();
        for _ in 1..MAX_QUEUED_CHANGES {
            let mut change = Box::pin(queue.acquire(Duration::from_secs(3600)));
            assert!(change.as_mut().now_or_never().is_none());
            waiting.push(change);
        }
        let excess = queue.acquire(Duration::from_secs(3600)).now_or_never();
        assert!(matches!(excess, Some(Err(_))));

        waiting.truncate(1);
        drop(first);
        assert!(waiting.remove(0).await.is_ok());
    }
}
