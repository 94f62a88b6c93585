//! The answer to a range, written as it goes over the wire while the keys are found.
//!
//! A range may be as large as the store. Its keys are copied once, from where they are stored into pieces of the message; the pieces
//! leave one by one and are given back one by one, so an answer takes its own size, and less and less of it while the client reads.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue};
use hyper::body::{Body, Frame};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use proto::etcdserverpb::{RangeResponse, ResponseHeader};
use storage::machine::{Found, Page, Summary};
use tonic::{Response, Status};

use super::budget::{GivenUp, ResponseBudget, Unsent};

/// Room for what comes before the keys: the message's length, the field of a stream's message, and the header.
const FRONT: usize = 5 + 6 + 2 + 4 * 11;
/// Room for what comes behind them: whether there are more, and the count.
const BACK: usize = 2 + 11;

/// Bytes of the first piece, unless the first key needs more, and of the largest ones: a client on a slow link must take one in time, or it
/// counts as gone.
const FIRST: usize = 1 << 10;
const LARGEST: usize = 256 << 10;

/// The message that carries an answer.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Framing {
    /// A `RangeResponse`.
    Unary,
    /// A `RangeStreamResponse`, whose only field is that.
    Streamed,
}

/// The keys of an answer.
pub(crate) struct Keys {
    full: Vec<Bytes>,
    open: BytesMut,
    /// Bytes of the keys.
    bytes: usize,
    /// Bytes after which it takes no more.
    most: usize,
    is_over: bool,
    framing: Framing,
}

impl Keys {
    /// An answer that takes no more once it has more than `most` bytes.
    pub(crate) fn new(most: usize) -> Keys {
        Keys {
            full: Vec::new(),
            open: BytesMut::new(),
            bytes: 0,
            most,
            is_over: false,
            framing: Framing::Unary,
        }
    }

    /// Whether it took no more.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Has room for so many bytes in one piece.
    fn reserve(&mut self, bytes: usize) {
        if self.open.capacity() - self.open.len() >= bytes + BACK {
            return;
        }
        if self.open.is_empty() {
            self.open = BytesMut::with_capacity(FRONT + FIRST.max(bytes + BACK));
            self.open.put_bytes(0, FRONT);
            return;
        }
        // Pieces grow with the answer: few for a large one, and little room unused in a small one.
        let next = BytesMut::with_capacity((2 * self.bytes).clamp(FIRST, LARGEST).max(bytes + BACK));
        let full = std::mem::replace(&mut self.open, next);
        self.full.push(full.freeze());
    }

    /// Sets the message that carries it.
    pub(crate) fn framed(self, framing: Framing) -> Keys {
        Keys { framing, ..self }
    }

    /// The whole message, on its way.
    pub(crate) fn send(
        mut self,
        header: &ResponseHeader,
        summary: Summary,
        budget: &Arc<ResponseBudget>,
    ) -> Result<Response<RangeResponse>, Status> {
        self.reserve(0);
        if summary.more {
            encode_key(3, WireType::Varint, &mut self.open);
            self.open.put_u8(1);
        }
        number(4, summary.count, &mut self.open);
        self.full.push(self.open.freeze());

        let mut front = BytesMut::with_capacity(FRONT);
        front.put_bytes(0, 5);
        let too_large = || Status::out_of_range("synod: the answer is larger than a message can be: ask with a limit");
        if self.framing == Framing::Streamed {
            let behind_header = self.full.iter().map(Bytes::len).sum::<usize>() - FRONT;
            let inner = 1 + encoded_len_varint(header.encoded_len() as u64) + header.encoded_len() + behind_header;
            encode_key(1, WireType::LengthDelimited, &mut front);
            encode_varint(u32::try_from(inner).map_err(|_| too_large())?.into(), &mut front);
        }
        encode_key(1, WireType::LengthDelimited, &mut front);
        encode_varint(header.encoded_len() as u64, &mut front);
        header.encode(&mut front).expect("there is room for it");
        let unused = FRONT - front.len();
        let length = self.full.iter().map(Bytes::len).sum::<usize>() - unused - 5;
        let length = u32::try_from(length).map_err(|_| too_large())?;
        front[1..5].copy_from_slice(&length.to_be_bytes());
        let first = std::mem::take(&mut self.full[0]);
        let mut first = first
            .try_into_mut()
            .unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        first[unused..FRONT].copy_from_slice(&front);
        self.full[0] = first.freeze().slice(unused..);

        let mut response = Response::new(RangeResponse::default());
        response.extensions_mut().insert(Parcel(budget.track(self.full)));
        Ok(response)
    }
}

impl Page for Keys {
    fn take(&mut self, found: &Found<'_>) -> bool {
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
        if self.bytes > 0 && self.bytes + whole > self.most {
            self.is_over = true;
            return false;
        }
        self.reserve(whole);
        self.bytes += whole;
        let to = &mut self.open;
        encode_key(2, WireType::LengthDelimited, to);
        encode_varint(length as u64, to);
        slice(1, found.key, to);
        for (tag, value) in &numbers[..3] {
            number(*tag, *value, to);
        }
        slice(5, found.value, to);
        number(6, found.lease, to);
        true
    }

    fn holds(&mut self, bytes: usize) -> bool {
        self.is_over |= self.bytes + bytes > self.most;
        !self.is_over
    }

    fn clear(&mut self) {
        *self = Keys::new(self.most);
    }
}

/// A field that is left out if it is empty, as protobuf has it.
fn slice(tag: u32, value: &[u8], to: &mut BytesMut) {
    if !value.is_empty() {
        encode_key(tag, WireType::LengthDelimited, to);
        encode_varint(value.len() as u64, to);
        to.put_slice(value);
    }
}

/// A field with a number, which is left out if it is 0.
fn number(tag: u32, value: i64, to: &mut BytesMut) {
    if value != 0 {
        encode_key(tag, WireType::Varint, to);
        encode_varint(value.cast_unsigned(), to);
    }
}

/// A message that was written already, on its way through a library that would write it again.
#[derive(Clone)]
struct Parcel(Arc<Unsent>);

/// Puts the message that was written into the place of the empty one that came with it.
pub(crate) fn unpack(mut response: http::Response<tonic::body::Body>) -> http::Response<tonic::body::Body> {
    match response.extensions_mut().remove::<Parcel>() {
        Some(Parcel(unsent)) => response.map(|_| tonic::body::Body::new(Remainder { unsent, ended: false })),
        None => response,
    }
}

/// The pieces of a message that was written already.
pub(crate) fn packed(response: &mut Response<RangeResponse>) -> Option<Arc<Unsent>> {
    let Parcel(unsent) = response.extensions_mut().remove()?;
    Some(unsent)
}

/// What is left of a message, and how the call ends.
struct Remainder {
    unsent: Arc<Unsent>,
    ended: bool,
}

impl Body for Remainder {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(match self.unsent.next() {
            Ok(Some(piece)) => Ok(Frame::data(piece)),
            Ok(None) => {
                self.ended = true;
                let mut trailers = HeaderMap::with_capacity(1);
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                Ok(Frame::trailers(trailers))
            }
            Err(GivenUp) => {
                self.ended = true;
                Err(Status::unavailable(
                    "synod: the client did not read the answer, and others wait",
                ))
            }
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.ended
    }
}
