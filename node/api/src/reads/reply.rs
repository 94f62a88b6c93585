//! Reads the ranges of a transaction, and previous versions, within the [response budget](super::budget).

use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::machine::{DeferredReads, OpResult, ReplyPages, Revision, StillWanted, Txn};
use tonic::{Response, Status};

use super::budget::{ClientBudget, SMALL_RESPONSE_BYTES};
use super::encoded_body::encoded_response;
use super::range_encoder::response_too_large;
use super::reply_encoder::ReplyEncoder;
use crate::error::applied_without_response;
use crate::{Api, AppliedState, StateReadError};

/// The time limit for the reads of an applied write. Until they end, garbage collection cannot pass their revision.
const DEFERRED_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of one attempt to read the keys of a reply.
enum ReplyAttempt<T> {
    Complete(ReplyEncoder, T),
    /// The next attempt should reserve this many bytes.
    NeedsMemory(usize),
    TooLarge,
}

impl Api {
    /// Evaluates a read-only transaction. The caller must ensure that the local state is recent enough.
    pub(crate) async fn read_txn<M: Default>(
        &self,
        client: &ClientBudget,
        txn: Txn,
        until: Option<Instant>,
    ) -> Result<Response<M>, Status> {
        let read = self.read_reply_keys(client, until, move |store, pages, wanted| {
            store.read_txn(&txn, pages, wanted)
        });
        let (encoder, (reply, revision)) = read.await?;
        encoder
            .finish(self.header(revision), &OpResult::Txn(reply))
            .map(encoded_response)
    }

    /// Completes the reply of a write that has been applied.
    pub(crate) async fn read_deferred<M: Default>(
        &self,
        client: &ClientBudget,
        (revision, reply): (Revision, OpResult),
        reads: Box<DeferredReads>,
        until: Option<Instant>,
    ) -> Result<Response<M>, Status> {
        let latest = Instant::now() + DEFERRED_READ_TIMEOUT;
        let until = until.map_or(latest, |until| until.min(latest));
        let client = client.for_applied_write(revision);
        let read = self.read_reply_keys(&client, Some(until), move |store, pages, wanted| {
            store.read_deferred(&reads, pages, wanted)
        });
        let encoded = read
            .await
            .and_then(|(encoder, ())| encoder.finish(self.header(revision), &reply));
        // X2: the error of the read could look like a rejection of the write.
        encoded
            .map(encoded_response)
            .map_err(|error| applied_without_response(revision, error.message()))
    }

    /// Tries `read` inline, and then on the reader pool until it has enough memory.
    async fn read_reply_keys<T, R>(
        &self,
        client: &ClientBudget,
        until: Option<Instant>,
        read: R,
    ) -> Result<(ReplyEncoder, T), Status>
    where
        T: Send + 'static,
        R: Fn(&dyn AppliedState, &mut dyn ReplyPages, StillWanted<'_>) -> Result<Option<T>, StateReadError>
            + Send
            + Sync
            + 'static,
    {
        let (read, max_bytes) = (Arc::new(read), self.max_reply_bytes);
        let (inline_read, inline_client) = (read.clone(), client.clone());
        let inline = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            let mut encoder = ReplyEncoder::new(inline_client.empty(), SMALL_RESPONSE_BYTES);
            let found = inline_read(store, &mut encoder, wanted)?;
            Ok(found
                .filter(|_| encoder.needed_bytes().is_none())
                .map(|found| (encoder, found)))
        };
        let (found, _) = self.try_read_inline(until, inline).await?;
        if let Some(found) = found.map_err(|error| self.state_error(error))? {
            return Ok(found);
        }
        let mut reservation = client.empty();
        loop {
            let read = read.clone();
            let attempt = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
                let mut encoder = ReplyEncoder::new(reservation, max_bytes);
                Ok(match (read(store, &mut encoder, wanted)?, encoder.needed_bytes()) {
                    (found, None) => found.map(|found| ReplyAttempt::Complete(encoder, found)),
                    (_, Some(bytes)) if bytes > max_bytes => Some(ReplyAttempt::TooLarge),
                    // The keys may grow until the next attempt.
                    (Some(_), Some(bytes)) => Some(ReplyAttempt::NeedsMemory(bytes + bytes / 16)),
                    // Sorting needs memory even to measure, so the read has ended early.
                    (None, Some(bytes)) => Some(ReplyAttempt::NeedsMemory(2 * bytes)),
                })
            };
            reservation = match self.read_on_pool(until, attempt).await? {
                ReplyAttempt::Complete(encoder, found) => return Ok((encoder, found)),
                ReplyAttempt::NeedsMemory(bytes) => self.reserve_response(client, bytes, until).await?,
                ReplyAttempt::TooLarge => return Err(response_too_large(max_bytes)),
            };
        }
    }
}
