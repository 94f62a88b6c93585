//! Reads the messages of a gRPC response body as JSON.

use std::future::poll_fn;
use std::pin::Pin;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::Stream;
use futures_util::stream::try_unfold;
use prost_reflect::{MessageDescriptor, MethodDescriptor};
use serde_json::json;
use tonic::codegen::Body as _;
use tonic::{Code, Status};

use super::event_size::line_bytes;
use super::json::{JsonEncoder, PART_BYTES};
use crate::services::watch::EventSizer;

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX_LEN: usize = 5;

/// A JSON message, or a part of a large one.
pub(super) struct JsonPart {
    pub(super) bytes: Bytes,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    /// The size of the whole line, in its first part, if it is known.
    pub(super) line_bytes: Option<usize>,
}

/// Reads a response only as fast as its JSON is sent, so the rest stays within the memory limits of its source.
pub(super) struct MessageReader {
    body: tonic::body::Body,
    kind: MessageDescriptor,
    /// Whether each message is a line in the format of etcd's gateway.
    is_streaming: bool,
    buffer: BytesMut,
    /// The message of which only a part was returned.
    unfinished: Option<JsonEncoder>,
}

impl MessageReader {
    pub(super) fn new(body: tonic::body::Body, method: &MethodDescriptor) -> MessageReader {
        MessageReader {
            body,
            kind: method.output(),
            is_streaming: method.is_server_streaming(),
            buffer: BytesMut::new(),
            unfinished: None,
        }
    }

    /// Adds the next frame to the buffer. Returns `false` if the call has ended successfully.
    async fn receive(&mut self) -> Result<bool, Status> {
        let Some(frame) = poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx))
            .await
            .transpose()?
        else {
            return Ok(false);
        };
        if let Some(data) = frame.data_ref() {
            self.buffer.extend_from_slice(data);
            return Ok(true);
        }
        let status = frame.trailers_ref().and_then(Status::from_header_map);
        status.filter(|status| status.code() != Code::Ok).map_or(Ok(false), Err)
    }

    /// Receives until the buffer has `bytes`. Returns `false` if the call ends successfully before that.
    async fn fill(&mut self, bytes: usize) -> Result<bool, Status> {
        while self.buffer.len() < bytes {
            if !self.receive().await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the next part, the error that ended the call, or `None` after a successful end.
    pub(super) async fn next(&mut self) -> Result<Option<JsonPart>, Status> {
        let (is_first, mut json) = (self.unfinished.is_none(), Vec::new());
        if is_first && !self.fill(PREFIX_LEN).await? {
            return Ok(None);
        }

        let mut event_bytes = None;
        if is_first && self.buffer[0] == EventSizer::FLAG {
            if !self.fill(1 + size_of::<u64>() + PREFIX_LEN).await? {
                return Err(incomplete());
            }
            self.buffer.advance(1);
            event_bytes = Some(self.buffer.get_u64() as usize);
        }

        let mut encoder = self.unfinished.take().unwrap_or_else(|| {
            self.buffer.advance(1);
            JsonEncoder::new(self.kind.clone(), self.buffer.get_u32() as usize)
        });
        if is_first && self.is_streaming {
            json.extend_from_slice(b"{\"result\":");
        }
        while !encoder.encode(&mut self.buffer, &mut json)? {
            if json.len() >= PART_BYTES {
                self.unfinished = Some(encoder);
                break;
            }
            if !self.receive().await? {
                return Err(incomplete());
            }
        }
        let is_last = self.unfinished.is_none();
        if is_last && self.is_streaming {
            json.extend_from_slice(b"}\n");
        }
        Ok(Some(JsonPart {
            line_bytes: event_bytes.and_then(|bytes| line_bytes(&json, bytes)),
            bytes: json.into(),
            is_first,
            is_last,
        }))
    }

    /// Returns all further parts. An error between two lines becomes the last line; any other must abort the response.
    pub(super) fn into_parts(self) -> impl Stream<Item = Result<JsonPart, Status>> + Send {
        try_unfold(Some(self), |reader| async move {
            let Some(mut reader) = reader else { return Ok(None) };
            let is_between_lines = reader.is_streaming && reader.unfinished.is_none();
            match reader.next().await {
                Ok(part) => Ok(part.map(|part| (part, Some(reader)))),
                Err(status) if is_between_lines => Ok(Some((error_line(&status), None))),
                Err(status) => Err(status),
            }
        })
    }
}

fn incomplete() -> Status {
    Status::internal("synod: the response is incomplete")
}

pub(super) fn error_line(status: &Status) -> JsonPart {
    let http = super::response::http_status(status.code());
    let error = json!({
        "grpc_code": i32::from(status.code()),
        "http_code": http.as_u16(),
        "message": status.message(),
        "http_status": http.canonical_reason().unwrap_or_default(),
    });
    JsonPart {
        bytes: format!("{}\n", json!({ "error": error })).into(),
        is_first: true,
        is_last: true,
        line_bytes: None,
    }
}
