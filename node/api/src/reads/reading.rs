//! The choice of threads for reads.
//!
//! Most reads visit a few keys, and run on the thread that has received them: a hand-over would cost more, unless [the disk is
//! slow](super::short_reads). The number of visited keys is not known beforehand, so every read begins there, unless it requests a long page.
//! After some tenths of a millisecond it gives up, and begins again on a [thread for long reads](super::readers). There it also waits until
//! [outgoing answers](super::budget) leave room for its own.
//!
//! ```text
//! a glance ─┬─▶ found: answered
//!           └─▶ room ─▶ a reader's thread ─┬─▶ found: answered
//!                                          └─▶ a very large answer ─▶ its turn ─▶ a reader's thread ─▶ answered
//! ```

use std::sync::Arc;
use std::time::Instant;

use engine::requests::Failure;
use paxos::{Doubt, Refusal};
use proto::etcdserverpb::RangeResponse;
use storage::machine::{Range, Revision, Summary, Wanted};
use tokio::time::timeout_at;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};

use super::answer::{Framing, Keys};
use super::budget::Full;
use super::readers::Unserved;
use crate::error::{of_failure, of_read_failure, of_unread};
use crate::{Api, AppliedState, Unread, deadline};

/// Maximum size of answers that are made in parallel; larger ones are made one at a time.
const LARGE: usize = 8 << 20;

/// Maximum length of a page that is tried on the receiving thread.
const SHORT: i64 = 200;

/// The client's deadline, if it has one. Reads have no other time limit.
pub(crate) fn until(metadata: &MetadataMap) -> Option<Instant> {
    deadline::own(metadata).and_then(|limit| Instant::now().checked_add(limit))
}

/// Runs other long tasks than clients' reads on a blocking thread.
pub(crate) async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Status::internal(format!("synod: it failed: {error}")))
}

impl Api {
    /// Answers a range, once local state is new enough.
    pub(crate) async fn answer(&self, range: Range, until: Option<Instant>) -> Result<Response<RangeResponse>, Status> {
        self.answer_as(Framing::Unary, range, until).await
    }

    /// [`Api::answer`] in the message of either call.
    pub(super) async fn answer_as(
        &self,
        framing: Framing,
        range: Range,
        until: Option<Instant>,
    ) -> Result<Response<RangeResponse>, Status> {
        let budget = &self.inner.budget;
        let range = Arc::new(range);
        // A single key is always read here, because that is quickest. A long page would be read twice.
        if range.range_end.is_empty() || range.limit <= SHORT && budget.has_room() {
            let range = range.clone();
            let read = move |store: &dyn AppliedState, wanted: Wanted<'_>| {
                let mut answer = Keys::new(LARGE);
                let found = store.range(&range, &mut answer, wanted)?;
                Ok(found.map(|(summary, revision)| (answer, summary, revision)))
            };
            let (glance, _) = self.glance(until, read).await?;
            if let Some((answer, summary, revision)) = glance.map_err(|unread| self.unread(unread))? {
                return answer.framed(framing).send(&self.header(revision), summary, budget);
            }
        }
        self.in_time(until, budget.enter()).await?;
        let (answer, summary, revision) = match self.page(&range, LARGE, until).await? {
            Some(page) => page,
            None => {
                let _turn = self.in_time(until, budget.turn()).await?;
                let page = self.page(&range, usize::MAX, until).await?;
                let (answer, summary, revision) = page.ok_or_else(|| Status::internal("synod: the read failed"))?;
                return answer.framed(framing).send(&self.header(revision), summary, budget);
            }
        };
        answer.framed(framing).send(&self.header(revision), summary, budget)
    }

    /// Reads a range on a thread for long reads; returns nothing if the answer would have more than `most` bytes.
    async fn page(
        &self,
        range: &Arc<Range>,
        most: usize,
        until: Option<Instant>,
    ) -> Result<Option<(Keys, Summary, Revision)>, Status> {
        let range = range.clone();
        let read = move |store: &dyn AppliedState, wanted: Wanted<'_>| {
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

    /// Quick reads run here, all others on threads for long reads.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl Fn(&dyn AppliedState, Wanted<'_>) -> Result<Option<T>, Unread> + Send + 'static,
    ) -> Result<T, Status> {
        let (glance, read) = self.glance(until, read).await?;
        match glance.map_err(|unread| self.unread(unread))? {
            Some(found) => Ok(found),
            None => self.read_much(until, read).await,
        }
    }

    /// Tries a quick read; returns `read` if it takes longer.
    async fn glance<T, R>(&self, until: Option<Instant>, read: R) -> Result<(Result<Option<T>, Unread>, R), Status>
    where
        T: Send + 'static,
        R: Fn(&dyn AppliedState, Wanted<'_>) -> Result<Option<T>, Unread> + Send + 'static,
    {
        let short_reads = &self.inner.short_reads;
        if short_reads.are_quick() {
            let found = short_reads.here(|| read(&*self.inner.store, &|| false));
            return Ok((found, read));
        }
        let store = self.inner.store.clone();
        let glance = move || (read(&*store, &|| false), read);
        self.in_time(until, short_reads.elsewhere(glance)).await?
    }

    /// Runs a long read as long as the client waits, and until `until` at most.
    pub(crate) async fn read_much<T: Send + 'static>(
        &self,
        until: Option<Instant>,
        read: impl FnOnce(&dyn AppliedState, Wanted<'_>) -> Result<Option<T>, Unread> + Send + 'static,
    ) -> Result<T, Status> {
        let store = self.inner.store.clone();
        let read = move |wanted: Wanted<'_>| read(&*store, wanted).transpose();
        match self.inner.readers.read(until, read).await {
            Ok(found) => found.map_err(|unread| self.unread(unread)),
            Err(Unserved::Full) => Err(self.full()),
            Err(Unserved::Late) => Err(self.late()),
            Err(Unserved::Broken) => Err(Status::internal("synod: the read failed")),
        }
    }

    /// Waits for room, as long as the client waits.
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
        of_failure(Failure::Refused(Refusal::Overloaded), &self.status())
    }

    fn late(&self) -> Status {
        of_read_failure(Failure::Unknown(Doubt::TimedOut), &self.status())
    }
}
