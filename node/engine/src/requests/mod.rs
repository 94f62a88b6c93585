//! Passes requests from the client API to the core. Each call gets exactly one response.
//!
//! ```text
//! api ── propose, read_barrier ──▶ handle ──── Input ──▶ driver ──▶ core
//!          ▲                          │ waiter                        │
//!          └───────── response ───── waiters ◀── applier (commands) ◀─┤
//!                                       ▲────── driver (refusals) ◀───┘
//! ```
//!
//! If a client disconnects, the future and its waiter are dropped. The command is then not sent again (X6), but may
//! still be executed.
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
mod submission;
mod transfer;
mod waiters;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use paxos::effect::Input;
use paxos::{RejectionReason, RiskWaivers, Slot};
use quorum::{Configuration, Epoch};
use storage::machine::reply::CommandResult;
use storage::machine::{Command, DeferredReads, Txn};
use tokio::sync::{Semaphore, mpsc, watch};

use assessor::AssessorLink;
pub use assessor::{AssessedChange, AssessmentFuture, ChangeAssessor, LockFuture, ReleaseFuture};
pub use change_filter::ChangeFilter;
pub use change_lock::{ChangeLock, ConfirmedLock};
pub use error::RequestError;
pub(crate) use readiness::decode_vote_check;
use removals::RemovalRecorder;
use request::{LeaderQuery, ProposeRequest, ReadBarrier, ReconfigureRequest};
pub use submission::Submission;
use submission::SubmitQueue;
pub use transfer::TransferError;
pub use waiters::{CoreResponse, PendingRequests};

use base::clock::Clock;
use status::NodeStatus;

use crate::usage::traffic::TrafficSampler;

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

        // The queue is replaced first, because the signal makes the waiting requests try it.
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
        // The signal comes first, so that the idempotent requests that fail here are not resubmitted.
        self.shared.open.send_replace(false);
        self.shared.queue.lock().waiters.close();
    }

    /// Proposes a command, and resolves when this node has applied it. `timeout` counts from now.
    ///
    /// # Errors
    /// After [`RequestError::Refused`] the command was certainly not executed. After [`RequestError::Unknown`] or
    /// [`RequestError::Stopping`] it may have been.
    pub async fn propose(&self, command: Bytes, timeout: Duration) -> Result<CommandResult, RequestError> {
        let (applied, _) = self.propose_tracked::<false>(command, timeout, &mut None).await?;
        Ok(applied)
    }

    /// Like [`RequestHandle::propose`], and fills in `submission` when the command is queued.
    ///
    /// With `DEFERS_READS`, the command must be validated, and reading the keys of the reply is left to the caller. So
    /// a large reply does not delay the applier (X5).
    ///
    /// # Errors
    /// As [`RequestHandle::propose`].
    pub async fn propose_tracked<const DEFERS_READS: bool>(
        &self,
        command: Bytes,
        timeout: Duration,
        submission: &mut Option<Submission>,
    ) -> Result<(CommandResult, Option<Box<DeferredReads>>), RequestError> {
        let deadlines = self.deadlines(timeout);
        let waiter = self.submit(ProposeRequest::<DEFERS_READS>(command), deadlines).await?;
        let (id, at) = (waiter.id, deadlines.begun);
        *submission = Some(Submission { id, at });
        submission::wait::<ProposeRequest<DEFERS_READS>>(waiter, deadlines).await
    }

    /// Waits until this node's state includes every write that was acknowledged before this call.
    ///
    /// # Errors
    /// As [`RequestHandle::propose`]; a read has no effect, so a refusal and an unknown outcome mean the same.
    pub async fn read_barrier(&self, timeout: Duration) -> Result<Slot, RequestError> {
        self.call_idempotent(ReadBarrier, self.deadlines(timeout)).await
    }

    /// M21: like [`RequestHandle::read_barrier`], but also waits for the writes that the leader has only proposed. It
    /// commits an empty transaction, which changes neither the revision nor any key.
    ///
    /// # Errors
    /// Returns only [`RequestError::Refused`], because the transaction has no effect.
    pub async fn write_barrier(&self, timeout: Duration) -> Result<(), RequestError> {
        match self.propose(Command::Txn(Txn::default()).encode(), timeout).await {
            Ok(_) => Ok(()),
            Err(refusal @ RequestError::Refused(_)) => Err(refusal),
            Err(_) => Err(RequestError::Refused(RejectionReason::NoQuorum)),
        }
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
}

#[cfg(test)]
mod tests;
