//! Chooses the thread for a read.
//!
//! Most reads visit only a few keys and run inline, on the thread that received them. Switching threads would cost
//! more, unless [the disk is slow](super::short_reads). The number of visited keys is not known in advance, so every
//! read starts inline, unless it requests a long page. After a fraction of a millisecond, the read is abandoned and
//! restarted on the [reader pool](super::readers). A range first waits until the [response budget](super::budget) has
//! capacity.
//!
//! ```text
//! inline ─┬─▶ done
//!         └─▶ wait for budget ─▶ reader pool ─┬─▶ done
//!                                             └─▶ very large ─▶ wait for the permit ─▶ reader pool ─▶ done
//! ```

use std::sync::Arc;
use std::time::Instant;

use engine::requests::RequestError;
use paxos::{UnknownOutcome, RejectionReason};
use proto::etcdserverpb::RangeResponse;
use storage::machine::{Range, Revision, RangeSummary, StillWanted};
use tokio::time::timeout_at;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};

use super::answer::{Framing, Keys};
use super::budget::Full;
use super::readers::Unserved;
use crate::error::{of_failure, of_read_failure, of_unread};
use crate::{Api, AppliedState, Unread, deadline};

/// The maximum size of responses that are built concurrently. Larger responses are built one at a time.
const LARGE: usize = 8 << 20;

/// A range with a larger limit than this is not tried inline.
const SHORT: i64 = 200;

/// Returns the client's deadline, if it set one. Reads have no other time limit.
pub(crate) fn read_deadline(metadata: &MetadataMap) -> Option<Instant> {
    deadline::own(metadata).and_then(|limit| Instant::now().checked_add(limit))
}

/// Runs long work other than a client's read on a blocking thread.
pub(crate) async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Status::internal(format!("synod: a background task failed: {error}")))
}

impl Api {
    /// Reads a range and encodes the response. The caller must ensure that the local state is recent enough.
    pub(crate) async fn answer(&self, range: Range, until: Option<Instant>) -> Result<Response<RangeResponse>, Status> {
        self.answer_as(Framing::Unary, range, until).await
    }

    /// Like [`Api::read_range`], but for either message type.
    pub(crate) async fn answer_as(
        &self,
        framing: Framing,
        range: Range,
        until: Option<Instant>,
    ) -> Result<Response<RangeResponse>, Status> {
        let budget = &self.inner.budget;
        let range = Arc::new(range);
        // A single key is always read inline, because that is fastest. A long page is not tried inline, because it
        // would be read twice.
        if range.range_end.is_empty() || range.limit <= SHORT && budget.has_room() {
            let range = range.clone();
            let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
                let mut answer = Keys::new(LARGE);
                let found = store.range(&range, &mut answer, wanted)?;
                Ok(found.map(|(summary, revision)| (answer, summary, revision)))
            };
            let (result, _) = self.glance(until, read).await?;
            if let Some((answer, summary, revision)) = result.map_err(|unread| self.unread(unread))? {
                return answer.framed(framing).send(&self.header(revision), summary, budget);
            }
        }
        self.in_time(until, budget.enter()).await?;
        let (answer, summary, revision) = match self.page(&range, LARGE, until).await? {
            Some(page) => page,
            None => {
                let _turn = self.in_time(until, budget.acquire_unlimited()).await?;
                let page = self.page(&range, usize::MAX, until).await?;
                let (answer, summary, revision) = page.ok_or_else(|| Status::internal("synod: the read failed"))?;
                return answer.framed(framing).send(&self.header(revision), summary, budget);
            }
        };
        answer.framed(framing).send(&self.header(revision), summary, budget)
    }

    /// Reads a range on the reader pool. Returns `None` if the response would exceed `most` bytes.
    async fn page(
        &self,
        range: &Arc<Range>,
        most: usize,
        until: Option<Instant>,
    ) -> Result<Option<(Keys, RangeSummary, Revision)>, Status> {
        let range = range.clone();
        let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            let mut answer = Keys::new(most);
            let found = store.range(&range, &mut answer, wanted)?;
            Ok(match found {
                Some((summary, revision)) => Some(Some((answer, summary, revision))),
                None if answer.is_over() => Some(None),
                None => None,
            })
        };
        self.read_much(until, read).await
    }

    /// Runs a read inline if it is quick, and on the reader pool otherwise.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl Fn(&dyn AppliedState, StillWanted<'_>) -> Result<Option<T>, Unread> + Send + 'static,
    ) -> Result<T, Status> {
        let (result, read) = self.glance(until, read).await?;
        match result.map_err(|unread| self.unread(unread))? {
            Some(found) => Ok(found),
            None => self.read_much(until, read).await,
        }
    }

    /// Tries a read with a short time limit. Also returns `read`, so that the caller can run it again if it took too
    /// long.
    async fn glance<T, R>(&self, until: Option<Instant>, read: R) -> Result<(Result<Option<T>, Unread>, R), Status>
    where
        T: Send + 'static,
        R: Fn(&dyn AppliedState, StillWanted<'_>) -> Result<Option<T>, Unread> + Send + 'static,
    {
        let short_reads = &self.inner.short_reads;
        if short_reads.are_quick() {
            let found = short_reads.here(|| read(&*self.inner.store, &|| false));
            return Ok((found, read));
        }
        let store = self.inner.store.clone();
        let attempt = move || (read(&*store, &|| false), read);
        self.in_time(until, short_reads.elsewhere(attempt)).await?
    }

    /// Runs a read on the reader pool, until it completes, the client disconnects or `until` is reached.
    pub(crate) async fn read_much<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl FnOnce(&dyn AppliedState, StillWanted<'_>) -> Result<Option<T>, Unread> + Send + 'static,
    ) -> Result<T, Status> {
        let store = self.inner.store.clone();
        let read = move |wanted: StillWanted<'_>| read(&*store, wanted).transpose();
        match self.inner.readers.read(until, read).await {
            Ok(found) => found.map_err(|unread| self.unread(unread)),
            Err(Unserved::Full) => Err(self.full()),
            Err(Unserved::Late) => Err(self.late()),
            Err(Unserved::Broken) => Err(Status::internal("synod: the read failed")),
        }
    }

    /// Waits for `room` until the deadline `until`.
    async fn in_time<T>(
        &self,
        until: Option<Instant>,
        room: impl Future<Output = Result<T, Full>>,
    ) -> Result<T, Status> {
        let room = match until {
            Some(until) => timeout_at(until.into(), room).await.map_err(|_elapsed| self.late())?,
            None => room.await,
        };
        room.map_err(|Full| self.full())
    }

    fn unread(&self, unread: Unread) -> Status {
        of_unread(unread, &self.status())
    }

    fn full(&self) -> Status {
        of_failure(RequestError::Refused(RejectionReason::Overloaded), &self.status())
    }

    fn late(&self) -> Status {
        of_read_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &self.status())
    }
}
