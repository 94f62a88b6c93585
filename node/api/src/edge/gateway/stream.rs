//! Splits a gRPC response body into messages.

use std::future::poll_fn;
use std::pin::Pin;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::Stream;
use serde_json::json;
use tonic::codegen::Body as _;
use tonic::{Code, Status};

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX_LEN: usize = 5;

/// Reads the messages of a gRPC response body.
pub(super) struct MessageReader {
    body: tonic::body::Body,
    buffer: BytesMut,
}

impl MessageReader {
    pub(super) fn new(body: tonic::body::Body) -> MessageReader {
        MessageReader {
            body,
            buffer: BytesMut::new(),
        }
    }

    /// Returns the next message, the error that ended the call, or `None` after a successful end.
    pub(super) async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        loop {
            if let Some(header) = self.buffer.get(..PREFIX_LEN) {
                let length = u32::from_be_bytes([header[1], header[2], header[3], header[4]]) as usize;
                if self.buffer.len() >= PREFIX_LEN + length {
                    self.buffer.advance(PREFIX_LEN);
                    return Some(Ok(self.buffer.split_to(length).freeze()));
                }
            }
            let frame = match poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await? {
                Ok(frame) => frame,
                Err(status) => return Some(Err(status)),
            };
            match frame.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    let status = Status::from_header_map(&trailers)?;
                    return (status.code() != Code::Ok).then_some(Err(status));
                }
            }
        }
    }

    /// Converts the response to one JSON line per message, in the format of etcd's gateway.
    pub(super) fn lines(
        self,
        to_json: impl Fn(Bytes) -> Result<Vec<u8>, Status> + Send + 'static,
    ) -> impl Stream<Item = Result<Bytes, std::convert::Infallible>> + Send {
        futures_util::stream::unfold((Some(self), to_json), |(answers, to_json)| async move {
            let mut answers = answers?;
            let (line, goes_on) = match answers.next().await?.and_then(&to_json) {
                Ok(message) => ([b"{\"result\":", message.as_slice(), b"}\n"].concat(), true),
                Err(status) => (error_line(&status), false),
            };
            Some((Ok(line.into()), (goes_on.then_some(answers), to_json)))
        })
    }
}

pub(super) fn error_line(status: &Status) -> Vec<u8> {
    let http = super::http_status(status.code());
    let error = json!({
        "grpc_code": i32::from(status.code()),
        "http_code": http.as_u16(),
        "message": status.message(),
        "http_status": http.canonical_reason().unwrap_or_default(),
    });
    format!("{}\n", json!({ "error": error })).into_bytes()
}
