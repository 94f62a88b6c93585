//! The table of requests that wait for a response.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use foldhash::HashMap;
use parking_lot::{Mutex, MutexGuard};
use paxos::effect::Input;
use paxos::{CommandId, Outcome, RequestId};
use storage::machine::reply::CommandResult;
use storage::machine::{DeferredReads, ReadDelegate};
use tokio::sync::{Notify, oneshot};

/// The response to a waiting request.
#[derive(Debug)]
pub enum CoreResponse {
    /// The command was applied. Its reply lacks the keys of the deferred reads, if there are any.
    Applied(CommandResult, Option<Box<DeferredReads>>),
    /// The core's outcome: for example, a read may be served, or the request failed.
    Outcome(Outcome),
}

/// The number of shards. Requests are registered and completed on different threads, and consecutive requests use
/// different locks.
const SHARDS: usize = 16;

type RequestShard = HashMap<RequestId, Waiter>;

struct Waiter {
    sender: oneshot::Sender<CoreResponse>,
    /// Whether the caller executes the reads of its command itself.
    defers_reads: bool,
    reads: Option<Box<DeferredReads>>,
}

/// The table of waiting requests. Dropping or closing it fails all of them.
#[derive(Default)]
pub struct PendingRequests {
    shards: [Mutex<RequestShard>; SHARDS],
    closed: AtomicBool,
    /// The requests whose callers have gone. The driver takes these whenever it takes new requests, so the capacity of
    /// its inbox bounds them.
    cancelled: Mutex<Vec<RequestId>>,
    has_cancelled: Notify,
}

impl PendingRequests {
    /// Registers a request. If the table is closed, the waiter fails at once.
    pub(super) fn register(waiters: &Arc<PendingRequests>, id: RequestId, defers_reads: bool) -> PendingRequest {
        let (sender, receiver) = oneshot::channel();
        let waiter = Waiter {
            sender,
            defers_reads,
            reads: None,
        };

        // Read the flag under the shard's lock. `close` sets the flag before it takes that lock, so either this code
        // sees the flag or `close` sees the new entry.
        let mut shard = waiters.shard(id);
        if !waiters.closed.load(Ordering::SeqCst) {
            let earlier = shard.insert(id, waiter);
            assert!(earlier.is_none(), "request {} is registered twice", id.0);
        }
        drop(shard);

        PendingRequest {
            id,
            receiver,
            waiters: waiters.clone(),
            answered: false,
        }
    }

    /// Completes a request whose command the applier has applied.
    pub fn applied(&self, id: RequestId, applied: CommandResult) {
        self.answer(id, |reads| CoreResponse::Applied(applied, reads));
    }

    /// Returns whether a client still waits for this request.
    #[must_use]
    pub fn is_waiting(&self, id: RequestId) -> bool {
        self.shard(id).contains_key(&id)
    }

    /// X6: returns the unanswered requests whose callers have gone since the last call.
    pub(crate) fn take_cancelled(&self) -> Vec<RequestId> {
        std::mem::take(&mut self.cancelled.lock())
    }

    /// X6: returns whether `request` is a write whose caller has gone before the core has seen it.
    pub(crate) fn is_cancelled_write(&self, request: &Input) -> bool {
        matches!(request, Input::Propose { id, .. } | Input::Reconfigure { id, .. } if !self.is_waiting(*id))
    }

    /// Waits until a caller has gone.
    pub(crate) async fn wait_for_cancellation(&self) {
        self.has_cancelled.notified().await;
    }

    /// Completes a request with the core's outcome.
    pub fn outcome(&self, id: RequestId, outcome: Outcome) {
        self.answer(id, |_| CoreResponse::Outcome(outcome));
    }

    /// Fails all pending and future requests, because the node is stopping.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        for shard in &self.shards {
            shard.lock().clear();
        }
    }

    /// The number of waiting requests.
    #[must_use]
    pub fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    /// Whether no request waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| shard.lock().is_empty())
    }

    fn answer(&self, id: RequestId, answer: impl FnOnce(Option<Box<DeferredReads>>) -> CoreResponse) {
        // Remove the entry first, so that the waker runs without the lock.
        let waiting = self.shard(id).remove(&id);
        if let Some(Waiter { sender, reads, .. }) = waiting {
            // The client may have just disconnected.
            let _ = sender.send(answer(reads));
        }
    }

    fn shard(&self, id: RequestId) -> MutexGuard<'_, RequestShard> {
        self.shards[id.0 as usize % SHARDS].lock()
    }
}

impl ReadDelegate for PendingRequests {
    /// If the client has gone, the reads are deferred and then dropped.
    fn defers(&self, id: CommandId) -> bool {
        let id = RequestId(id.sequence);
        self.shard(id).get(&id).is_none_or(|waiter| waiter.defers_reads)
    }

    fn accept(&self, id: CommandId, reads: DeferredReads) {
        let id = RequestId(id.sequence);
        if let Some(waiter) = self.shard(id).get_mut(&id) {
            waiter.reads = Some(Box::new(reads));
        }
    }
}

/// A request's entry in the table of waiting requests. Dropping it cancels the request.
pub(super) struct PendingRequest {
    pub(super) id: RequestId,
    receiver: oneshot::Receiver<CoreResponse>,
    waiters: Arc<PendingRequests>,
    answered: bool,
}

impl PendingRequest {
    /// Waits for the response. Returns `None` if the node is stopping.
    pub(super) async fn answer(&mut self) -> Option<CoreResponse> {
        let answer = (&mut self.receiver).await.ok();
        self.answered = true;
        answer
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        if self.answered {
            return;
        }

        // X6: if the entry is still there, the core may still have the request, and must stop sending it.
        let was_waiting = self.waiters.shard(self.id).remove(&self.id).is_some();
        if was_waiting {
            self.waiters.cancelled.lock().push(self.id);
            self.waiters.has_cancelled.notify_one();
        }
    }
}
