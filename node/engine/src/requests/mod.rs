//! Passes requests from the client API to the core. Each call gets exactly one response.
//!
//! ```text
//! api ── propose, read_barrier ──▶ handle ──── Input ──▶ driver ──▶ core
//!          ▲                          │ waiter                        │
//!          └───────── response ───── waiters ◀── applier (commands) ◀─┤
//!                                       ▲────── driver (refusals) ◀───┘
//! ```
//!
//! Numbering a request, registering its waiter and queueing its input happen under one lock. So commands reach the core
//! in the order of their numbers, without gaps (X1). If the queue is full, the request is rejected at once. If a client
//! disconnects, the future and its waiter are dropped. The command is then not sent again (X6), but may still be
//! executed.
//!
//! Installing a snapshot starts a new core with a new inbox. Requests that arrive in between wait for the new inbox,
//! and idempotent requests are resubmitted to it.
//!
//! Commands are not retried here. The core sends a command to each new leader until its deadline; after an unknown
//! outcome, the client must decide.

mod advice;
mod assessor;
mod change_filter;
mod change_lock;
mod error;
mod readiness;
mod removals;
mod request;
mod transfer;
mod waiters;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use paxos::effect::Input;
use paxos::{Outcome, RejectionReason, RequestId, RiskWaivers, Slot, Time, UnknownOutcome};
use quorum::{Configuration, Epoch};
use storage::machine::DeferredReads;
use storage::machine::reply::CommandResult;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout_at};

use assessor::AssessorLink;
pub use assessor::{AssessedChange, AssessmentFuture, ChangeAssessor, LockFuture, ReleaseFuture};
pub use change_filter::ChangeFilter;
pub use change_lock::{ChangeLock, ConfirmedLock};
pub use error::RequestError;
pub(crate) use readiness::decode_vote_check;
use removals::RemovalRecorder;
use request::{CoreRequest, LeaderQuery, ProposeRequest, ReadBarrier, ReconfigureRequest};
pub use transfer::TransferError;
use waiters::PendingRequest;
pub use waiters::{CoreResponse, PendingRequests};

use base::clock::Clock;
use status::NodeStatus;

use crate::usage::traffic::TrafficSampler;

/// How long a request keeps waiting after the core's deadline. This gives the core time to report its own error, which
/// is more precise than a timeout.
const DEADLINE_GRACE: Duration = Duration::from_millis(75);

/// The handle through which the API submits requests to a log. Cheap to clone.
#[derive(Clone)]
pub struct RequestHandle {
    shared: Arc<RequestHandleInner>,
}

struct RequestHandleInner {
    clock: Clock,
    /// The maximum number of requests that wait for the driver or for an inbox.
    capacity: usize,
    queue: Mutex<SubmitQueue>,
    /// Signals each new inbox. The value becomes false when the node stops, so that no further inbox will be opened.
    open: watch::Sender<bool>,
    /// Permits for requests that wait for an inbox.
    early: Semaphore,
    status: watch::Sender<Arc<NodeStatus>>,
    change_filter: OnceLock<ChangeFilter>,
    /// Set only in the log of `default`.
    removal_recorder: OnceLock<RemovalRecorder>,
    assessor: OnceLock<AssessorLink>,
    traffic: Arc<TrafficSampler>,
}

/// Everything that is needed to queue an input. One lock protects it all, so that inputs are queued in the order of
/// their sequence numbers.
struct SubmitQueue {
    numbers: SequenceNumbers,
    inputs: mpsc::Sender<Input>,
    waiters: Arc<PendingRequests>,
}

impl SubmitQueue {
    /// Creates a submission queue and the inbox that it feeds.
    fn to_inbox(capacity: usize, status: watch::Sender<Arc<NodeStatus>>) -> (SubmitQueue, RequestInbox) {
        let (sender, inputs) = mpsc::channel(capacity);
        let waiters = Arc::new(PendingRequests::default());
        let gate = SubmitQueue {
            numbers: SequenceNumbers::default(),
            inputs: sender,
            waiters: waiters.clone(),
        };
        let inbox = RequestInbox {
            inputs,
            waiters,
            status,
        };
        (gate, inbox)
    }
}

/// The last sequence numbers of commands and of other requests, which are numbered separately.
#[derive(Default)]
struct SequenceNumbers {
    commands: u64,
    next_other: u64,
}

impl SequenceNumbers {
    fn next_command(&mut self) -> RequestId {
        self.commands += 1;
        RequestId(self.commands)
    }

    fn next_other(&mut self) -> RequestId {
        self.next_other += 1;
        RequestId::non_command(self.next_other)
    }
}

/// The deadline of a request, expressed both on the core's clock and on tokio's clock for the waiting client.
#[derive(Copy, Clone)]
struct RequestDeadlines {
    core: Time,
    client: Instant,
}

/// A configuration change that was chosen and is valid, so that it will take effect.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    /// The epoch of the new configuration.
    pub epoch: Epoch,
    /// The slot in which the change was chosen.
    pub slot: Slot,
    /// The first slot that the new configuration governs.
    pub from: Slot,
}

/// The driver's side of a [`RequestHandle`].
pub struct RequestInbox {
    /// Requests in ascending order of their numbers.
    pub inputs: mpsc::Receiver<Input>,
    /// The waiting requests; the applier and the driver answer them.
    pub waiters: Arc<PendingRequests>,
    /// The channel for the status.
    pub status: watch::Sender<Arc<NodeStatus>>,
}

/// Creates a request handle and its inbox. At most `capacity` requests wait for the driver; further ones are rejected
/// as overload.
#[must_use]
pub fn open(clock: Clock, capacity: usize, status: NodeStatus) -> (RequestHandle, RequestInbox) {
    let status = watch::Sender::new(Arc::new(status));
    let (queue, inbox) = SubmitQueue::to_inbox(capacity, status.clone());
    let shared = Arc::new(RequestHandleInner {
        clock,
        capacity,
        queue: Mutex::new(queue),
        open: watch::Sender::new(true),
        early: Semaphore::new(capacity),
        status,
        change_filter: OnceLock::new(),
        removal_recorder: OnceLock::new(),
        assessor: OnceLock::new(),
        traffic: Arc::default(),
    });
    (RequestHandle { shared }, inbox)
}

impl RequestHandle {
    /// Opens an inbox for the next core. The previous inbox must be dropped, and its waiters closed.
    #[must_use]
    pub fn open_inbox(&self) -> RequestInbox {
        let (queue, inbox) = SubmitQueue::to_inbox(self.shared.capacity, self.shared.status.clone());
        *self.shared.queue.lock() = queue;
        self.shared.open.send_replace(true);
        inbox
    }

    /// Returns the sampler to which the API reports the requests of this log's clients.
    #[inline]
    #[must_use]
    pub fn traffic(&self) -> &Arc<TrafficSampler> {
        &self.shared.traffic
    }

    /// Fails all pending and future requests with [`RequestError::Stopping`].
    pub fn close(&self) {
        self.shared.open.send_replace(false);
        self.shared.queue.lock().waiters.close();
    }

    /// Proposes a command, and resolves when this node has applied it. `timeout` counts from now.
    ///
    /// # Errors
    /// After [`RequestError::Refused`] the command was certainly not executed. After [`RequestError::Unknown`] or
    /// [`RequestError::Stopping`] it may have been.
    pub async fn propose(&self, command: Bytes, timeout: Duration) -> Result<CommandResult, RequestError> {
        let (applied, _) = self
            .call(ProposeRequest::<false>(command), self.deadlines(timeout))
            .await?;
        Ok(applied)
    }

    /// Like [`RequestHandle::propose`] for a validated command, but leaves reading the keys of the reply to the caller.
    ///
    /// # Errors
    /// As [`RequestHandle::propose`].
    pub async fn propose_deferring_reads(
        &self,
        command: Bytes,
        timeout: Duration,
    ) -> Result<(CommandResult, Option<Box<DeferredReads>>), RequestError> {
        self.call(ProposeRequest::<true>(command), self.deadlines(timeout))
            .await
    }

    /// Waits until this node's state includes every write that was acknowledged before this call.
    ///
    /// # Errors
    /// As [`RequestHandle::propose`]; a read has no effect, so the difference between refused and unknown does not matter.
    pub async fn read_barrier(&self, timeout: Duration) -> Result<Slot, RequestError> {
        self.call_idempotent(ReadBarrier, self.deadlines(timeout)).await
    }

    /// Sends a query to the leader's node (K2). The query may be resent, so it must be idempotent.
    ///
    /// # Errors
    /// As [`RequestHandle::read_barrier`].
    pub async fn query_leader(&self, question: Bytes, timeout: Duration) -> Result<Bytes, RequestError> {
        self.call_idempotent(LeaderQuery(question), self.deadlines(timeout))
            .await
    }

    /// Changes the configuration, and resolves when the change is chosen and found valid. The caller must have
    /// assessed the change with `control`, because the core knows nothing of disks, permits and links.
    ///
    /// This takes no change lock. It is only for a log's controller and for a recovery, which have their own rules
    /// for concurrent changes. Every other caller uses [`ConfirmedLock::reconfigure`].
    ///
    /// # Errors
    /// As [`RequestHandle::propose`]. The request may be repeated, because its epoch identifies its predecessor (R2).
    pub async fn reconfigure_unlocked(
        &self,
        configuration: Configuration,
        waivers: RiskWaivers,
        timeout: Duration,
    ) -> Result<ConfigChange, RequestError> {
        if let Some(filter) = self.shared.change_filter.get() {
            filter.check(self, &configuration, timeout).await?;
        }
        let timeout = self.record_removals(&configuration, timeout).await?;
        self.call(ReconfigureRequest(configuration, waivers), self.deadlines(timeout))
            .await
    }

    /// Installs the filter that checks each configuration change before it is proposed.
    pub fn filter_changes(&self, filter: ChangeFilter) {
        // The result can be ignored, because the filter is set only once, when the log is opened.
        let _ = self.shared.change_filter.set(filter);
    }

    /// The node's status as the driver last published it.
    #[must_use]
    pub fn status(&self) -> Arc<NodeStatus> {
        self.shared.status.borrow().clone()
    }

    /// Waits until the node's status satisfies `wanted`.
    pub async fn wait_for_status(&self, wanted: impl Fn(&NodeStatus) -> bool) {
        let mut status = self.shared.status.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let _ = status.wait_for(|status| wanted(status)).await;
    }

    /// Returns the number of requests that have no response yet.
    #[must_use]
    pub fn waiting(&self) -> usize {
        let early = self.shared.capacity - self.shared.early.available_permits();
        self.shared.queue.lock().waiters.len() + early
    }

    /// Returns the deadlines of a request that starts now.
    fn deadlines(&self, timeout: Duration) -> RequestDeadlines {
        RequestDeadlines {
            core: self.shared.clock.now() + timeout,
            client: Instant::now() + timeout,
        }
    }

    /// Sends a request to the core, and waits for the response.
    async fn call<R: CoreRequest>(&self, request: R, deadlines: RequestDeadlines) -> Result<R::Answer, RequestError> {
        let waiter = self.submit(request, deadlines).await?;
        wait::<R>(waiter, deadlines).await
    }

    /// Sends an idempotent request, and resends it to each new core until one responds.
    async fn call_idempotent<R: CoreRequest + Clone>(
        &self,
        request: R,
        deadlines: RequestDeadlines,
    ) -> Result<R::Answer, RequestError> {
        loop {
            match self.call(request.clone(), deadlines).await {
                Err(RequestError::Stopping) if *self.shared.open.borrow() => {}
                answer => return answer,
            }
        }
    }

    /// Queues a request for the core. If the core is being replaced, waits for the new one.
    async fn submit<R: CoreRequest>(
        &self,
        request: R,
        deadlines: RequestDeadlines,
    ) -> Result<PendingRequest, RequestError> {
        match self.try_enqueue(request, deadlines) {
            Ok(entered) => entered,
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
        let permit = match inputs.try_reserve() {
            Ok(permit) => permit,
            Err(mpsc::error::TrySendError::Full(())) => {
                return Ok(Err(RequestError::Refused(RejectionReason::Overloaded)));
            }
            Err(mpsc::error::TrySendError::Closed(())) => return Err(request),
        };
        let id = R::NUMBER(numbers);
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
        let place = self.shared.early.try_acquire();
        let _place = place.map_err(|_full| RequestError::Refused(RejectionReason::Overloaded))?;
        let mut open = self.shared.open.subscribe();
        while *open.borrow_and_update() {
            request = match self.try_enqueue(request, deadlines) {
                Ok(entered) => return entered,
                Err(request) => request,
            };
            if timeout_at(deadlines.client, open.changed()).await.is_err() {
                return Err(RequestError::Refused(RejectionReason::NoLeader));
            }
        }
        Err(RequestError::Stopping)
    }
}

async fn wait<R: CoreRequest>(mut waiter: PendingRequest, until: RequestDeadlines) -> Result<R::Answer, RequestError> {
    match timeout_at(until.client + DEADLINE_GRACE, waiter.answer()).await {
        Ok(Some(CoreResponse::Outcome(Outcome::Refused(refusal)))) => Err(RequestError::Refused(refusal)),
        Ok(Some(CoreResponse::Outcome(Outcome::Unknown(doubt)))) => Err(RequestError::Unknown(doubt)),
        Ok(Some(answer)) => Ok(R::read(answer).expect("the core's response matches the request type")),
        Ok(None) => Err(RequestError::Stopping),
        Err(_elapsed) => Err(RequestError::Unknown(UnknownOutcome::TimedOut)),
    }
}

#[cfg(test)]
mod tests {
    use storage::machine::reply::Reply;
    use storage::machine::{PutReply, Revision};

    use super::*;

    const LONG_TIMEOUT: Duration = Duration::from_secs(60);

    fn applied(revision: i64) -> CommandResult {
        CommandResult {
            revision: Revision(revision),
            result: Ok(Reply::Put(PutReply::default())),
        }
    }

    #[tokio::test]
    async fn a_command_is_answered_when_it_is_applied() {
        let (requests, mut inbox) = open(Clock::start(), 8, NodeStatus::default());
        let call = tokio::spawn(async move { requests.propose(Bytes::from_static(b"x"), LONG_TIMEOUT).await });
        let Some(Input::Propose { id, payload, .. }) = inbox.inputs.recv().await else {
            panic!("no proposal")
        };
        assert_eq!((id, &payload[..]), (RequestId(1), &b"x"[..]));
        inbox.waiters.applied(id, applied(7));
        assert_eq!(call.await.expect("no panic"), Ok(applied(7)));
        assert_eq!(inbox.waiters.len(), 0);
    }

    #[tokio::test]
    async fn rejections_and_unknown_outcomes_reach_their_client() {
        let (requests, mut inbox) = open(Clock::start(), 8, NodeStatus::default());
        let read = tokio::spawn({
            let requests = requests.clone();
            async move { requests.read_barrier(LONG_TIMEOUT).await }
        });
        let Some(Input::Read { id, .. }) = inbox.inputs.recv().await else {
            panic!("no read")
        };
        inbox.waiters.outcome(id, Outcome::Refused(RejectionReason::NoQuorum));
        assert_eq!(
            read.await.expect("no panic"),
            Err(RequestError::Refused(RejectionReason::NoQuorum))
        );
        let put = tokio::spawn(async move { requests.propose(Bytes::new(), LONG_TIMEOUT).await });
        let Some(Input::Propose { id, .. }) = inbox.inputs.recv().await else {
            panic!("no proposal")
        };
        assert_eq!(id, RequestId(1), "reads are numbered separately");
        inbox
            .waiters
            .outcome(id, Outcome::Unknown(UnknownOutcome::LeaderChanged));
        assert_eq!(
            put.await.expect("no panic"),
            Err(RequestError::Unknown(UnknownOutcome::LeaderChanged))
        );
    }

    #[tokio::test]
    async fn a_full_queue_rejects_the_request_and_leaves_no_waiter() {
        let (requests, mut inbox) = open(Clock::start(), 1, NodeStatus::default());
        let mut first = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
        assert!(futures_pending(&mut first).await);
        let second = requests.propose(Bytes::new(), LONG_TIMEOUT).await;
        assert_eq!(second, Err(RequestError::Refused(RejectionReason::Overloaded)));
        assert_eq!(inbox.waiters.len(), 1);
        let Some(Input::Propose { id, .. }) = inbox.inputs.recv().await else {
            panic!("no proposal")
        };
        inbox.waiters.applied(id, applied(2));
        assert_eq!(first.await, Ok(applied(2)));
    }

    #[tokio::test]
    async fn a_disconnected_client_leaves_no_waiter() {
        let (requests, inbox) = open(Clock::start(), 8, NodeStatus::default());
        let mut call = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
        assert!(futures_pending(&mut call).await);
        assert_eq!(inbox.waiters.len(), 1);
        drop(call);
        assert_eq!(inbox.waiters.len(), 0);
        assert_eq!(inbox.waiters.take_cancelled(), [RequestId(1)]);
        // The command may still be applied, without a client.
        inbox.waiters.applied(RequestId(1), applied(2));
    }

    #[tokio::test]
    async fn a_stopping_node_answers_every_request() {
        let (requests, inbox) = open(Clock::start(), 8, NodeStatus::default());
        let mut call = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
        assert!(futures_pending(&mut call).await);
        requests.close();
        assert_eq!(call.await, Err(RequestError::Stopping));
        assert_eq!(
            requests.propose(Bytes::new(), LONG_TIMEOUT).await,
            Err(RequestError::Stopping)
        );
        drop(inbox);
        assert_eq!(requests.read_barrier(LONG_TIMEOUT).await, Err(RequestError::Stopping));
    }

    /// A node installs a snapshot, so one core stops and another starts.
    #[tokio::test]
    async fn a_request_between_two_cores_is_served_by_the_second() {
        let (requests, mut first) = open(Clock::start(), 2, NodeStatus::default());
        let mut read = Box::pin(requests.read_barrier(LONG_TIMEOUT));
        let mut under_way = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
        assert!(futures_pending(&mut read).await && futures_pending(&mut under_way).await);
        first.inputs.close();
        let mut early = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
        assert!(futures_pending(&mut early).await);
        let waiters = first.waiters.clone();
        drop(first);
        waiters.close();
        assert_eq!(
            under_way.await,
            Err(RequestError::Stopping),
            "it is unknown whether it was done"
        );
        assert!(futures_pending(&mut read).await, "the read is resubmitted");
        let third = requests.propose(Bytes::new(), LONG_TIMEOUT).await;
        assert_eq!(
            third,
            Err(RequestError::Refused(RejectionReason::Overloaded)),
            "two wait already"
        );
        let late = Box::pin(requests.propose(Bytes::new(), Duration::ZERO));
        drop(read);
        assert_eq!(
            late.await,
            Err(RequestError::Refused(RejectionReason::NoLeader)),
            "certainly not done"
        );

        let mut second = requests.open_inbox();
        assert!(futures_pending(&mut early).await);
        let Some(Input::Propose { id, .. }) = second.inputs.recv().await else {
            panic!("no proposal")
        };
        assert_eq!(id, RequestId(1), "X1: each core has its own numbers");
        second.waiters.applied(id, applied(2));
        assert_eq!(early.await, Ok(applied(2)));
    }

    #[tokio::test]
    async fn a_silent_core_does_not_hold_a_client_beyond_its_deadline() {
        let (requests, inbox) = open(Clock::start(), 8, NodeStatus::default());
        let answer = requests.propose(Bytes::new(), Duration::from_millis(1)).await;
        assert_eq!(answer, Err(RequestError::Unknown(UnknownOutcome::TimedOut)));
        assert_eq!(inbox.waiters.len(), 0);
    }

    /// Polls once; returns whether the future is still pending.
    async fn futures_pending<F: Future + Unpin>(future: &mut F) -> bool {
        std::future::poll_fn(|cx| std::task::Poll::Ready(std::pin::Pin::new(&mut *future).poll(cx).is_pending())).await
    }
}
