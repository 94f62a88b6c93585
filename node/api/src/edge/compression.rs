//! Compresses responses for clients that send compressed requests, as etcd does.
//!
//! Long messages are compressed on another thread, so that other calls of the connection do not wait.

use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::stream::{BoxStream, StreamExt};
use http::{HeaderMap, HeaderName, HeaderValue};
use hyper::body::Frame;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::body::Body;

use crate::reads::budget::{Reservation, UnsentResponse};
use crate::reads::encoded_body::{budgeted_message, converted_chunks};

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

/// Returns whether the headers announce gzip-compressed messages.
pub(crate) fn is_gzip(headers: &HeaderMap) -> bool {
    headers.get(ENCODING) == Some(&GZIP)
}

/// Compresses the messages of a response. An error response has no messages and is returned unchanged.
pub(crate) fn compress(mut answer: http::Response<Body>) -> http::Response<Body> {
    if answer.headers().contains_key(Status::GRPC_STATUS) {
        return answer;
    }
    answer.headers_mut().insert(ENCODING, GZIP);
    // Only the result of a compression task takes over the reservation. Other messages release their own.
    let offloaded = OFFLOAD_THRESHOLD_BYTES..=MAX_COMPRESSED_BYTES;
    let buffered = budgeted_message(&answer).filter(|message| offloaded.contains(&message.queued_bytes()));
    let reservation = buffered.map(UnsentResponse::take_reservation);
    answer.map(|plain| {
        Body::new(CompressedBody {
            inner: plain,
            buffer: BytesMut::new(),
            passthrough_bytes: 0,
            task: None,
            reservation,
            compressed: None,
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
    /// The memory of the only message, until it is compressed.
    reservation: Option<Reservation>,
    compressed: Option<BoxStream<'static, Result<Bytes, Status>>>,
}

impl CompressedBody {
    /// Returns the next bytes to send, or `None` if more input is needed or a compression task was started.
    fn next(&mut self) -> Option<Bytes> {
        if self.passthrough_bytes == 0 {
            let [_, length @ ..] = *self.buffer.first_chunk::<PREFIX_LEN>()?;
            let length = PREFIX_LEN + u32::from_be_bytes(length) as usize;
            if (MIN_COMPRESSED_BYTES..=MAX_COMPRESSED_BYTES).contains(&length) {
                if self.buffer.len() < length {
                    return None;
                }
                let message = self.buffer.split_to(length).freeze();
                if length < OFFLOAD_THRESHOLD_BYTES {
                    return Some(compress_message(message));
                }
                self.task = Some(tokio::task::spawn_blocking(|| compress_message(message)));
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
                // The buffer still has the capacity of the message.
                self.buffer = BytesMut::from(&self.buffer[..]);
                match (done, self.reservation.take()) {
                    (Ok(message), Some(reservation)) => self.compressed = Some(converted_chunks(&message, reservation)),
                    (done, _) => return Poll::Ready(Some(done.map(Frame::data))),
                }
            }
            if let Some(compressed) = &mut self.compressed
                && let Some(chunk) = ready!(compressed.poll_next_unpin(cx))
            {
                return Poll::Ready(Some(chunk.map(Frame::data)));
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

    use super::*;
    use crate::reads::budget::ResponseBudget;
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
            let answer = compress(http::Response::new(Body::new(chunks)));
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
    async fn a_message_releases_its_memory_when_it_is_sent() {
        let used = prometheus::IntGauge::new("bytes", "bytes").unwrap();
        let client = ResponseBudget::unlimited(used.clone()).client(None);
        for length in [10, 1000, OFFLOAD_THRESHOLD_BYTES] {
            let unsent = client.empty().into_response(vec![message(length).into()]);
            let mut response = http::Response::new(Body::empty());
            *response.extensions_mut() = encoded_response::<()>(unsent).into_parts().2;
            let mut chunks = Pieces::new(compress(use_encoded_body(response)).into_body()).into_data_stream();
            assert!(used.get() > 0);
            while chunks.next().await.is_some() {}
            assert_eq!(used.get(), 0, "{length} bytes");
        }
    }
}
