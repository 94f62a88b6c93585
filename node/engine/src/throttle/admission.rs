//! Admission control for one keyspace on one node: its write rate limit and its throttling.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::clock::unix_time;
use parking_lot::Mutex;
use paxos::{RejectionReason, Value};
use prometheus::Registry;
use quorum::NodeId;
use storage::machine::Command;
use tokio::time::{Instant, sleep_until};

use crate::metrics::{DelayReason, ThrottleMetrics};
use crate::requests::RequestError;

/// The work units of a small write. A read costs one unit.
pub(super) const WRITE_UNITS: u64 = 4;
/// The number of bytes that add one work unit to the cost of a write.
const UNIT_BYTES: usize = 2 << 10;
/// The number of keys that a comparison checks for one work unit.
const KEYS_PER_UNIT: u64 = 4;

/// Delayed requests are resumed together at this interval, so that they share batches and the CPUs are idle in between.
/// The interval is a prime number, so that a quiet client with a periodic timer does not meet a batch every time.
const RELEASE_INTERVAL: Duration = Duration::from_millis(23);
/// The maximum delay that the write rate limit and the throttling may each add to a request. A request also never waits
/// for more than half of its timeout.
const MAX_DELAY: Duration = Duration::from_secs(1);
/// The burst size, as a duration: after an idle period, a keyspace may use this much of its write rate limit at once.
const BURST_WINDOW: Duration = Duration::from_millis(100);

/// The kind and size of a request, from which its CPU cost is estimated.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RequestCost {
    /// A read.
    Read,
    /// A write of this many bytes.
    Write(usize),
    /// A page of a restore or migration. Its keys cost less than separate writes, and it is exempt from the write rate
    /// limit.
    Page {
        /// The number of keys in the page.
        keys: u64,
        /// The size of the page in bytes.
        bytes: usize,
    },
    /// A comparison of this many keys with the source of a migration.
    Comparison(u64),
}

impl RequestCost {
    fn units(self) -> u64 {
        match self {
            RequestCost::Read => 1,
            RequestCost::Write(bytes) => WRITE_UNITS + (bytes / UNIT_BYTES) as u64,
            RequestCost::Page { keys, bytes } => keys + (bytes / UNIT_BYTES) as u64,
            RequestCost::Comparison(keys) => keys.min(u32::MAX.into()) / KEYS_PER_UNIT,
        }
    }
}

/// Admits the requests of one keyspace. Clones share the same state.
#[derive(Clone)]
pub struct KeyspaceThrottle(Arc<ThrottleState>);

pub(super) struct ThrottleState {
    /// The work units of all waiting or running requests. Each request counts as at least one small write. The next
    /// field is the peak of this value in the current measurement interval.
    concurrency: AtomicU64,
    peak_concurrency: AtomicU64,
    /// The work units admitted in this interval.
    begun: AtomicU64,
    /// The total numbers of requests that were admitted, and of those that have finished.
    admitted_requests: AtomicU64,
    finished_requests: AtomicU64,
    /// The admission rate in work units per second; 0 if the keyspace is not throttled.
    pace: AtomicU64,
    throttle_bucket: Mutex<TokenBucket>,
    /// The limit on writes per second over all nodes; 0 if there is no limit.
    limit: AtomicU32,
    writes: Mutex<TokenBucket>,
    metrics: ThrottleMetrics,
}

/// A guard for an admitted request, which counts as running until the guard is dropped.
pub struct AdmissionPermit<'s> {
    account: &'s ThrottleState,
    units: u64,
    /// False while the request is delayed.
    is_admitted: bool,
    /// The remainder of the request's timeout.
    pub remaining: Duration,
}

/// A token bucket, represented by the time at which the next request may start.
struct TokenBucket {
    next: Instant,
}

impl TokenBucket {
    /// Returns when the next request may start. Up to `saved` of past idle time is credited, which allows a burst.
    fn next_start(&self, now: Instant, saved: Duration) -> Instant {
        self.next.max(now.checked_sub(saved).unwrap_or(now))
    }
}

/// Rounds `at` down to a multiple of `RELEASE_INTERVAL`. Returns `None` if that time has already passed. The multiples
/// are aligned to the wall clock, so that nodes with synchronized clocks resume their delayed requests together.
fn tick(at: Instant, now: Instant) -> Option<Instant> {
    let since = (unix_time() + at.saturating_duration_since(now)).as_nanos() % RELEASE_INTERVAL.as_nanos();
    at.checked_sub(Duration::from_nanos(since as u64))
        .filter(|tick| *tick > now)
}

impl KeyspaceThrottle {
    /// Creates a throttle without a rate limit. Throttling starts once it has [joined](super::FairScheduler::join) a
    /// scheduler.
    #[must_use]
    pub fn new(registry: &Registry) -> KeyspaceThrottle {
        let now = Instant::now();
        KeyspaceThrottle(Arc::new(ThrottleState {
            concurrency: AtomicU64::new(0),
            peak_concurrency: AtomicU64::new(0),
            begun: AtomicU64::new(0),
            admitted_requests: AtomicU64::new(0),
            finished_requests: AtomicU64::new(0),
            pace: AtomicU64::new(0),
            throttle_bucket: Mutex::new(TokenBucket { next: now }),
            limit: AtomicU32::new(0),
            writes: Mutex::new(TokenBucket { next: now }),
            metrics: ThrottleMetrics::new(registry),
        }))
    }

    pub(super) fn account(&self) -> Weak<ThrottleState> {
        Arc::downgrade(&self.0)
    }

    /// Sets the keyspace's limit on writes per second.
    pub fn limit_writes(&self, limit: Option<u32>) {
        self.0.limit.store(limit.unwrap_or(0), Ordering::Relaxed);
    }

    /// Charges the writes that other nodes admitted in a chosen slot to the rate limit, because the limit applies to
    /// the whole cluster.
    pub(crate) fn count_remote_writes(&self, value: &Value, me: NodeId) {
        if let (Some(limit), Value::Commands(batch)) = (self.0.limit(), value) {
            let foreign = batch.iter().filter(|command| command.id.origin != me);
            let writes = foreign.filter(|command| Command::is_limited_write(&command.payload));
            self.0.spend(writes.count() as f64 / limit, Instant::now());
        }
    }

    /// Charges a write to the rate limit without delaying or rejecting it. This is for writes such as the release of a
    /// lock. The other nodes charge the write when it is chosen.
    pub fn count_write(&self) {
        if let Some(limit) = self.0.limit() {
            self.0.spend(1.0 / limit, Instant::now());
        }
    }

    /// Waits until a request may start. `time` is the request's whole timeout.
    ///
    /// # Errors
    /// Returns [`RequestError::Refused`] if the keyspace is so far above its write rate limit that the request would
    /// wait too long. Throttling alone never rejects a request.
    pub async fn admit(&self, cost: RequestCost, time: Duration) -> Result<AdmissionPermit<'_>, RequestError> {
        let account = &*self.0;
        let mut remaining = time;
        if let (RequestCost::Write(_), Some(limit)) = (cost, account.limit()) {
            let at = account.reserve_write(limit, MAX_DELAY.min(time / 2), Instant::now())?;
            remaining = remaining.saturating_sub(account.delay_until(DelayReason::RateLimited, at).await);
        }
        let units = cost.units().max(WRITE_UNITS);
        let before = account.concurrency.fetch_add(units, Ordering::Relaxed);
        account.peak_concurrency.fetch_max(before + units, Ordering::Relaxed);
        let mut turn = AdmissionPermit {
            account,
            units,
            is_admitted: false,
            remaining,
        };
        if let pace @ 1.. = account.pace.load(Ordering::Relaxed) {
            let at = account.reserve_throttled(
                cost.units() as f64 / pace as f64,
                MAX_DELAY.min(remaining / 4),
                Instant::now(),
            );
            turn.remaining = remaining.saturating_sub(account.delay_until(DelayReason::Throttled, at).await);
        }
        account.begun.fetch_add(cost.units(), Ordering::Relaxed);
        account.admitted_requests.fetch_add(1, Ordering::Relaxed);
        turn.is_admitted = true;
        Ok(turn)
    }
}

impl ThrottleState {
    fn limit(&self) -> Option<f64> {
        NonZeroU32::new(self.limit.load(Ordering::Relaxed)).map(|limit| limit.get().into())
    }

    /// Reserves one write under the rate limit, and returns when it may start.
    fn reserve_write(&self, limit: f64, timeout: Duration, now: Instant) -> Result<Instant, RequestError> {
        let mut writes = self.writes.lock();
        let at = writes.next_start(now, BURST_WINDOW);
        if at > now + timeout {
            self.metrics.refused();
            return Err(RequestError::Refused(RejectionReason::Overloaded));
        }
        writes.next = at + Duration::from_secs_f64(1.0 / limit);
        Ok(at)
    }

    /// Uses up `seconds` worth of the rate limit without waiting.
    fn spend(&self, seconds: f64, now: Instant) {
        let mut writes = self.writes.lock();
        let next = writes.next_start(now, BURST_WINDOW) + Duration::from_secs_f64(seconds);
        // Cap the debt, because a node that is catching up applies the writes of a long period all at once.
        writes.next = next.min(now + 2 * MAX_DELAY).max(writes.next);
    }

    /// Reserves `seconds` worth of the throttled rate, and returns when the request may start.
    fn reserve_throttled(&self, seconds: f64, timeout: Duration, now: Instant) -> Instant {
        let mut throttle_bucket = self.throttle_bucket.lock();
        let at = throttle_bucket.next_start(now, RELEASE_INTERVAL).min(now + MAX_DELAY);
        throttle_bucket.next = at + Duration::from_secs_f64(seconds);
        at.min(now + timeout)
    }

    /// Sleeps until `at`, rounded down by `tick`, and returns the length of the delay.
    async fn delay_until(&self, why: DelayReason, at: Instant) -> Duration {
        let now = Instant::now();
        let Some(until) = tick(at, now) else {
            return Duration::ZERO;
        };
        let wait = until - now;
        self.metrics.held(why, wait);
        // The timer is boxed so that it does not enlarge the future of every request.
        Box::pin(sleep_until(until)).await;
        wait
    }

    pub(super) fn set_pace(&self, pace: Option<f64>) {
        self.pace.store(pace.map_or(0, |pace| pace as u64), Ordering::Relaxed);
    }

    /// Returns the peak concurrency and the admitted work units since the last call.
    pub(super) fn take_demand(&self) -> (u64, u64) {
        let largest = self
            .peak_concurrency
            .swap(self.concurrency.load(Ordering::Relaxed), Ordering::Relaxed);
        (largest, self.begun.swap(0, Ordering::Relaxed))
    }
}

/// Calls `action`. Returns its result, and whether an admitted request of `keyspaces` was running at any time during
/// the call.
pub(super) fn detect_running_requests<T>(keyspaces: &[Arc<ThrottleState>], action: impl FnOnce() -> T) -> (T, bool) {
    let total = |counter: fn(&ThrottleState) -> &AtomicU64| -> u64 {
        let counts = keyspaces.iter().map(|state| counter(state).load(Ordering::Relaxed));
        counts.sum()
    };
    let finished_before = total(|state| &state.finished_requests);
    let result = action();
    (result, total(|state| &state.admitted_requests) > finished_before)
}

impl Drop for AdmissionPermit<'_> {
    fn drop(&mut self) {
        self.account.concurrency.fetch_sub(self.units, Ordering::Relaxed);
        if self.is_admitted {
            self.account.finished_requests.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    const LIMIT: f64 = 512.0;

    /// Returns how many of a large burst of writes are admitted, at once or after a delay.
    fn admitted(share: &KeyspaceThrottle, now: Instant) -> usize {
        let writes = (0..5000).map(|_| share.0.reserve_write(LIMIT, MAX_DELAY, now));
        writes.flatten().inspect(|at| assert!(*at <= now + MAX_DELAY)).count()
    }

    #[test]
    fn a_limit_delays_writes_then_refuses_them_and_counts_those_of_other_nodes() {
        let share = KeyspaceThrottle::new(&Registry::new());
        let begun = Instant::now();
        let second = |number: u32| begun + MAX_DELAY * number;
        assert_eq!(
            admitted(&share, second(60)),
            512 + 52,
            "an idle minute saves only a burst"
        );
        assert_eq!(admitted(&share, second(61)), 512);
        share.0.spend(384.0 / LIMIT, second(62));
        assert_eq!(admitted(&share, second(62)), 128);
        share.0.spend(3600.0, second(63));
        assert_eq!((admitted(&share, second(63)), admitted(&share, second(65))), (0, 513));
    }

    #[test]
    fn throttling_follows_the_rate_up_to_the_maximum_delay() {
        let share = KeyspaceThrottle::new(&Registry::new());
        let now = Instant::now() + MAX_DELAY;
        let turns: Vec<Instant> = (0..5000)
            .map(|_| share.0.reserve_throttled(0.001, MAX_DELAY / 2, now))
            .collect();
        assert_eq!(turns[323] - turns[23], Duration::from_millis(300));
        assert_eq!((turns[23], turns[4999]), (now, now + MAX_DELAY / 2));
        let later = now + 2 * MAX_DELAY;
        assert!(
            share.0.reserve_throttled(0.001, MAX_DELAY, later) <= later,
            "no debt stays"
        );
    }

    #[tokio::test]
    async fn import_pages_are_throttled_but_not_rate_limited() {
        let share = KeyspaceThrottle::new(&Registry::new());
        share.limit_writes(Some(1));
        share.0.set_pace(Some(10_000.0));
        let (begun, writes) = (Instant::now(), share.0.writes.lock().next);
        for cost in [
            RequestCost::Page {
                keys: 900,
                bytes: 100 * UNIT_BYTES,
            },
            RequestCost::Comparison(1000 * KEYS_PER_UNIT),
        ] {
            drop(
                share
                    .admit(cost, 4 * MAX_DELAY)
                    .await
                    .expect("throttling never rejects"),
            );
        }
        assert_eq!(share.0.take_demand().1, 2000);
        let paced = Duration::from_millis(200);
        assert!(
            share.0.throttle_bucket.lock().next >= begun + paced - RELEASE_INTERVAL,
            "the next work waits for both"
        );
        assert_eq!(share.0.writes.lock().next, writes);
    }

    #[tokio::test]
    async fn a_request_is_running_from_its_admission_until_it_finishes() {
        let share = KeyspaceThrottle::new(&Registry::new());
        let keyspaces = [KeyspaceThrottle::new(&Registry::new()).0, share.0.clone()];
        let is_running = || detect_running_requests(&keyspaces, || ()).1;
        let mut context = Context::from_waker(Waker::noop());
        let mut poll_once = |timeout| pin!(share.admit(RequestCost::Read, timeout)).poll(&mut context);

        let permit = poll_once(MAX_DELAY);
        assert!(is_running());
        assert!(detect_running_requests(&keyspaces, || drop(permit)).1);
        assert!(!is_running());
        let short_request = || drop(poll_once(MAX_DELAY));
        assert!(detect_running_requests(&keyspaces, short_request).1);

        share.0.set_pace(Some(1.0));
        share.0.throttle_bucket.lock().next = Instant::now() + 3600 * MAX_DELAY;
        let (cancelled, ran) = detect_running_requests(&keyspaces, || poll_once(4 * MAX_DELAY));
        assert_eq!(ran, cancelled.is_ready(), "a delayed request is not running");
        drop(cancelled);
        share.0.set_pace(None);
        let _permit = poll_once(MAX_DELAY);
        assert!(is_running(), "a cancelled request does not count as finished");
    }

    #[tokio::test]
    async fn requests_count_as_concurrent_work_until_they_finish() {
        let share = KeyspaceThrottle::new(&Registry::new());
        let read = share.admit(RequestCost::Read, MAX_DELAY).await;
        drop(share.admit(RequestCost::Write(10 * UNIT_BYTES), MAX_DELAY).await);
        assert_eq!(share.0.take_demand(), (2 * WRITE_UNITS + 10, WRITE_UNITS + 11));
        drop(read);
        assert_eq!([(); 2].map(|()| share.0.take_demand()), [(WRITE_UNITS, 0), (0, 0)]);
    }
}
