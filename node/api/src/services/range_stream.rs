//! `etcdserverpb.KV/RangeStream` from etcd 3.7: returns a range in chunks, so that neither side has to hold all of it
//! in memory.
//!
//! All chunks are read at the same revision, which is reported in the header of the last chunk. A watch from that
//! revision sees all writes made during the stream. The next chunk is read when the connection can send it. Together,
//! the chunks equal the response that `Range` would have returned when the stream began. If the revision is compacted
//! in the meantime, the stream fails with etcd's error.
//!
//! etcd's Go client cannot resume a stream. So a stream continues while the node drains, and a replica that leaves its
//! keyspace waits for it.
//!
//! As in `Range`, a sort target without an order means ascending. Sorting needs all keys at once, so a sorted response
//! is a single chunk.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use engine::requests::RequestError;
use engine::slow_requests::RequestStage;
use engine::throttle::RequestCost;
use futures_util::stream::{Stream, StreamExt, empty, iter, try_unfold};
use proto::etcdserverpb::{RangeRequest, RangeStreamResponse};
use storage::machine::{
    KeyValueRef, Page, Range, RangeSummary, Revision, SortOrder, SortTarget, StillWanted, validate_range,
};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::convert;
use crate::error::{from_failure, from_kv_error};
use crate::reads::budget::{ClientBudget, UnsentResponse};
use crate::reads::encoded_body::encoded_stream;
use crate::reads::range::ReadAttempt;
use crate::reads::range_encoder::{Framing, RangeEncoder};
use crate::reads::scheduling::read_deadline;
use crate::{Api, AppliedState};

/// The approximate size of the keys and values in a chunk. A chunk has at least one key.
const CHUNK_BYTES: usize = 1 << 20;

/// The age up to which a stream continues at a replica that has left its log. It is Kubernetes' request timeout.
const MAX_AGE_AFTER_REMOVAL: Duration = Duration::from_secs(60);

/// The response stream of `RangeStream`.
pub(crate) type RangeChunkStream = Pin<Box<dyn Stream<Item = Result<RangeStreamResponse, Status>> + Send>>;

impl Api {
    pub(crate) async fn stream_range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeChunkStream>, Status> {
        let active = self.inner.range_streams.subscribe();
        let until = read_deadline(request.metadata());
        let client = self.client_budget(&request);
        let asked = request.get_ref();
        let auth = self.stream_auth_for_range(&request, &asked.key, &asked.range_end);
        let (timeout, request) = self.admit(request)?;
        let (serializable, revision) = (request.serializable, request.revision);
        let range = convert::range(request).map_err(from_kv_error)?;
        validate_range(&range).map_err(from_kv_error)?;
        check_supported(&range)?;
        let mut timer = self.timer("RangeStream", range.key.len() + range.range_end.len());
        let turn = self.throttle(RequestCost::Read, timeout).await?;
        timer.enter(RequestStage::Consensus);
        self.wait_for_read(serializable, revision, turn.remaining).await?;
        timer.enter(RequestStage::Read);
        if range.sort_target != SortTarget::Key {
            let answer = self.read_range_as(Framing::Streamed, &client, range, until).await?;
            self.check_may_respond()?;
            // The response carries the pre-encoded message as an extension, which later replaces this empty stream as
            // the body.
            return Ok(answer.map(|_| empty().boxed()));
        }
        let range = Arc::new(range);
        let inline = self.try_range_inline(&client, &range, CHUNK_BYTES, until).await?;
        // The first chunk is read before the response begins, so that the client can still fall back after an error.
        let (first, rest) = if let Some(ReadAttempt::Complete(encoder, summary, now)) = inline {
            (
                encoder.finish(Framing::Streamed, Some(&self.header(now)), summary)?,
                None,
            )
        } else {
            let cursor = RangeCursor {
                api: self.clone(),
                client,
                until,
                range: Arc::unwrap_or_clone(range),
                start_revision: None,
                sent_keys: 0,
                _active: active,
            };
            cursor.next().await?
        };
        self.check_may_respond()?;
        let begun = Instant::now();
        let rest = try_unfold((rest, auth), move |(rest, mut auth)| async move {
            let Some(cursor) = rest else { return Ok(None) };
            cursor.api.check_may_continue(begun, timeout).await?;
            let (chunk, rest) = cursor.next().await?;
            auth.check().map(|()| Some((chunk, (rest, auth))))
        });
        Ok(encoded_stream(iter([Ok(first)]).chain(rest).boxed()))
    }

    /// A replica that is leaving may learn of no more changes, so its own users do not show that access has ended.
    async fn check_may_continue(&self, begun: Instant, timeout: Duration) -> Result<(), Status> {
        let status = self.status();
        let has_left = status.may_stop.is_some();
        // C13: no further chunk may come from a diverged state.
        if status.is_quarantined() || (has_left && begun.elapsed() > MAX_AGE_AFTER_REMOVAL) {
            return Err(from_failure(RequestError::Stopping, &status));
        }
        let is_leaving = has_left || *self.inner.leases.stopping.borrow();
        if is_leaving && self.is_auth_enabled() {
            self.read_barrier(timeout).await?;
        }
        Ok(())
    }

    /// Resolves when no range stream needs the state any more.
    pub(crate) async fn range_streams_finished(&self) {
        self.inner.range_streams.closed().await;
    }
}

/// Rejects the same requests as etcd does. Clients then fall back to `Range`.
fn check_supported(range: &Range) -> Result<(), Status> {
    let is_by_key = range.sort_target == SortTarget::Key && range.sort_order == SortOrder::Ascend;
    if range.sort_order != SortOrder::None && !is_by_key {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    let filters = [
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ];
    if filters != [0; 4] {
        return Err(Status::unimplemented("RangeStream does not support revision filters"));
    }
    Ok(())
}

/// The part of the range that has not been sent yet.
struct RangeCursor {
    api: Api,
    client: ClientBudget,
    until: Option<Instant>,
    range: Range,
    /// The store's revision when the first chunk was read.
    start_revision: Option<Revision>,
    /// The number of keys in the earlier chunks.
    sent_keys: i64,
    /// Delays [`Api::range_streams_finished`].
    _active: watch::Receiver<()>,
}

impl RangeCursor {
    /// Reads the next chunk. Also returns the cursor for the remainder, if any.
    async fn next(mut self) -> Result<(Arc<UnsentResponse>, Option<RangeCursor>), Status> {
        let RangeChunk {
            encoder,
            mut last_key,
            start_revision,
            summary,
        } = self.read_chunk().await?;
        if let Some(mut summary) = summary {
            // The last chunk carries the header and the count.
            summary.count += self.sent_keys;
            let header = self.api.header(start_revision);
            return Ok((encoder.finish(Framing::Streamed, Some(&header), summary)?, None));
        }
        self.start_revision = Some(start_revision);
        self.sent_keys += encoder.keys() as i64;
        last_key.push(0);
        self.range.key = last_key.into();
        // A limit of 0 means unlimited. The chunk filled up before the limit was reached, so the remaining limit is
        // above 0.
        if self.range.limit > 0 {
            self.range.limit -= encoder.keys() as i64;
        }
        let summary = RangeSummary { more: false, count: 0 };
        Ok((encoder.finish(Framing::Streamed, None, summary)?, Some(self)))
    }

    /// Reads as many keys as the response budget has room for. Waits if it has no room for the first.
    async fn read_chunk(&self) -> Result<RangeChunk, Status> {
        let mut reservation = self.client.empty();
        loop {
            let (mut range, start_revision) = (self.range.clone(), self.start_revision);
            let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
                let start_revision = start_revision.unwrap_or_else(|| store.revision());
                if range.revision <= 0 {
                    range.revision = start_revision.0;
                }
                let mut chunk = RangeChunk {
                    encoder: RangeEncoder::new(reservation, CHUNK_BYTES),
                    last_key: Vec::new(),
                    start_revision,
                    summary: None,
                };
                chunk.summary = store.range(&range, &mut chunk, wanted)?.map(|(summary, _)| summary);
                Ok((chunk.summary.is_some() || chunk.encoder.full_at().is_some()).then_some(chunk))
            };
            let chunk = self.api.read_on_pool(self.until, read).await?;
            let Some(first) = chunk.encoder.full_at().filter(|_| chunk.encoder.keys() == 0) else {
                return Ok(chunk);
            };
            drop(chunk);
            reservation = self.api.reserve_response(&self.client, first.bytes, self.until).await?;
        }
    }
}

/// Encodes one chunk, and remembers where the next one starts.
struct RangeChunk {
    encoder: RangeEncoder,
    last_key: Vec<u8>,
    /// The store's revision when the stream's first chunk was read.
    start_revision: Revision,
    /// The summary of the range from this chunk on, if it is the last one.
    summary: Option<RangeSummary>,
}

impl Page for RangeChunk {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        let fits = self.encoder.take(found);
        if fits {
            found.key.clone_into(&mut self.last_key);
        }
        fits
    }

    fn holds(&mut self, bytes: usize) -> bool {
        self.encoder.holds(bytes)
    }

    fn clear(&mut self) {
        self.encoder.clear();
    }
}
