//! `etcdserverpb.KV/RangeStream` from etcd 3.7: returns a range in chunks, so that neither side has to hold all of it
//! in memory.
//!
//! All chunks are read at the same revision, which is reported in the header of the last chunk. A watch from that
//! revision sees all writes made during the stream. The next chunk is read when the connection can send it. Together,
//! the chunks equal the response that `Range` would have returned when the stream began. If the revision is compacted
//! in the meantime, the stream fails with etcd's error.
//!
//! As in `Range`, a sort target without an order means ascending. Sorting needs all keys at once, so a sorted response
//! is a single chunk.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use engine::requests::RequestError;
use engine::throttle::RequestCost;
use futures_util::stream::{Stream, StreamExt, empty, try_unfold};
use proto::etcdserverpb::{RangeRequest, RangeStreamResponse};
use storage::machine::{
    KeyValueRef, Page, Range, RangeSummary, Revision, SortOrder, SortTarget, StillWanted, validate_range,
};
use tonic::{Request, Response, Status};

use super::auth::StreamAuth;
use super::convert;
use crate::error::{from_failure, from_kv_error};
use crate::reads::budget::{ClientBudget, UnsentResponse};
use crate::reads::encoded_body::encoded_stream;
use crate::reads::range_encoder::{Framing, RangeEncoder};
use crate::reads::scheduling::read_deadline;
use crate::{Api, AppliedState};

/// The approximate size of the keys and values in a chunk. A chunk has at least one key.
const CHUNK_BYTES: usize = 1 << 20;

/// The response stream of `RangeStream`.
pub(crate) type RangeChunkStream = Pin<Box<dyn Stream<Item = Result<RangeStreamResponse, Status>> + Send>>;

impl Api {
    pub(crate) async fn stream_range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeChunkStream>, Status> {
        let until = read_deadline(request.metadata());
        let client = self.client_budget(&request);
        let asked = request.get_ref();
        let standing = self.stream_auth_for_range(&request, &asked.key, &asked.range_end);
        let (deadline, request) = self.admit(request)?;
        let (serializable, revision) = (request.serializable, request.revision);
        let mut range = convert::range(request).map_err(from_kv_error)?;
        validate_range(&range).map_err(from_kv_error)?;
        check_supported(&range)?;
        let turn = self.throttle(RequestCost::Read, deadline).await?;
        self.wait_for_read(serializable, revision, turn.remaining).await?;
        if range.sort_target != SortTarget::Key {
            let answer = self.read_range_as(Framing::Streamed, &client, range, until).await?;
            self.check_may_respond()?;
            // The response carries the pre-encoded message as an extension, which later replaces this empty stream as
            // the body.
            return Ok(answer.map(|_| empty().boxed()));
        }
        let is_now = range.revision <= 0;
        if is_now {
            range.revision = self.inner.store.revision().0;
        }
        let counted = Range {
            count_only: true,
            limit: 0,
            ..range.clone()
        };
        let count =
            move |store: &dyn AppliedState, wanted: StillWanted<'_>| store.range(&counted, &mut Vec::new(), wanted);
        let (whole, now) = self.read(until, count).await?;
        self.check_may_respond()?;
        let rest = RangeCursor {
            api: self.clone(),
            client,
            auth: standing,
            until,
            count: whole.count,
            more: !range.count_only && (1..whole.count).contains(&range.limit),
            start_revision: if is_now { Revision(range.revision) } else { now },
            range,
        };
        let chunks = try_unfold(Some(rest), |rest| async move {
            match rest {
                Some(rest) => rest.next().await.map(Some),
                None => Ok(None),
            }
        });
        Ok(encoded_stream(chunks.boxed()))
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
    auth: StreamAuth,
    until: Option<Instant>,
    range: Range,
    /// The store's revision when the stream began.
    start_revision: Revision,
    /// Number of keys in the whole range.
    count: i64,
    /// Whether the client's limit excludes some keys.
    more: bool,
}

impl RangeCursor {
    /// Reads the next chunk. Also returns the cursor for the remainder, if any.
    async fn next(mut self) -> Result<(Arc<UnsentResponse>, Option<RangeCursor>), Status> {
        if *self.api.inner.leases.stopping.borrow() {
            return Err(from_failure(RequestError::Stopping, &self.api.status()));
        }
        let RangeChunk { encoder, mut last_key } = self.read_chunk().await?;
        self.auth.check()?;
        if encoder.full_at().is_none() {
            // The last chunk carries the header and the count.
            let header = self.api.header(self.start_revision);
            let summary = RangeSummary {
                more: self.more,
                count: self.count,
            };
            return Ok((encoder.finish(Framing::Streamed, Some(&header), summary)?, None));
        }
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
            let range = self.range.clone();
            let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
                let mut chunk = RangeChunk {
                    encoder: RangeEncoder::new(reservation, CHUNK_BYTES),
                    last_key: Vec::new(),
                };
                let read = store.range(&range, &mut chunk, wanted)?;
                Ok((read.is_some() || chunk.encoder.full_at().is_some()).then_some(chunk))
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
