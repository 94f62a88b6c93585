//! Sends the lease requests of this node's clients to the leader, in batches.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use paxos::{UnknownOutcome, TimeToLive, RejectionReason, RenewalResult};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::question::{LeaseQuestion, decode_left, decode_renewals, seconds};
use crate::metrics::LeaseMetrics;
use crate::requests::{Failure, Requests};

/// Maximum number of keep-alives in one message.
const BATCH: usize = 1024;

/// Maximum number of waiting keep-alives; further ones are refused.
const WAITING: usize = 32 << 10;

/// Maximum number of messages in flight.
const AT_ONCE: usize = 64;

/// Minimum time between two messages, so that keep-alives are batched.
const SPACING: Duration = Duration::from_millis(2);

/// The delay before retrying a query that the leader could not answer yet.
const LATER: Duration = Duration::from_millis(50);

/// A keep-alive request and the channel for its response.
struct KeepAlive {
    lease: i64,
    tell: oneshot::Sender<Result<Option<i64>, Failure>>,
}

/// Forwards keep-alives and TTL queries to the leader. Cheap to clone.
#[derive(Clone)]
pub struct LeaseClient {
    requests: Requests,
    waiting: mpsc::Sender<KeepAlive>,
    patience: Duration,
    metrics: LeaseMetrics,
}

impl LeaseClient {
    /// Starts the batching task. Keep-alives succeed or fail within `timeout`. Must be called within the tokio runtime.
    #[must_use]
    pub fn open(requests: Requests, patience: Duration, metrics: LeaseMetrics) -> LeaseClient {
        let (sender, waiting) = mpsc::channel(WAITING);
        tokio::spawn(carry(requests.clone(), waiting, patience));
        LeaseClient {
            requests,
            waiting: sender,
            patience,
            metrics,
        }
    }

    /// Renews a lease. Returns its TTL in seconds, or `None` if the lease does not exist.
    ///
    /// # Errors
    /// After any [`RequestError`], the lease may or may not have been renewed.
    pub async fn keep_alive(&self, lease: i64) -> Result<Option<i64>, Failure> {
        let (tell, told) = oneshot::channel();
        let answer = match self.waiting.try_send(KeepAlive { lease, tell }) {
            Ok(()) => told.await.unwrap_or(Err(Failure::Stopping)),
            Err(mpsc::error::TrySendError::Full(_)) => Err(Failure::Refused(RejectionReason::Overloaded)),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(Failure::Stopping),
        };
        self.metrics.keep_alive(&answer);
        answer
    }

    /// Returns the granted and the remaining TTL of a lease in seconds, or `None` if the lease does not exist.
    pub async fn left(&self, lease: i64, deadline: Duration) -> Result<Option<(i64, i64)>, Failure> {
        let end = Instant::now() + deadline.min(self.patience);
        loop {
            let question = LeaseQuestion::Left(lease).encode();
            let answer = self.requests.ask(question, remaining(end)?).await?;
            match decode_left(&answer) {
                Some(TimeToLive::TimeToLive { ttl, left }) => return Ok(Some((seconds(ttl), seconds(left)))),
                Some(TimeToLive::Unknown) => return Ok(None),
                Some(TimeToLive::Later) | None => sleep(LATER).await,
            }
        }
    }
}

/// Returns the time until `end`, or a timeout error if it has passed.
fn remaining(end: Instant) -> Result<Duration, Failure> {
    match end.saturating_duration_since(Instant::now()) {
        Duration::ZERO => Err(Failure::Unknown(UnknownOutcome::TimedOut)),
        left => Ok(left),
    }
}

/// Collects the waiting keep-alives into batches and sends them to the leader.
async fn carry(requests: Requests, mut waiting: mpsc::Receiver<KeepAlive>, patience: Duration) {
    let room = Arc::new(Semaphore::new(AT_ONCE));
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, BATCH).await > 0 {
        let Ok(place) = room.clone().acquire_owned().await else {
            return;
        };
        let renewal = renew(requests.clone(), std::mem::take(&mut batch), patience);
        tokio::spawn(async move {
            renewal.await;
            drop(place);
        });
        sleep(SPACING).await;
    }
}

/// Retries until every keep-alive in the batch is answered or the timeout expires. Several keep-alives for one lease
/// each get a response.
async fn renew(requests: Requests, batch: Vec<KeepAlive>, patience: Duration) {
    let end = Instant::now() + patience;
    let mut clients: HashMap<i64, Vec<oneshot::Sender<_>>> = HashMap::with_capacity(batch.len());
    for KeepAlive { lease, tell } in batch {
        clients.entry(lease).or_default().push(tell);
    }
    while !clients.is_empty() {
        let leases: Vec<i64> = clients.keys().copied().collect();
        let answered = match remaining(end) {
            Ok(left) => requests.ask(LeaseQuestion::Renew(leases.clone()).encode(), left).await,
            Err(failure) => Err(failure),
        };
        let answer = match answered {
            Ok(answer) => decode_renewals(&answer).unwrap_or_default(),
            Err(failure) => {
                for tell in clients.into_values().flatten() {
                    // The client may have disconnected.
                    let _ = tell.send(Err(failure));
                }
                return;
            }
        };
        for (lease, renewal) in leases.into_iter().zip(answer) {
            let ttl = match renewal {
                RenewalResult::Renewed { ttl } => Some(seconds(ttl)),
                RenewalResult::Unknown => None,
                RenewalResult::Later => continue,
            };
            for tell in clients.remove(&lease).into_iter().flatten() {
                let _ = tell.send(Ok(ttl));
            }
        }
        if !clients.is_empty() {
            sleep(LATER).await;
        }
    }
}
