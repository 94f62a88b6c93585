//! Compresses responses for clients that send compressed requests, as etcd does.
//!
//! Long messages are compressed on another thread, so that other calls of the connection do not wait. That needs a copy of
//! the whole message, so they are sent uncompressed while the budget has no room for it.

use std::io::Write;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderName, HeaderValue};
use hyper::body::Frame;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::body::Body;

use crate::reads::budget::{CopyReservation, ResponseBudget};

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX_LEN: usize = 5;
/// Messages below this size are not compressed, because they would hardly shrink.
const MIN_COMPRESSED_BYTES: usize = 256;
/// Messages of at least this size are compressed on a blocking thread.
const OFFLOAD_THRESHOLD_BYTES: usize = 16 << 10;
/// Messages above this size are not compressed, because compression buffers the whole message in memory.
const MAX_COMPRESSED_BYTES: usize = 8 << 20;

/// The approximate memory of a compression task, besides its input and output.
const TASK_BYTES: usize = 384 << 10;

/// Returns whether the headers announce gzip-compressed messages.
pub(crate) fn is_gzip(headers: &HeaderMap) -> bool {
    headers.get(ENCODING) == Some(&GZIP)
}

/// Compresses the messages of a response. An error response has no messages and is returned unchanged.
pub(crate) fn compress(mut answer: http::Response<Body>, budget: Arc<ResponseBudget>) -> http::Response<Body> {
    if answer.headers().contains_key(Status::GRPC_STATUS) {
        return answer;
    }
    answer.headers_mut().insert(ENCODING, GZIP);
    answer.map(|plain| {
        Body::new(CompressedBody {
            inner: plain,
            buffer: BytesMut::new(),
            passthrough_bytes: 0,
            task: None,
            budget,
            reservation: None,
        })
    })
}

/// A response body that compresses each message separately.
struct CompressedBody {
    inner: Body,
    /// Bytes read from the inner body and not yet sent.
    buffer: BytesMut,
    /// The number of bytes left of the current message, if that message is sent uncompressed.
    passthrough_bytes: usize,
    task: Option<JoinHandle<Bytes>>,
    budget: Arc<ResponseBudget>,
    /// The memory of the long message that is being buffered.
    reservation: Option<CopyReservation>,
}

/// A message that stays in the budget until the connection has sent it.
struct CountedMessage {
    bytes: Bytes,
    _reservation: CopyReservation,
}

impl AsRef<[u8]> for CountedMessage {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl CompressedBody {
    /// Returns whether there is memory to compress the current message.
    fn try_reserve(&mut self, length: usize) -> bool {
        if length >= OFFLOAD_THRESHOLD_BYTES && self.reservation.is_none() {
            self.reservation = self.budget.try_reserve_copy(2 * length + TASK_BYTES);
            return self.reservation.is_some();
        }
        true
    }

    /// Returns the next bytes to send, or `None` if more input is needed or a compression task was started.
    fn next(&mut self) -> Option<Bytes> {
        if self.passthrough_bytes == 0 {
            let [_, length @ ..] = *self.buffer.first_chunk::<PREFIX_LEN>()?;
            let length = PREFIX_LEN + u32::from_be_bytes(length) as usize;
            if (MIN_COMPRESSED_BYTES..=MAX_COMPRESSED_BYTES).contains(&length) && self.try_reserve(length) {
                if self.buffer.len() < length {
                    self.buffer.reserve(length - self.buffer.len());
                    return None;
                }
                let message = self.buffer.split_to(length).freeze();
                let Some(mut reservation) = self.reservation.take() else {
                    return Some(compress_message(message));
                };
                // The buffer still shares the allocation of the message.
                self.buffer = BytesMut::from(&self.buffer[..]);
                self.task = Some(tokio::task::spawn_blocking(move || {
                    let bytes = compress_message(message);
                    reservation.shrink_to(bytes.len());
                    Bytes::from_owner(CountedMessage {
                        bytes,
                        _reservation: reservation,
                    })
                }));
                return None;
            }
            self.passthrough_bytes = length;
        }
        let part = self.buffer.split_to(self.passthrough_bytes.min(self.buffer.len()));
        self.passthrough_bytes -= part.len();
        (!part.is_empty()).then(|| part.freeze())
    }
}

impl hyper::body::Body for CompressedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(task) = &mut self.task {
                let done = ready!(Pin::new(task).poll(cx));
                self.task = None;
                let done =
                    done.map_err(|error| Status::internal(format!("synod: failed to compress the response: {error}")));
                return Poll::Ready(Some(done.map(Frame::data)));
            }
            if let Some(data) = self.next() {
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            if self.task.is_some() {
                continue;
            }
            match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.buffer.extend_from_slice(&data),
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => return Poll::Ready(end),
            }
        }
    }
}

/// Compresses a prefixed message. Returns the original if compression does not make it shorter.
fn compress_message(message: Bytes) -> Bytes {
    let mut encoder = GzEncoder::new(vec![0; PREFIX_LEN], Compression::fast());
    let written = encoder
        .write_all(&message[PREFIX_LEN..])
        .and_then(|()| encoder.finish());
    let mut compressed = written.expect("writing to a vector does not fail");
    if compressed.len() >= message.len() {
        return message;
    }
    let length =
        u32::try_from(compressed.len() - PREFIX_LEN).expect("the compressed message is shorter than the original");
    compressed[0] = 1;
    compressed[1..PREFIX_LEN].copy_from_slice(&length.to_be_bytes());
    compressed.into()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use axum::body::{Body as Pieces, to_bytes};
    use flate2::read::GzDecoder;
    use futures_util::StreamExt;
    use prometheus::IntGauge;
    use storage::memory::MemoryAccount;

    use super::*;
    use crate::reads::budget::ResponseMemory;
    use crate::reads::encoded_body::{encoded_response, use_encoded_body};

    /// Returns a prefixed message of `length` compressible bytes.
    fn message(length: usize) -> Vec<u8> {
        let text = (0..length).map(|at| (at % 251 % 7) as u8);
        let prefix = u32::try_from(length).expect("short").to_be_bytes();
        [0].into_iter().chain(prefix).chain(text).collect()
    }

    #[tokio::test]
    async fn messages_round_trip_with_any_chunk_size() {
        let lengths = [
            0,
            10,
            1000,
            MIN_COMPRESSED_BYTES,
            OFFLOAD_THRESHOLD_BYTES,
            100_000,
            3,
            MAX_COMPRESSED_BYTES + 1,
            5000,
        ];
        let plain = lengths.map(message).concat();
        for cut in [900, 70_000, usize::MAX] {
            let chunks = plain
                .chunks(cut)
                .map(|chunk| Ok::<_, Status>(Bytes::copy_from_slice(chunk)));
            let chunks = Pieces::from_stream(tokio_stream::iter(chunks.collect::<Vec<_>>()));
            let budget = ResponseBudget::unlimited(IntGauge::new("bytes", "bytes").unwrap());
            let answer = compress(http::Response::new(Body::new(chunks)), budget);
            assert!(is_gzip(answer.headers()));
            let whole = to_bytes(Pieces::new(answer.into_body()), usize::MAX).await;
            let whole = whole.expect("it does not fail");
            assert!(whole.len() < plain.len() - 90_000);
            let mut rest = &whole[..];
            for length in lengths {
                let (prefix, after) = rest.split_first_chunk::<PREFIX_LEN>().expect("another message");
                let (text, after) =
                    after.split_at(u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize);
                let mut decoded = Vec::new();
                if prefix[0] == 1 {
                    GzDecoder::new(text)
                        .read_to_end(&mut decoded)
                        .expect("it was compressed");
                } else {
                    decoded.extend_from_slice(text);
                }
                assert!(decoded == message(length)[PREFIX_LEN..], "{length} bytes, cut at {cut}");
                rest = after;
            }
            assert!(rest.is_empty());
        }
    }

    #[tokio::test]
    async fn a_streamed_message_is_compressed_only_within_the_budget() {
        let account = Arc::<MemoryAccount>::default();
        account.set_limit(4 << 20);
        let budget = ResponseBudget::new(
            ResponseMemory::new(account.clone()),
            IntGauge::new("bytes", "bytes").unwrap(),
        );
        for (length, is_compressed) in [(200_000, true), (600_000, false), (200_000, true)] {
            let response = http::Response::new(Body::new(Pieces::from(message(length))));
            let mut chunks = Pieces::new(compress(response, budget.clone()).into_body()).into_data_stream();
            let unsent = chunks.next().await.unwrap().unwrap();
            assert_eq!(unsent[0] == 1, is_compressed);
            assert_eq!(account.used() as usize, if is_compressed { unsent.len() } else { 0 });
        }
        assert_eq!(account.used(), 0);
    }

    #[tokio::test]
    async fn a_message_releases_its_memory_when_it_is_sent() {
        let used = IntGauge::new("bytes", "bytes").unwrap();
        let budget = ResponseBudget::unlimited(used.clone());
        let client = budget.client(None);
        for length in [10, 1000, OFFLOAD_THRESHOLD_BYTES] {
            let unsent = client.empty().into_response(vec![message(length).into()]);
            let mut response = http::Response::new(Body::empty());
            *response.extensions_mut() = encoded_response::<()>(unsent).into_parts().2;
            let mut chunks =
                Pieces::new(compress(use_encoded_body(response), budget.clone()).into_body()).into_data_stream();
            assert!(used.get() > 0);
            while chunks.next().await.is_some() {}
            assert_eq!(used.get(), 0, "{length} bytes");
        }
    }
}
