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
use std::time::Instant;

use bytes::{BufMut, Bytes, BytesMut};
use engine::requests::RequestError;
use engine::throttle::RequestCost;
use futures_util::stream::{Stream, StreamExt, empty, try_unfold};
use proto::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};
use proto::mvccpb::KeyValue;
use storage::machine::{KeyValueRef, Page, Range, Revision, SortOrder, SortTarget, StillWanted, validate_range};
use tonic::{Request, Response, Status};

use super::auth::StreamAuth;
use super::convert;
use crate::error::{from_failure, from_kv_error};
use crate::reads::range_encoder::Framing;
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
            let answer = self.read_range_as(Framing::Streamed, range, until).await?;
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
        let count = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            store.range(&counted, &mut RangeChunk::default(), wanted)
        };
        let (whole, now) = self.read(until, count).await?;
        self.check_may_respond()?;
        let rest = RangeCursor {
            api: self.clone(),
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
        Ok(Response::new(chunks.boxed()))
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
    async fn next(mut self) -> Result<(RangeStreamResponse, Option<RangeCursor>), Status> {
        if *self.api.inner.leases.stopping.borrow() {
            return Err(from_failure(RequestError::Stopping, &self.api.status()));
        }
        let range = self.range.clone();
        let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            let mut chunk = RangeChunk::default();
            let read = store.range(&range, &mut chunk, wanted)?;
            Ok((read.is_some() || chunk.is_full).then_some(chunk))
        };
        let chunk = self.api.read_on_pool(self.until, read).await?;
        self.auth.check()?;
        let taken = i64::try_from(chunk.kvs.len()).unwrap_or(i64::MAX);
        let last = chunk.kvs.last().filter(|_| chunk.is_full);
        let left = last.map(|last| {
            let mut behind = BytesMut::from(&last.key[..]);
            behind.put_u8(0);
            behind.freeze()
        });
        let mut answer = RangeResponse {
            kvs: chunk.kvs,
            ..RangeResponse::default()
        };
        let rest = match left {
            Some(key) => {
                self.range.key = key;
                // A limit of 0 means unlimited. The chunk filled up before the limit was reached, so the remaining
                // limit is above 0.
                self.range.limit = if self.range.limit > 0 {
                    self.range.limit - taken
                } else {
                    0
                };
                Some(self)
            }
            None => {
                // The last chunk carries the header and the count.
                answer.header = Some(self.api.header(self.start_revision));
                (answer.count, answer.more) = (self.count, self.more);
                None
            }
        };
        let response = RangeStreamResponse {
            range_response: Some(answer),
        };
        Ok((response, rest))
    }
}

/// Collects key-value pairs up to the size of a chunk.
#[derive(Default)]
struct RangeChunk {
    kvs: Vec<KeyValue>,
    bytes: usize,
    is_full: bool,
}

impl Page for RangeChunk {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        let bytes = found.key.len() + found.value.len();
        self.is_full = !self.kvs.is_empty() && self.bytes + bytes > CHUNK_BYTES;
        if !self.is_full {
            self.bytes += bytes;
            self.kvs.push(KeyValue {
                key: Bytes::copy_from_slice(found.key),
                create_revision: found.create_revision,
                mod_revision: found.mod_revision,
                version: found.version,
                value: Bytes::copy_from_slice(found.value),
                lease: found.lease,
            });
        }
        !self.is_full
    }

    /// Only a sorted range has to be buffered, and a streamed range is not sorted, so no limit applies.
    fn holds(&mut self, _: usize) -> bool {
        true
    }

    fn clear(&mut self) {
        *self = RangeChunk::default();
    }
}
