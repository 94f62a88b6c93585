//! The table of requests that wait for a response.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use paxos::{Outcome, RequestId};
use storage::machine::CommandResult;
use tokio::sync::oneshot;

/// The response to a waiting request.
#[derive(Debug)]
pub enum Answer {
    /// The command was applied.
    Applied(CommandResult),
    /// The core's outcome: for example, a read may be served, or the request failed.
    Outcome(Outcome),
}

/// The number of shards. Requests are registered and completed on different threads, and consecutive requests use
/// different locks.
const SHARDS: usize = 16;

type Shard = HashMap<RequestId, oneshot::Sender<Answer>>;

/// The table of waiting requests. Dropping or closing it fails all of them.
#[derive(Default)]
pub struct Waiters {
    shards: [Mutex<Shard>; SHARDS],
    closed: AtomicBool,
}

impl Waiters {
    /// Registers a request. If the table is closed, the waiter fails at once.
    pub(super) fn register(waiters: &Arc<Waiters>, id: RequestId) -> Waiter {
        let (sender, receiver) = oneshot::channel();
        let mut shard = waiters.shard(id);
        // Read under the shard's lock, which `close` takes after setting the flag, so no waiter is missed.
        if !waiters.closed.load(Ordering::SeqCst) {
            let earlier = shard.insert(id, sender);
            assert!(earlier.is_none(), "request {} is registered twice", id.0);
        }
        drop(shard);
        Waiter {
            id,
            receiver,
            waiters: waiters.clone(),
            answered: false,
        }
    }

    /// Completes a request whose command the applier has applied.
    pub fn applied(&self, id: RequestId, applied: CommandResult) {
        self.answer(id, Answer::Applied(applied));
    }

    /// Returns whether a client still waits for this request.
    #[must_use]
    pub fn is_waiting(&self, id: RequestId) -> bool {
        self.shard(id).contains_key(&id)
    }

    /// Completes a request with the core's outcome.
    pub fn outcome(&self, id: RequestId, outcome: Outcome) {
        self.answer(id, Answer::Outcome(outcome));
    }

    /// Fails all pending and future requests, because the node is stopping.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        for shard in &self.shards {
            lock(shard).clear();
        }
    }

    /// The number of waiting requests.
    #[must_use]
    pub fn len(&self) -> usize {
        self.shards.iter().map(|shard| lock(shard).len()).sum()
    }

    /// Whether no request waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn answer(&self, id: RequestId, answer: Answer) {
        // Remove the entry first, so that the waker runs without the lock.
        let waiting = self.shard(id).remove(&id);
        if let Some(sender) = waiting {
            // The client may have just disconnected.
            let _ = sender.send(answer);
        }
    }

    fn shard(&self, id: RequestId) -> MutexGuard<'_, Shard> {
        lock(&self.shards[id.0 as usize % SHARDS])
    }
}

/// Locks a shard. Poisoning is ignored, because the map stays valid after a panic.
fn lock(shard: &Mutex<Shard>) -> MutexGuard<'_, Shard> {
    shard.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The registration of one request, removed when this is dropped.
pub(super) struct Waiter {
    id: RequestId,
    receiver: oneshot::Receiver<Answer>,
    waiters: Arc<Waiters>,
    answered: bool,
}

impl Waiter {
    /// Waits for the response. Returns `None` if the node is stopping.
    pub(super) async fn answer(&mut self) -> Option<Answer> {
        let answer = (&mut self.receiver).await.ok();
        self.answered = true;
        answer
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if !self.answered {
            self.waiters.shard(self.id).remove(&self.id);
        }
    }
}
