//! Chooses the thread for a read.
//!
//! Most reads visit only a few keys and run inline, on the thread that received them. Moving such a read to another
//! thread would cost more than the read itself, unless [the disk is slow](super::short_reads). The number of visited
//! keys is not known in advance, so every read starts inline, unless it has a high `limit`. If the read has not
//! finished after a fraction of a millisecond, it is abandoned and restarted on the [reader pool](super::readers).
//! Before a range read is restarted, it waits until the [response budget](super::budget) has capacity.
//!
//! ```text
//! inline ─┬─▶ done
//!         └─▶ wait for budget ─▶ reader pool ─┬─▶ done
//!                                             └─▶ very large ─▶ wait for the permit ─▶ reader pool ─▶ done
//! ```

use std::sync::Arc;
use std::time::Instant;

use engine::requests::RequestError;
use paxos::{RejectionReason, UnknownOutcome};
use proto::etcdserverpb::RangeResponse;
use storage::machine::{Range, RangeSummary, Revision, StillWanted};
use tokio::time::timeout_at;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};

use super::budget::QueueFullError;
use super::range_encoder::{Framing, RangeEncoder};
use super::readers::ReaderPoolError;
use crate::error::{from_failure, from_read_failure, from_state_error};
use crate::{Api, AppliedState, StateReadError, deadline};

/// Responses up to this size may be built concurrently. Larger responses are built one at a time.
const MAX_CONCURRENT_RESPONSE_BYTES: usize = 8 << 20;

/// A range request whose `limit` exceeds this value goes straight to the reader pool, without an inline attempt.
const MAX_INLINE_LIMIT: i64 = 200;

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
    /// Reads a range and encodes the response. The caller must ensure that the local state is recent enough.
    pub(crate) async fn read_range(
        &self,
        range: Range,
        until: Option<Instant>,
    ) -> Result<Response<RangeResponse>, Status> {
        self.read_range_as(Framing::Unary, range, until).await
    }

    /// Like [`Api::read_range`], but for either message type.
    pub(crate) async fn read_range_as(
        &self,
        framing: Framing,
        range: Range,
        until: Option<Instant>,
    ) -> Result<Response<RangeResponse>, Status> {
        let budget = &self.inner.response_budget;
        let range = Arc::new(range);
        // A single key is always read inline, because that is fastest. A range with a high `limit` is not tried inline,
        // because the attempt would probably be abandoned and the keys would be read twice.
        if range.range_end.is_empty() || range.limit <= MAX_INLINE_LIMIT && budget.has_capacity() {
            let range = range.clone();
            let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
                let mut read_range = RangeEncoder::new(MAX_CONCURRENT_RESPONSE_BYTES);
                let found = store.range(&range, &mut read_range, wanted)?;
                Ok(found.map(|(summary, revision)| (read_range, summary, revision)))
            };
            let (result, _) = self.try_read_inline(until, read).await?;
            if let Some((read_range, summary, revision)) =
                result.map_err(|state_error| self.state_error(state_error))?
            {
                return read_range
                    .with_framing(framing)
                    .finish(&self.header(revision), summary, budget);
            }
        }
        self.wait_with_deadline(until, budget.admit()).await?;
        let (read_range, summary, revision) = match self.read_page(&range, MAX_CONCURRENT_RESPONSE_BYTES, until).await?
        {
            Some(read_page) => read_page,
            None => {
                let _turn = self.wait_with_deadline(until, budget.acquire_unlimited()).await?;
                let read_page = self.read_page(&range, usize::MAX, until).await?;
                let (read_range, summary, revision) =
                    read_page.ok_or_else(|| Status::internal("synod: the read failed"))?;
                return read_range
                    .with_framing(framing)
                    .finish(&self.header(revision), summary, budget);
            }
        };
        read_range
            .with_framing(framing)
            .finish(&self.header(revision), summary, budget)
    }

    /// Reads a range on the reader pool. Returns `None` if the response would exceed `most` bytes.
    async fn read_page(
        &self,
        range: &Arc<Range>,
        most: usize,
        until: Option<Instant>,
    ) -> Result<Option<(RangeEncoder, RangeSummary, Revision)>, Status> {
        let range = range.clone();
        let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            let mut read_range = RangeEncoder::new(most);
            let found = store.range(&range, &mut read_range, wanted)?;
            Ok(match found {
                Some((summary, revision)) => Some(Some((read_range, summary, revision))),
                None if read_range.is_full() => Some(None),
                None => None,
            })
        };
        self.read_on_pool(until, read).await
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
    async fn try_read_inline<T, R>(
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
        self.wait_with_deadline(until, short_reads.run_offloaded(attempt))
            .await?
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

    fn state_error(&self, state_error: StateReadError) -> Status {
        from_state_error(state_error, &self.status())
    }

    fn overloaded_error(&self) -> Status {
        from_failure(RequestError::Refused(RejectionReason::Overloaded), &self.status())
    }

    fn timeout_error(&self) -> Status {
        from_read_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &self.status())
    }
}
