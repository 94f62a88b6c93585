//! KV calls without the HTTP layer: decodes the request, calls the handler and encodes the response.

use std::pin::Pin;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use tonic::{Request, Response, Status};

use super::headers::Call;
use crate::reads::answer::packed;
use crate::reads::budget::Unsent;

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX: usize = 5;

/// The KV methods that the fast path serves.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl Method {
    /// Returns the method for a request path, if the fast path serves it.
    pub(super) fn at(path: &[u8]) -> Option<Method> {
        Some(match path {
            b"/etcdserverpb.KV/Range" => Method::Range,
            b"/etcdserverpb.KV/Put" => Method::Put,
            b"/etcdserverpb.KV/DeleteRange" => Method::DeleteRange,
            b"/etcdserverpb.KV/Txn" => Method::Txn,
            _ => return None,
        })
    }
}

/// A decoded KV request.
#[derive(Debug)]
pub(crate) enum Message {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
}

/// Returns whether a request body is exactly one complete, uncompressed message.
pub(super) fn is_whole(body: &[u8]) -> bool {
    let prefix = body.split_first_chunk::<PREFIX>();
    prefix.is_some_and(|([compressed, length @ ..], message)| {
        *compressed == 0 && u32::from_be_bytes(*length) as usize == message.len()
    })
}

impl Message {
    /// Decodes a request body. Returns `None` unless it is one complete, uncompressed and valid message.
    pub(super) fn read(method: Method, body: &[u8]) -> Option<Message> {
        if !is_whole(body) {
            return None;
        }
        // Decoded keys and values are slices of their input. Without this copy they would keep the connection's whole
        // read buffer alive.
        let message = Bytes::copy_from_slice(&body[PREFIX..]);
        Some(match method {
            Method::Range => Message::Range(RangeRequest::decode(message).ok()?),
            Method::Put => Message::Put(PutRequest::decode(message).ok()?),
            Method::DeleteRange => Message::DeleteRange(DeleteRangeRequest::decode(message).ok()?),
            Method::Txn => Message::Txn(TxnRequest::decode(message).ok()?),
        })
    }
}

/// The encoded result of a KV call.
pub(crate) enum Reply {
    /// A message with its prefix.
    Message(Bytes),
    /// A message that is split into chunks.
    Pieces(Arc<Unsent>),
    /// An error status without a message.
    Error(Status),
}

pub(crate) type Replying = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// A service that handles the KV calls of the fast path.
pub(crate) trait Calls {
    /// Starts a call.
    fn begin(&self, call: &Call, message: Message) -> Replying;
}

/// Passes a request to the KV handler and encodes the result.
pub(crate) async fn answer(handler: Arc<impl Kv>, request: Request<Message>) -> Reply {
    let (metadata, extensions, message) = request.into_parts();
    let answered = match message {
        Message::Range(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            let answered = handler.range(request).await;
            answered.and_then(|mut response| {
                packed(&mut response).map_or_else(|| whole(response), |unsent| Ok(Reply::Pieces(unsent)))
            })
        }
        Message::Put(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            handler.put(request).await.and_then(whole)
        }
        Message::DeleteRange(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            handler.delete_range(request).await.and_then(whole)
        }
        Message::Txn(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            handler.txn(request).await.and_then(whole)
        }
    };
    answered.unwrap_or_else(Reply::Error)
}

fn whole(response: Response<impl prost::Message>) -> Result<Reply, Status> {
    let message = response.into_inner();
    let length = message.encoded_len();
    let prefix_length = u32::try_from(length)
        .map_err(|_| Status::out_of_range("synod: the response exceeds the maximum message size: request less data"))?;
    let mut bytes = BytesMut::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(prefix_length);
    message
        .encode(&mut bytes)
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(Reply::Message(bytes.freeze()))
}
