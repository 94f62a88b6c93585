//! Handles concurrent changes of users and roles.
//!
//! A command takes effect only at the auth revision at which it was authorized (U1). So every change makes all other
//! commands that are in flight fail without an effect, including other changes, and their nodes retry them.
//!
//! A node proposes each change as soon as it has applied the previous one. It cannot propose it earlier, for the
//! revision that it expects: a revocation from another node could produce that revision instead. Writes get through a
//! series of changes in two ways:
//!
//! - On the node of the changes, a write that has conflicted is proposed again just before the next change.
//! - For the writes of other nodes, the series pauses for a few round trips at regular times. These are times of the
//!   wall clock, so that all nodes pause together. A wrong clock can only delay writes.

use std::time::Duration;

use status::NodeStatus;
use storage::machine::KvError;
use tokio::sync::{Mutex, MutexGuard, RwLock, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use crate::error::from_kv_error;

/// How long a call waits for a series of changes to end, unless its client has a shorter timeout.
pub(super) const CONFLICT_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of attempts that a call gets regardless of the time, because one attempt may wait for a lock for hours.
const MIN_ATTEMPTS: usize = 16;

/// The maximum number of changes that wait on this node.
const MAX_QUEUED_CHANGES: usize = 4096;

/// The length of a pause in round trips: the last change commits, a write fails, its retry commits, and one is spare.
const PAUSE_ROUND_TRIPS: u32 = 4;

/// The maximum length of a pause in a series of changes.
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

/// When a series of changes pauses: at the start of each period.
struct PauseSchedule {
    length: Duration,
    period: Duration,
}

impl PauseSchedule {
    /// Nodes measure different round trips. Periods are powers of two, so that their pauses still begin together.
    fn new(round_trip: Duration) -> PauseSchedule {
        let length = round_trip.saturating_mul(PAUSE_ROUND_TRIPS).min(MAX_PAUSE);
        let period = Duration::from_micros((2 * length.as_micros() as u64).next_power_of_two());
        PauseSchedule { length, period }
    }

    /// Returns the rest of the pause at the Unix time `now`, which is zero between pauses.
    fn remaining(&self, now: Duration) -> Duration {
        let elapsed = Duration::from_micros((now.as_micros() % self.period.as_micros()) as u64);
        self.length.saturating_sub(elapsed)
    }
}

/// Returns the round-trip time to the farthest connected member.
pub(super) fn longest_round_trip(status: &NodeStatus) -> Duration {
    let connected = status.members.iter().filter(|member| member.connected);
    let millis = connected.filter_map(|member| member.round_trip_ms).fold(0.0, f64::max);
    Duration::from_secs_f64(millis / 1000.0)
}

/// A proposal of a change that has completed.
#[derive(Copy, Clone)]
struct CompletedChange {
    ended: Instant,
    latency: Duration,
}

/// The changes that wait to be proposed by this node, in the order of arrival.
pub(crate) struct AuthChangeQueue {
    capacity: Semaphore,
    order: Mutex<()>,
    /// Locked for writing while a change is in flight. The lock is fair, so its readers run before the next change.
    last_change: RwLock<Option<CompletedChange>>,
}

impl Default for AuthChangeQueue {
    fn default() -> AuthChangeQueue {
        AuthChangeQueue {
            capacity: Semaphore::new(MAX_QUEUED_CHANGES),
            order: Mutex::new(()),
            last_change: RwLock::new(None),
        }
    }
}

impl AuthChangeQueue {
    /// Waits until the earlier changes are complete, and a pause has ended. `round_trip` is the time to the farthest
    /// member, and `unix_time` reads the wall clock. Fails if the queue is full, or after `limit`.
    pub(super) async fn acquire(
        &self,
        limit: Duration,
        round_trip: Duration,
        unix_time: impl Fn() -> Duration,
    ) -> Result<ChangePermit<'_>, Status> {
        let overloaded = || Status::resource_exhausted("etcdserver: too many requests");
        let queued = self.capacity.try_acquire().map_err(|_full| overloaded())?;

        let wait = async {
            let first = self.order.lock().await;
            let last_change = *self.last_change.read().await;
            if let Some(last) = last_change {
                let pauses = PauseSchedule::new(round_trip.max(last.latency));
                let remaining = pauses.remaining(unix_time());
                let is_series = last.ended.elapsed() < pauses.period;
                if is_series && !remaining.is_zero() {
                    sleep(remaining).await;
                }
            }
            first
        };

        Ok(ChangePermit {
            _first: timeout(limit, wait).await.map_err(|_elapsed| overloaded())?,
            _queued: queued,
        })
    }

    /// Runs one attempt to commit a change.
    pub(super) async fn run_change<T>(&self, attempt: impl Future<Output = T>) -> T {
        let mut last_change = self.last_change.write().await;
        let started = Instant::now();
        let result = attempt.await;

        *last_change = Some(CompletedChange {
            ended: Instant::now(),
            latency: started.elapsed(),
        });
        result
    }

    /// Waits while this node has a change in flight, with which a retry would conflict again.
    pub(super) async fn wait_for_change_in_flight(&self) {
        // If the change takes longer, the retry reports the cause.
        let _ = timeout(MAX_PAUSE, self.last_change.read()).await;
    }
}

/// The permit to propose a change. When it is dropped, it passes to the next change.
pub(super) struct ChangePermit<'a> {
    _first: MutexGuard<'a, ()>,
    _queued: SemaphorePermit<'a>,
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;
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
        let acquire = |limit| queue.acquire(limit, Duration::ZERO, base::clock::unix_time);
        let first = acquire(Duration::ZERO).await.expect("the queue is empty");
        let late = acquire(Duration::ZERO).await.err().expect("the first is active");
        assert_eq!(late.code(), Code::ResourceExhausted);

        let mut waiting = Vec::new();
        for _ in 1..MAX_QUEUED_CHANGES {
            let mut change = Box::pin(acquire(Duration::from_secs(3600)));
            assert!(change.as_mut().now_or_never().is_none());
            waiting.push(change);
        }
        let excess = acquire(Duration::from_secs(3600)).now_or_never();
        assert!(matches!(excess, Some(Err(_))));

        waiting.truncate(1);
        drop(first);
        assert!(waiting.remove(0).await.is_ok());
    }

    const ROUND_TRIP: Duration = Duration::from_millis(150);

    /// Queues changes that each take `latency`, and returns the simulated times at which they are proposed.
    async fn propose_changes(count: usize, latency: Duration) -> Vec<Duration> {
        let queue = AuthChangeQueue::default();
        let epoch = Instant::now();
        let change = async |_| {
            let permit = queue.acquire(CONFLICT_TIMEOUT, ROUND_TRIP, || epoch.elapsed()).await;
            let _permit = permit.expect("the queue has room");
            let proposed = epoch.elapsed();
            queue.run_change(sleep(latency)).await;
            proposed
        };
        join_all((0..count).map(change)).await
    }

    #[tokio::test(start_paused = true)]
    async fn changes_follow_each_other_without_a_gap_except_for_one_pause_in_each_period() {
        let times = propose_changes(50, ROUND_TRIP).await;

        let gaps = times.windows(2).filter(|pair| pair[1] - pair[0] > ROUND_TRIP).count();
        let periods = times[49].div_duration_f64(PauseSchedule::new(ROUND_TRIP).period);
        assert_eq!(gaps, periods.ceil() as usize, "{times:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_with_different_commit_latencies_pause_together() {
        let pauses = PauseSchedule::new(ROUND_TRIP);
        for latency in [5, 150, 240].map(Duration::from_millis) {
            let times = propose_changes(100, latency).await;

            assert_eq!(times[0], Duration::ZERO, "a single change does not wait");
            assert!(
                times[1..].iter().all(|time| pauses.remaining(*time).is_zero()),
                "{times:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_retry_runs_between_two_changes() {
        let queue = AuthChangeQueue::default();
        let events = std::cell::RefCell::new(Vec::new());
        let changes = async {
            for _ in 0..2 {
                let commit = async {
                    events.borrow_mut().push("proposed");
                    sleep(ROUND_TRIP).await;
                    events.borrow_mut().push("applied");
                };
                queue.run_change(commit).await;
            }
        };
        let retry = async {
            sleep(ROUND_TRIP / 2).await;
            queue.wait_for_change_in_flight().await;
            events.borrow_mut().push("retry");
        };

        tokio::join!(changes, retry);

        assert_eq!(events.take(), ["proposed", "applied", "retry", "proposed", "applied"]);
    }
}
