//! Numbers a request, queues it for the core, and waits for its response.
//!
//! Numbering a request, registering its waiter and queueing its input happen under one lock. So commands reach the core
//! in the order of their numbers, without gaps (X1). If the queue is full, the request is rejected at once.
//!
//! Installing a snapshot starts a new core with a new inbox. Requests that arrive in between wait for the new inbox,
//! and idempotent requests are resubmitted to it.

use std::sync::Arc;
use std::time::Duration;

use paxos::effect::Input;
use paxos::{Outcome, RejectionReason, RequestId, Time, UnknownOutcome};
use status::NodeStatus;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

use super::request::CoreRequest;
use super::waiters::PendingRequest;
use super::{CoreResponse, PendingRequests, RequestError, RequestHandle, RequestInbox};

/// How long a request keeps waiting after the core's deadline. This gives the core time to report its own error, which
/// is more precise than a timeout.
const DEADLINE_GRACE: Duration = Duration::from_millis(75);

/// Everything that is needed to queue an input. One lock protects it all, so that inputs are queued in the order of
/// their sequence numbers.
pub(super) struct SubmitQueue {
    numbers: SequenceNumbers,
    inputs: mpsc::Sender<Input>,
    pub(super) waiters: Arc<PendingRequests>,
}

impl SubmitQueue {
    /// Creates a submission queue and the inbox that it feeds.
    pub(super) fn to_inbox(capacity: usize, status: watch::Sender<Arc<NodeStatus>>) -> (SubmitQueue, RequestInbox) {
        let (sender, inputs) = mpsc::channel(capacity);
        let waiters = Arc::new(PendingRequests::default());

        let queue = SubmitQueue {
            numbers: SequenceNumbers::default(),
            inputs: sender,
            waiters: waiters.clone(),
        };
        let inbox = RequestInbox {
            inputs,
            waiters,
            status,
        };
        (queue, inbox)
    }
}

/// The last sequence numbers of commands and of other requests. Commands are numbered separately, because the state
/// machine has to remember every gap in their numbers (X1).
#[derive(Default)]
pub(super) struct SequenceNumbers {
    commands: u64,
    others: u64,
}

impl SequenceNumbers {
    pub(super) fn next_command(&mut self) -> RequestId {
        self.commands += 1;
        RequestId(self.commands)
    }

    pub(super) fn next_other(&mut self) -> RequestId {
        self.others += 1;
        RequestId::non_command(self.others)
    }
}

/// A command that is queued for the core.
#[derive(Copy, Clone, Debug)]
pub struct Submission {
    /// Its sequence number.
    pub id: RequestId,
    /// When it was submitted.
    pub at: Time,
}

/// The deadline of a request, expressed both on the core's clock and on tokio's clock for the waiting client.
#[derive(Copy, Clone)]
pub(super) struct RequestDeadlines {
    pub(super) begun: Time,
    core: Time,
    client: Instant,
}

impl RequestHandle {
    /// Returns the deadlines of a request that starts now.
    pub(super) fn deadlines(&self, timeout: Duration) -> RequestDeadlines {
        let begun = self.shared.clock.now();
        RequestDeadlines {
            begun,
            core: begun + timeout,
            client: Instant::now() + timeout,
        }
    }

    /// Sends a request to the core, and waits for the response.
    pub(super) async fn call<R: CoreRequest>(
        &self,
        request: R,
        deadlines: RequestDeadlines,
    ) -> Result<R::Answer, RequestError> {
        let waiter = self.submit(request, deadlines).await?;
        wait::<R>(waiter, deadlines).await
    }

    /// Sends an idempotent request, and resends it to each new core until one responds.
    pub(super) async fn call_idempotent<R: CoreRequest + Clone>(
        &self,
        request: R,
        deadlines: RequestDeadlines,
    ) -> Result<R::Answer, RequestError> {
        loop {
            match self.call(request.clone(), deadlines).await {
                // Only the core has stopped, and the node starts another one.
                Err(RequestError::Stopping) if *self.shared.open.borrow() => {}
                answer => return answer,
            }
        }
    }

    /// Queues a request for the core. If the core is being replaced, waits for the new one.
    pub(super) async fn submit<R: CoreRequest>(
        &self,
        request: R,
        deadlines: RequestDeadlines,
    ) -> Result<PendingRequest, RequestError> {
        match self.try_enqueue(request, deadlines) {
            Ok(entered) => entered,
            // This case is rare, so its future is boxed instead of enlarging that of every request.
            Err(request) => Box::pin(self.enqueue_later(request, deadlines)).await,
        }
    }

    /// Queues a request. If there is no core, returns the request in `Err`.
    fn try_enqueue<R: CoreRequest>(
        &self,
        request: R,
        deadlines: RequestDeadlines,
    ) -> Result<Result<PendingRequest, RequestError>, R> {
        let mut queue = self.shared.queue.lock();
        let SubmitQueue {
            numbers,
            inputs,
            waiters,
        } = &mut *queue;

        // X1: a number is taken only once the queue has room, so that a rejected command leaves no gap.
        let permit = match inputs.try_reserve() {
            Ok(permit) => permit,
            Err(TrySendError::Full(())) => return Ok(Err(RequestError::Refused(RejectionReason::Overloaded))),
            Err(TrySendError::Closed(())) => return Err(request),
        };
        let id = R::NUMBER(numbers);

        // X6: the waiter comes first, because the driver treats a write without one as cancelled.
        let waiter = PendingRequests::register(waiters, id, R::DEFERS_READS);
        permit.send(request.input(id, deadlines.core));
        Ok(Ok(waiter))
    }

    /// Waits for the next inbox, and queues the request there.
    async fn enqueue_later<R: CoreRequest>(
        &self,
        mut request: R,
        deadlines: RequestDeadlines,
    ) -> Result<PendingRequest, RequestError> {
        let Ok(_place) = self.shared.early.try_acquire() else {
            return Err(RequestError::Refused(RejectionReason::Overloaded));
        };

        let mut open = self.shared.open.subscribe();
        while *open.borrow_and_update() {
            request = match self.try_enqueue(request, deadlines) {
                Ok(entered) => return entered,
                Err(request) => request,
            };

            // X2: no core has seen the request, so this timeout is a rejection and not an unknown outcome.
            if timeout_at(deadlines.client, open.changed()).await.is_err() {
                return Err(RequestError::Refused(RejectionReason::NoLeader));
            }
        }
        Err(RequestError::Stopping)
    }
}

/// X2: waits for the response to a queued request. Without a response, its outcome is unknown.
pub(super) async fn wait<R: CoreRequest>(
    mut waiter: PendingRequest,
    until: RequestDeadlines,
) -> Result<R::Answer, RequestError> {
    match timeout_at(until.client + DEADLINE_GRACE, waiter.answer()).await {
        Ok(Some(CoreResponse::Outcome(Outcome::Refused(refusal)))) => Err(RequestError::Refused(refusal)),
        Ok(Some(CoreResponse::Outcome(Outcome::Unknown(doubt)))) => Err(RequestError::Unknown(doubt)),
        Ok(Some(answer)) => match R::read(answer) {
            Ok(answer) => Ok(answer),
            Err(other) => panic!("the core has answered a {} with {other:?}", std::any::type_name::<R>()),
        },
        Ok(None) => Err(RequestError::Stopping),
        Err(_elapsed) => Err(RequestError::Unknown(UnknownOutcome::TimedOut)),
    }
}
