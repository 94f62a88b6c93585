//! Encodes a range response in wire format while its keys are being read.
//!
//! A range can be large. Its keys are copied only once, from storage into the chunks of the message. A
//! response therefore needs no more memory than its encoded size. Each chunk is freed as soon as it is sent.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb::ResponseHeader;
use resources::memory::{read_limit, read_resident};
use storage::machine::{KeyValueRef, Page, RangeSummary};
use tonic::Status;

use super::budget::{Reservation, SMALL_RESPONSE_BYTES, UnsentResponse};
use super::chunks::{ChunkWriter, key_value_lengths};
pub(crate) use super::encoded_body::{take_encoded, use_encoded_body};

/// The space reserved before the keys: the gRPC prefix, the wrapper field of a streamed response, and the header.
const RESERVED_FRONT_BYTES: usize = 5 + 6 + 2 + 4 * 11;
/// The space reserved after the keys, for the fields `more` and `count`.
const RESERVED_BACK_BYTES: usize = 2 + 11;

/// No response may use the last part of the process's memory, which is its limit divided by this.
const MEMORY_RESERVE_DIVISOR: u64 = 8;

/// The message type that carries the response.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Framing {
    /// A `RangeResponse`.
    Unary,
    /// A `RangeStreamResponse`, whose only field is a `RangeResponse`.
    Streamed,
}

/// How far a read had come when its encoder was full.
#[derive(Copy, Clone)]
pub(crate) struct PartialSize {
    /// The size of the response, including the key that did not fit.
    pub(crate) bytes: usize,
    /// The number of keys in those bytes.
    pub(crate) keys: usize,
}

/// Encodes the key-value pairs of a range response into chunks.
pub(crate) struct RangeEncoder {
    writer: ChunkWriter,
    reservation: Reservation,
    /// The encoded size of the key-value pairs so far, and their number.
    bytes: usize,
    keys: usize,
    /// The size above which no pair but the first is accepted.
    max_bytes: usize,
    /// Whether `max_bytes` grows while the process has free memory.
    may_use_free_memory: bool,
    full_at: Option<PartialSize>,
}

impl RangeEncoder {
    /// Creates an encoder that is full at `max_bytes`, or when `reservation` cannot grow.
    pub(crate) fn new(reservation: Reservation, max_bytes: usize) -> RangeEncoder {
        RangeEncoder {
            writer: ChunkWriter::default(),
            reservation,
            bytes: 0,
            keys: 0,
            max_bytes,
            may_use_free_memory: false,
            full_at: None,
        }
    }

    /// Lets the response exceed its maximum size for as long as the process has free memory.
    pub(super) fn allow_using_free_memory(&mut self) {
        self.may_use_free_memory = true;
    }

    /// Returns the maximum size, if that is what has made the encoder full.
    pub(super) fn exceeded_limit(&self) -> Option<usize> {
        let partial = self.full_at?;
        (partial.bytes > self.max_bytes).then_some(self.max_bytes)
    }

    /// Returns the size at which the encoder has rejected a pair, if it has.
    pub(crate) fn full_at(&self) -> Option<PartialSize> {
        self.full_at
    }

    /// Returns the number of keys that the encoder has accepted.
    pub(crate) fn keys(&self) -> usize {
        self.keys
    }

    /// Reserves memory for `more` bytes, or records that the encoder is full.
    fn try_reserve(&mut self, more: usize, is_limited: bool) -> bool {
        let bytes = RESERVED_FRONT_BYTES + self.bytes + more + RESERVED_BACK_BYTES;
        if bytes > self.max_bytes && self.may_use_free_memory {
            // Half of it, because other work may need more memory before the next check.
            self.max_bytes = self.max_bytes.saturating_add(free_memory() / 2).min(u32::MAX as usize);
        }

        // The reservation grows in steps, because it changes counters that all threads share.
        let step = if bytes <= SMALL_RESPONSE_BYTES {
            bytes.next_power_of_two()
        } else {
            bytes + bytes / 8
        };
        let is_allowed = bytes <= self.max_bytes || !is_limited;
        let fits = is_allowed && (bytes <= self.reservation.bytes() || self.reservation.try_grow_to(step));
        if !fits {
            self.full_at = Some(PartialSize {
                bytes,
                keys: self.keys + 1,
            });
        }
        fits
    }

    /// Allocates the first chunk, with space for a pair of `bytes`.
    fn start_message(&mut self, bytes: usize) {
        self.writer = ChunkWriter::with_capacity(RESERVED_FRONT_BYTES + bytes + RESERVED_BACK_BYTES);
        self.writer.write(&[0; RESERVED_FRONT_BYTES]);
    }

    /// Completes the message.
    pub(crate) fn finish(
        mut self,
        framing: Framing,
        header: Option<&ResponseHeader>,
        summary: RangeSummary,
    ) -> Result<Arc<UnsentResponse>, Status> {
        if self.keys == 0 {
            self.start_message(0);
        }
        self.writer.write_int_field(3, summary.more.into());
        self.writer.write_int_field(4, summary.count);
        let mut chunks = self.writer.finish();
        let behind_header = chunks.iter().map(Bytes::len).sum::<usize>() - RESERVED_FRONT_BYTES;

        let mut front = BytesMut::with_capacity(RESERVED_FRONT_BYTES);
        front.put_bytes(0, 5);
        if framing == Framing::Streamed {
            let header_bytes = header.map_or(0, |header| prost::encoding::message::encoded_len(1, header));
            encode_key(1, WireType::LengthDelimited, &mut front);
            encode_varint(message_length(header_bytes + behind_header)?.into(), &mut front);
        }
        if let Some(header) = header {
            prost::encoding::message::encode(1, header, &mut front);
        }
        let length = message_length(front.len() - 5 + behind_header)?;
        front[1..5].copy_from_slice(&length.to_be_bytes());
        let unused = RESERVED_FRONT_BYTES - front.len();
        let mut first = BytesMut::from(std::mem::take(&mut chunks[0]));
        first[unused..RESERVED_FRONT_BYTES].copy_from_slice(&front);
        chunks[0] = first.freeze().slice(unused..);
        Ok(self.reservation.into_response(chunks))
    }
}

impl Page for RangeEncoder {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        let (length, whole) = key_value_lengths(found);
        let is_first = self.keys == 0;
        if !self.try_reserve(whole, !is_first) {
            return false;
        }
        if is_first {
            self.start_message(whole);
        }
        self.bytes += whole;
        self.keys += 1;
        self.writer.write_key_value(2, found, length);
        true
    }

    fn holds(&mut self, bytes: usize) -> bool {
        self.try_reserve(bytes, true)
    }

    fn clear(&mut self) {
        (self.writer, self.bytes, self.keys, self.full_at) = (ChunkWriter::default(), 0, 0, None);
    }
}

/// Returns by how much the process may still grow for a response.
pub(crate) fn free_memory() -> usize {
    let limit = read_limit().unwrap_or(0);
    let free = (limit - limit / MEMORY_RESERVE_DIVISOR).saturating_sub(read_resident());
    usize::try_from(free).unwrap_or(0)
}

pub(crate) fn response_too_large(max_bytes: usize) -> Status {
    Status::resource_exhausted(format!(
        "synod: the response exceeds this node's limit of {max_bytes} bytes: request less data"
    ))
}

/// Returns the length for gRPC's message prefix.
pub(super) fn message_length(bytes: usize) -> Result<u32, Status> {
    u32::try_from(bytes).map_err(|_| {
        Status::out_of_range("synod: the response exceeds the maximum message size: set a limit on the range")
    })
}
