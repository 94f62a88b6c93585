//! Encodes a range response in wire format while its keys are being read.
//!
//! A range can be as large as the store. Its keys are copied only once, from storage into the chunks of the message. A
//! response therefore needs no more memory than its encoded size. Each chunk is freed as soon as it is sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue};
use hyper::body::{Body, Frame};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use proto::etcdserverpb::{RangeResponse, ResponseHeader};
use storage::machine::{KeyValueRef, Page, RangeSummary};
use tonic::{Response, Status};

use super::budget::{EvictedError, ResponseBudget, UnsentResponse};

/// The space reserved before the keys: the gRPC prefix, the wrapper field of a streamed response, and the header.
const RESERVED_FRONT_BYTES: usize = 5 + 6 + 2 + 4 * 11;
/// The space reserved after the keys, for the fields `more` and `count`.
const RESERVED_BACK_BYTES: usize = 2 + 11;

/// `MIN_CHUNK_BYTES` is the size of the first chunk, unless the first key needs more. `MAX_CHUNK_BYTES` limits later
/// chunks, so that a client on a slow link can read a whole chunk before it is considered stalled.
const MIN_CHUNK_BYTES: usize = 1 << 10;
const MAX_CHUNK_BYTES: usize = 256 << 10;

/// The message type that carries the response.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Framing {
    /// A `RangeResponse`.
    Unary,
    /// A `RangeStreamResponse`, whose only field is a `RangeResponse`.
    Streamed,
}

/// Encodes the key-value pairs of a range response into chunks.
pub(crate) struct RangeEncoder {
    chunks: Vec<Bytes>,
    current: BytesMut,
    /// The encoded size of the key-value pairs so far.
    bytes: usize,
    /// The size above which no more pairs are accepted.
    max_bytes: usize,
    is_full: bool,
    framing: Framing,
}

impl RangeEncoder {
    /// Creates an encoder that stops accepting key-value pairs when they would exceed `max_bytes`.
    pub(crate) fn new(max_bytes: usize) -> RangeEncoder {
        RangeEncoder {
            chunks: Vec::new(),
            current: BytesMut::new(),
            bytes: 0,
            max_bytes,
            is_full: false,
            framing: Framing::Unary,
        }
    }

    /// Returns whether the encoder has rejected a pair because of its size limit.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Ensures that the current chunk has space for `bytes` more bytes.
    fn reserve(&mut self, bytes: usize) {
        if self.current.capacity() - self.current.len() >= bytes + RESERVED_BACK_BYTES {
            return;
        }
        if self.current.is_empty() {
            self.current =
                BytesMut::with_capacity(RESERVED_FRONT_BYTES + MIN_CHUNK_BYTES.max(bytes + RESERVED_BACK_BYTES));
            self.current.put_bytes(0, RESERVED_FRONT_BYTES);
            return;
        }
        // Chunks grow with the response, so that a large response needs few chunks and a small one wastes little space.
        let next = BytesMut::with_capacity(
            (2 * self.bytes)
                .clamp(MIN_CHUNK_BYTES, MAX_CHUNK_BYTES)
                .max(bytes + RESERVED_BACK_BYTES),
        );
        let chunks = std::mem::replace(&mut self.current, next);
        self.chunks.push(chunks.freeze());
    }

    /// Sets the message type that carries the response.
    pub(crate) fn with_framing(self, framing: Framing) -> RangeEncoder {
        RangeEncoder { framing, ..self }
    }

    /// Completes the message, charges it to `budget`, and attaches it to an otherwise empty response.
    pub(crate) fn finish(
        mut self,
        header: &ResponseHeader,
        summary: RangeSummary,
        budget: &Arc<ResponseBudget>,
    ) -> Result<Response<RangeResponse>, Status> {
        self.reserve(0);
        if summary.more {
            encode_key(3, WireType::Varint, &mut self.current);
            self.current.put_u8(1);
        }
        encode_int_field(4, summary.count, &mut self.current);
        self.chunks.push(self.current.freeze());

        let mut front = BytesMut::with_capacity(RESERVED_FRONT_BYTES);
        front.put_bytes(0, 5);
        let too_large =
            || Status::out_of_range("synod: the response exceeds the maximum message size: set a limit on the range");
        if self.framing == Framing::Streamed {
            let behind_header = self.chunks.iter().map(Bytes::len).sum::<usize>() - RESERVED_FRONT_BYTES;
            let inner = 1 + encoded_len_varint(header.encoded_len() as u64) + header.encoded_len() + behind_header;
            encode_key(1, WireType::LengthDelimited, &mut front);
            encode_varint(u32::try_from(inner).map_err(|_| too_large())?.into(), &mut front);
        }
        encode_key(1, WireType::LengthDelimited, &mut front);
        encode_varint(header.encoded_len() as u64, &mut front);
        header.encode(&mut front).expect("the buffer grows as needed");
        let unused = RESERVED_FRONT_BYTES - front.len();
        let length = self.chunks.iter().map(Bytes::len).sum::<usize>() - unused - 5;
        let length = u32::try_from(length).map_err(|_| too_large())?;
        front[1..5].copy_from_slice(&length.to_be_bytes());
        let first = std::mem::take(&mut self.chunks[0]);
        let mut first = first
            .try_into_mut()
            .unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        first[unused..RESERVED_FRONT_BYTES].copy_from_slice(&front);
        self.chunks[0] = first.freeze().slice(unused..);

        let mut response = Response::new(RangeResponse::default());
        response
            .extensions_mut()
            .insert(EncodedMessage(budget.track(self.chunks)));
        Ok(response)
    }
}

impl Page for RangeEncoder {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        let numbers = [
            (2, found.create_revision),
            (3, found.mod_revision),
            (4, found.version),
            (6, found.lease),
        ];
        let bytes = |bytes: &[u8]| match bytes.len() {
            0 => 0,
            length => 1 + encoded_len_varint(length as u64) + length,
        };
        let length = bytes(found.key)
            + bytes(found.value)
            + numbers
                .iter()
                .filter(|(_, number)| *number != 0)
                .map(|(_, number)| 1 + encoded_len_varint(number.cast_unsigned()))
                .sum::<usize>();
        let whole = 1 + encoded_len_varint(length as u64) + length;
        if self.bytes > 0 && self.bytes + whole > self.max_bytes {
            self.is_full = true;
            return false;
        }
        self.reserve(whole);
        self.bytes += whole;
        let to = &mut self.current;
        encode_key(2, WireType::LengthDelimited, to);
        encode_varint(length as u64, to);
        encode_bytes_field(1, found.key, to);
        for (tag, value) in &numbers[..3] {
            encode_int_field(*tag, *value, to);
        }
        encode_bytes_field(5, found.value, to);
        encode_int_field(6, found.lease, to);
        true
    }

    fn holds(&mut self, bytes: usize) -> bool {
        self.is_full |= self.bytes + bytes > self.max_bytes;
        !self.is_full
    }

    fn clear(&mut self) {
        *self = RangeEncoder::new(self.max_bytes);
    }
}

/// Encodes a bytes field. As in protobuf, an empty value is omitted.
fn encode_bytes_field(tag: u32, value: &[u8], to: &mut BytesMut) {
    if !value.is_empty() {
        encode_key(tag, WireType::LengthDelimited, to);
        encode_varint(value.len() as u64, to);
        to.put_slice(value);
    }
}

/// Encodes an integer field. As in protobuf, 0 is omitted.
fn encode_int_field(tag: u32, value: i64, to: &mut BytesMut) {
    if value != 0 {
        encode_key(tag, WireType::Varint, to);
        encode_varint(value.cast_unsigned(), to);
    }
}

/// A response extension that carries an already encoded message past tonic, which would otherwise encode it again.
#[derive(Clone)]
struct EncodedMessage(Arc<UnsentResponse>);

/// Replaces the empty body of a response with its pre-encoded message, if it has one.
pub(crate) fn use_encoded_body(mut response: http::Response<tonic::body::Body>) -> http::Response<tonic::body::Body> {
    match response.extensions_mut().remove::<EncodedMessage>() {
        Some(EncodedMessage(unsent)) => response.map(|_| tonic::body::Body::new(EncodedBody { unsent, ended: false })),
        None => response,
    }
}

/// Removes and returns the pre-encoded message of a response, if it has one.
pub(crate) fn take_encoded(response: &mut Response<RangeResponse>) -> Option<Arc<UnsentResponse>> {
    let EncodedMessage(unsent) = response.extensions_mut().remove()?;
    Some(unsent)
}

/// A response body that sends a pre-encoded message, followed by the trailers.
struct EncodedBody {
    unsent: Arc<UnsentResponse>,
    ended: bool,
}

impl Body for EncodedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(match self.unsent.next() {
            Ok(Some(chunk)) => Ok(Frame::data(chunk)),
            Ok(None) => {
                self.ended = true;
                let mut trailers = HeaderMap::with_capacity(1);
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                Ok(Frame::trailers(trailers))
            }
            Err(EvictedError) => {
                self.ended = true;
                Err(Status::unavailable(
                    "synod: the response was dropped because the client stopped reading while other reads were waiting for memory",
                ))
            }
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.ended
    }
}
