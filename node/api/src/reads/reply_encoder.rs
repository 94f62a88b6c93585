//! Encodes the response to a transaction, a put or a deletion while its keys are being read.
//!
//! As for a [range](super::range_encoder), keys are copied only once. If they do not fit into the budget, the encoder
//! frees them and only measures the rest, so that the next attempt can wait for the right amount of memory.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb::{DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse};
use storage::machine::{KeyValueRef, OpResult, Page, RangeSummary, ReplyPages};
use tonic::Status;

use super::budget::{Reservation, SMALL_RESPONSE_BYTES, UnsentResponse};
use super::chunks::{ChunkWriter, key_value_lengths};
use super::range_encoder::message_length;

/// The field with the keys, in the response to a deletion and in those to a range and a put.
const DELETED_KEYS_TAG: u32 = 3;
const KEYS_TAG: u32 = 2;
/// The field `responses` of a transaction.
const RESPONSES_TAG: u32 = 3;

/// The encoded keys of one operation.
struct OperationKeys {
    operation: usize,
    chunks: Vec<Bytes>,
    summary: RangeSummary,
}

pub(crate) struct ReplyEncoder {
    reservation: Reservation,
    /// The size above which the read is abandoned.
    max_bytes: usize,
    complete: VecDeque<OperationKeys>,
    /// The current operation, the field number of its keys, and those keys.
    operation: usize,
    tag: u32,
    writer: Option<ChunkWriter>,
    /// The encoded size of all keys so far.
    bytes: usize,
    /// The most memory that was needed at any time, which includes keys that wait to be sorted.
    peak_bytes: usize,
    is_measuring: bool,
}

impl ReplyEncoder {
    pub(super) fn new(reservation: Reservation, max_bytes: usize) -> ReplyEncoder {
        ReplyEncoder {
            reservation,
            max_bytes,
            complete: VecDeque::new(),
            operation: 0,
            tag: KEYS_TAG,
            writer: None,
            bytes: 0,
            peak_bytes: 0,
            is_measuring: false,
        }
    }

    /// Returns the memory that the read has needed so far, if that was not available.
    pub(super) fn needed_bytes(&self) -> Option<usize> {
        self.is_measuring.then_some(self.peak_bytes)
    }

    /// Returns whether there is memory for `more` bytes. If not, the encoder only measures from now on.
    fn try_reserve(&mut self, more: usize) -> bool {
        let bytes = self.bytes + more;
        self.peak_bytes = self.peak_bytes.max(bytes);
        // The reservation grows in steps, because it changes counters that all threads share.
        let fits = !self.is_measuring
            && bytes <= self.max_bytes
            && (bytes <= self.reservation.bytes() || self.reservation.try_grow_to(bytes + bytes / 8));
        if !fits {
            (self.is_measuring, self.writer) = (true, None);
            self.complete.clear();
            self.reservation.force(0);
        }
        fits
    }

    /// Combines the keys with the reply that lacks them.
    pub(crate) fn finish(mut self, header: ResponseHeader, reply: &OpResult) -> Result<Arc<UnsentResponse>, Status> {
        let mut chunks = vec![Bytes::new()];
        self.operation = 0;
        self.encode(Some(header), reply, &mut chunks);
        let length = total_length(&chunks);
        chunks[0] = [&[0], &message_length(length)?.to_be_bytes()[..]].concat().into();
        chunks.retain(|chunk| !chunk.is_empty());
        if length <= SMALL_RESPONSE_BYTES {
            // Each chunk would be sent in a frame of its own.
            chunks = vec![chunks.concat().into()];
        }
        Ok(self.reservation.into_response(chunks))
    }

    /// Appends a response. Concatenated protobuf messages are one message with the fields of all.
    fn encode(&mut self, header: Option<ResponseHeader>, reply: &OpResult, to: &mut Vec<Bytes>) {
        match reply {
            OpResult::Put(_) => {
                to.push(PutResponse { header, prev_kv: None }.encode_to_vec().into());
                self.append_keys(to);
            }
            OpResult::DeleteRange(reply) => {
                let front = DeleteRangeResponse {
                    header,
                    deleted: reply.deleted,
                    prev_kvs: Vec::new(),
                };
                to.push(front.encode_to_vec().into());
                self.append_keys(to);
            }
            OpResult::Range(_) => {
                let front = RangeResponse {
                    header,
                    ..RangeResponse::default()
                };
                to.push(front.encode_to_vec().into());
                let RangeSummary { more, count } = self.append_keys(to).expect("every range was read");
                let back = RangeResponse {
                    more,
                    count,
                    ..RangeResponse::default()
                };
                to.push(back.encode_to_vec().into());
            }
            OpResult::Txn(reply) => {
                let front = TxnResponse {
                    header,
                    succeeded: reply.succeeded,
                    responses: Vec::new(),
                };
                to.push(front.encode_to_vec().into());
                for response in &reply.responses {
                    // As in etcd, the header has only the revision, and that of a nested transaction is empty.
                    let (tag, revision) = match response.result {
                        OpResult::Range(_) => (1, response.revision.0),
                        OpResult::Put(_) => (2, response.revision.0),
                        OpResult::DeleteRange(_) => (3, response.revision.0),
                        OpResult::Txn(_) => (4, 0),
                    };
                    let header = ResponseHeader {
                        revision,
                        ..ResponseHeader::default()
                    };
                    let at = to.len();
                    to.push(Bytes::new());
                    self.encode(Some(header), &response.result, to);
                    let length = total_length(&to[at..]);
                    let inner = field_start(tag, length);
                    to[at] = [field_start(RESPONSES_TAG, inner.len() + length), inner]
                        .concat()
                        .into();
                }
            }
        }
    }

    /// Appends the keys of the next operation, if it has read any.
    fn append_keys(&mut self, to: &mut Vec<Bytes>) -> Option<RangeSummary> {
        self.operation += 1;
        if self.complete.front()?.operation + 1 != self.operation {
            return None;
        }
        let keys = self.complete.pop_front()?;
        to.extend(keys.chunks);
        Some(keys.summary)
    }
}

fn total_length(chunks: &[Bytes]) -> usize {
    chunks.iter().map(Bytes::len).sum()
}

fn field_start(tag: u32, length: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(tag, WireType::LengthDelimited, &mut bytes);
    encode_varint(length as u64, &mut bytes);
    bytes
}

impl Page for ReplyEncoder {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        let (length, whole) = key_value_lengths(found);
        if self.try_reserve(whole) {
            let writer = self.writer.get_or_insert_with(|| ChunkWriter::with_capacity(whole));
            writer.write_key_value(self.tag, found, length);
        }
        self.bytes += whole;
        self.bytes <= self.max_bytes
    }

    fn holds(&mut self, bytes: usize) -> bool {
        self.try_reserve(bytes)
    }

    fn clear(&mut self) {
        self.complete.clear();
        (self.writer, self.bytes, self.peak_bytes, self.is_measuring) = (None, 0, 0, false);
    }
}

impl ReplyPages for ReplyEncoder {
    fn begin(&mut self, operation: usize, is_deletion: bool) {
        self.operation = operation;
        self.tag = if is_deletion { DELETED_KEYS_TAG } else { KEYS_TAG };
    }

    fn end(&mut self, summary: RangeSummary) {
        self.complete.push_back(OperationKeys {
            operation: self.operation,
            chunks: self.writer.take().map(ChunkWriter::finish).unwrap_or_default(),
            summary,
        });
    }
}
