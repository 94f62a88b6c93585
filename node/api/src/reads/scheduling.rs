//! Chooses the thread for a read.
//!
//! Most reads visit only a few keys and run inline, on the thread that received them. Moving such a read to another
//! thread would cost more than the read itself, unless [the disk is slow](super::short_reads). The number of visited
//! keys is not known in advance, so every read starts inline, unless it has a high `limit`. If the read has not
//! finished after a fraction of a millisecond, it is abandoned and restarted on the [reader pool](super::readers).

use std::time::Instant;

use engine::requests::RequestError;
use paxos::{RejectionReason, UnknownOutcome};
use storage::machine::StillWanted;
use tokio::time::timeout_at;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use super::budget::{ClientBudget, QueueFullError, Reservation};
use super::readers::ReaderPoolError;
use crate::error::{from_failure, from_read_failure, from_state_error};
use crate::{Api, AppliedState, StateReadError, deadline};

/// Returns the client's deadline, if it set one. Reads have no other time limit.
pub(crate) fn read_deadline(metadata: &MetadataMap) -> Option<Instant> {
    deadline::client_timeout(metadata).and_then(|limit| Instant::now().checked_add(limit))
}

/// Runs long-running work on a blocking thread. Clients' long reads use the reader pool instead.
pub(crate) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Status::internal(format!("synod: a background task failed: {error}")))
}

impl Api {
    /// Returns the budget for the response to `request`.
    pub(crate) fn client_budget<T>(&self, request: &Request<T>) -> ClientBudget {
        self.response_budget.client(request.extensions().get())
    }

    /// Waits for `bytes` of memory until the deadline `until`. The caller must not hold another reservation.
    pub(crate) async fn reserve_response(
        &self,
        client: &ClientBudget,
        bytes: usize,
        until: Option<Instant>,
    ) -> Result<Reservation, Status> {
        // Few calls come here, so the box keeps the futures of all others small.
        Box::pin(self.wait_with_deadline(until, client.reserve(bytes))).await
    }

    /// Runs a read inline if it is quick, and on the reader pool otherwise.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl Fn(&dyn AppliedState, StillWanted<'_>) -> Result<Option<T>, StateReadError> + Send + 'static,
    ) -> Result<T, Status> {
        let (result, read) = self.try_read_inline(until, read).await?;
        match result.map_err(|state_error| self.state_error(state_error))? {
            Some(found) => Ok(found),
            None => self.read_on_pool(until, read).await,
        }
    }

    /// Tries a read with a short time limit. Also returns `read`, so that the caller can run it again if it took too
    /// long.
    pub(crate) async fn try_read_inline<T, R>(
        &self,
        until: Option<Instant>,
        read: R,
    ) -> Result<(Result<Option<T>, StateReadError>, R), Status>
    where
        T: Send + 'static,
        R: Fn(&dyn AppliedState, StillWanted<'_>) -> Result<Option<T>, StateReadError> + Send + 'static,
    {
        let short_reads = &self.inner.short_reads;
        if short_reads.can_run_inline() {
            let found = short_reads.run_inline(|| read(&*self.inner.store, &|| false));
            return Ok((found, read));
        }
        let store = self.inner.store.clone();
        let attempt = move || (read(&*store, &|| false), read);
        // The box keeps the futures of inline reads small.
        Box::pin(self.wait_with_deadline(until, short_reads.run_offloaded(attempt))).await?
    }

    /// Runs a read on the reader pool, until it completes, the client disconnects or `until` is reached.
    pub(crate) async fn read_on_pool<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl FnOnce(&dyn AppliedState, StillWanted<'_>) -> Result<Option<T>, StateReadError> + Send + 'static,
    ) -> Result<T, Status> {
        let store = self.inner.store.clone();
        let read = move |wanted: StillWanted<'_>| read(&*store, wanted).transpose();
        match self.inner.readers.read(until, read).await {
            Ok(found) => found.map_err(|state_error| self.state_error(state_error)),
            Err(ReaderPoolError::QueueFull) => Err(self.overloaded_error()),
            Err(ReaderPoolError::DeadlineExceeded) => Err(self.timeout_error()),
            Err(ReaderPoolError::Panicked) => Err(Status::internal("synod: the read failed")),
        }
    }

    /// Waits for `future` until the deadline `until`.
    async fn wait_with_deadline<T>(
        &self,
        until: Option<Instant>,
        future: impl Future<Output = Result<T, QueueFullError>>,
    ) -> Result<T, Status> {
        let result = match until {
            Some(until) => timeout_at(until.into(), future)
                .await
                .map_err(|_elapsed| self.timeout_error())?,
            None => future.await,
        };
        result.map_err(|QueueFullError| self.overloaded_error())
    }

    pub(crate) fn state_error(&self, state_error: StateReadError) -> Status {
        from_state_error(state_error, &self.status())
    }

    fn overloaded_error(&self) -> Status {
        from_failure(RequestError::Refused(RejectionReason::Overloaded), &self.status())
    }

    fn timeout_error(&self) -> Status {
        from_read_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &self.status())
    }
}
