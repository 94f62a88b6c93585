//! Compresses responses for clients that send compressed requests, as etcd does.
//!
//! Long messages are compressed on another thread, so that other calls of the connection do not wait.

use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderName, HeaderValue};
use hyper::body::Frame;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::body::Body;

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX: usize = 5;
/// Messages below this size are not compressed, because they would hardly shrink.
const SHORT: usize = 256;
/// Messages of at least this size are compressed on a blocking thread.
const LONG: usize = 16 << 10;
/// Messages above this size are not compressed, because compression buffers the whole message in memory.
const LONGEST: usize = 8 << 20;

/// Returns whether the headers announce gzip-compressed messages.
pub(crate) fn is_used(headers: &HeaderMap) -> bool {
    headers.get(ENCODING) == Some(&GZIP)
}

/// Compresses the messages of a response. An error response has no messages and is returned unchanged.
pub(crate) fn compress(mut answer: http::Response<Body>) -> http::Response<Body> {
    if answer.headers().contains_key(Status::GRPC_STATUS) {
        return answer;
    }
    answer.headers_mut().insert(ENCODING, GZIP);
    answer.map(|plain| {
        Body::new(Compressed {
            plain,
            come: BytesMut::new(),
            passing: 0,
            work: None,
        })
    })
}

/// A response body that compresses each message separately.
struct Compressed {
    plain: Body,
    /// Bytes read from the inner body and not yet sent.
    come: BytesMut,
    /// The number of bytes left of the current message, if that message is sent uncompressed.
    passing: usize,
    work: Option<JoinHandle<Bytes>>,
}

impl Compressed {
    /// Returns the next bytes to send, or `None` if more input is needed or a compression task was started.
    fn next(&mut self) -> Option<Bytes> {
        if self.passing == 0 {
            let [_, length @ ..] = *self.come.first_chunk::<PREFIX>()?;
            let length = PREFIX + u32::from_be_bytes(length) as usize;
            if (SHORT..=LONGEST).contains(&length) {
                if self.come.len() < length {
                    return None;
                }
                let message = self.come.split_to(length).freeze();
                if length < LONG {
                    return Some(shorter(message));
                }
                self.work = Some(tokio::task::spawn_blocking(|| shorter(message)));
                return None;
            }
            self.passing = length;
        }
        let part = self.come.split_to(self.passing.min(self.come.len()));
        self.passing -= part.len();
        (!part.is_empty()).then(|| part.freeze())
    }
}

impl hyper::body::Body for Compressed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(work) = &mut self.work {
                let done = ready!(Pin::new(work).poll(cx));
                self.work = None;
                let done =
                    done.map_err(|error| Status::internal(format!("synod: failed to compress the response: {error}")));
                return Poll::Ready(Some(done.map(Frame::data)));
            }
            if let Some(data) = self.next() {
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            if self.work.is_some() {
                continue;
            }
            match ready!(Pin::new(&mut self.plain).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.come.extend_from_slice(&data),
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => return Poll::Ready(end),
            }
        }
    }
}

/// Compresses a prefixed message. Returns the original if compression does not make it shorter.
fn shorter(message: Bytes) -> Bytes {
    let mut encoder = GzEncoder::new(vec![0; PREFIX], Compression::fast());
    let written = encoder.write_all(&message[PREFIX..]).and_then(|()| encoder.finish());
    let mut compressed = written.expect("writing to a vector does not fail");
    if compressed.len() >= message.len() {
        return message;
    }
    let length = u32::try_from(compressed.len() - PREFIX).expect("the compressed message is shorter than the original");
    compressed[0] = 1;
    compressed[1..PREFIX].copy_from_slice(&length.to_be_bytes());
    compressed.into()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use axum::body::{Body as Pieces, to_bytes};
    use flate2::read::GzDecoder;

    use super::*;

    /// Returns a prefixed message of `length` compressible bytes.
    fn message(length: usize) -> Vec<u8> {
        let text = (0..length).map(|at| (at % 251 % 7) as u8);
        let prefix = u32::try_from(length).expect("short").to_be_bytes();
        [0].into_iter().chain(prefix).chain(text).collect()
    }

    #[tokio::test]
    async fn messages_round_trip_with_any_chunk_size() {
        let lengths = [0, 10, 1000, SHORT, LONG, 100_000, 3, LONGEST + 1, 5000];
        let plain = lengths.map(message).concat();
        for cut in [900, 70_000, usize::MAX] {
            let pieces = plain
                .chunks(cut)
                .map(|piece| Ok::<_, Status>(Bytes::copy_from_slice(piece)));
            let pieces = Pieces::from_stream(tokio_stream::iter(pieces.collect::<Vec<_>>()));
            let answer = compress(http::Response::new(Body::new(pieces)));
            assert!(is_used(answer.headers()));
            let whole = to_bytes(Pieces::new(answer.into_body()), usize::MAX).await;
            let whole = whole.expect("it does not fail");
            assert!(whole.len() < plain.len() - 90_000);
            let mut rest = &whole[..];
            for length in lengths {
                let (prefix, after) = rest.split_first_chunk::<PREFIX>().expect("another message");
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
                assert!(decoded == message(length)[PREFIX..], "{length} bytes, cut at {cut}");
                rest = after;
            }
            assert!(rest.is_empty());
        }
    }
}
