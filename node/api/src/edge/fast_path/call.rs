//! KV calls without the HTTP layer: decodes the request, calls the handler and encodes the response.

use std::pin::Pin;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use tonic::{Request, Response, Status};

use super::headers::{CallHeaders, KvMethod};
use crate::error::into_write_status;
use crate::reads::budget::UnsentResponse;
use crate::reads::encoded_body::eviction_status;
use crate::reads::range_encoder::take_encoded;
use crate::services::sampling::{SampledCall, first_key};

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX_LEN: usize = 5;

/// A decoded KV request.
#[derive(Debug)]
pub(crate) enum Message {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
}

/// Returns whether a request body is exactly one complete, uncompressed message.
pub(super) fn is_single_message(body: &[u8]) -> bool {
    let prefix = body.split_first_chunk::<PREFIX_LEN>();
    prefix.is_some_and(|([compressed, length @ ..], message)| {
        *compressed == 0 && u32::from_be_bytes(*length) as usize == message.len()
    })
}

impl Message {
    /// Returns the path of the call.
    pub(crate) fn path(&self) -> &'static str {
        match self {
            Message::Range(_) => "/etcdserverpb.KV/Range",
            Message::Put(_) => "/etcdserverpb.KV/Put",
            Message::DeleteRange(_) => "/etcdserverpb.KV/DeleteRange",
            Message::Txn(_) => "/etcdserverpb.KV/Txn",
        }
    }

    /// Returns whether etcd's Go client treats the call as a write, which it does for every transaction.
    pub(crate) fn is_write(&self) -> bool {
        !matches!(self, Message::Range(_))
    }

    /// Sets the key and the size of the call in `sampled`.
    pub(crate) fn describe_to(&self, sampled: &mut SampledCall) {
        match self {
            Message::Range(range) => sampled.on_request(Some(&range.key), range.encoded_len()),
            Message::Put(put) => sampled.on_request(Some(&put.key), put.encoded_len()),
            Message::DeleteRange(range) => sampled.on_request(Some(&range.key), range.encoded_len()),
            Message::Txn(txn) => sampled.on_request(first_key(txn), txn.encoded_len()),
        }
    }

    /// Decodes a request body. Returns `None` unless it is one complete, uncompressed and valid message.
    pub(super) fn decode(method: KvMethod, body: &[u8]) -> Option<Message> {
        if !is_single_message(body) {
            return None;
        }
        // Decoded keys and values are slices of their input. Without this copy they would keep the connection's whole
        // read buffer alive.
        let message = Bytes::copy_from_slice(&body[PREFIX_LEN..]);
        Some(match method {
            KvMethod::Range => Message::Range(RangeRequest::decode(message).ok()?),
            KvMethod::Put => Message::Put(PutRequest::decode(message).ok()?),
            KvMethod::DeleteRange => Message::DeleteRange(DeleteRangeRequest::decode(message).ok()?),
            KvMethod::Txn => Message::Txn(TxnRequest::decode(message).ok()?),
        })
    }
}

/// The encoded result of a KV call.
pub(crate) enum KvReply {
    /// A message with its prefix.
    Message(Bytes),
    /// A message that is split into chunks.
    Chunked(Arc<UnsentResponse>),
    /// An error status without a message.
    Error(Status),
}

impl KvReply {
    /// Returns the reply to a call that has failed.
    pub(crate) fn from_error(error: Status, is_write: bool) -> KvReply {
        KvReply::Error(if is_write { into_write_status(error) } else { error })
    }
}

pub(crate) type KvReplyFuture = Pin<Box<dyn Future<Output = KvReply> + Send>>;

/// A service that handles the KV calls of the fast path.
pub(crate) trait KvService {
    /// Starts a call.
    fn start_call(&self, call: &CallHeaders, message: Message) -> KvReplyFuture;
}

/// Passes a request to the KV handler and encodes the result.
pub(crate) async fn handle(handler: Arc<impl Kv>, request: Request<Message>, sampled: Option<SampledCall>) -> KvReply {
    let (metadata, extensions, message) = request.into_parts();
    let is_write = message.is_write();
    let answered = match message {
        Message::Range(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            handler
                .range(request)
                .await
                .and_then(|response| encode_response(response, sampled))
        }
        Message::Put(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            handler
                .put(request)
                .await
                .and_then(|response| encode_response(response, sampled))
        }
        Message::DeleteRange(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            handler
                .delete_range(request)
                .await
                .and_then(|response| encode_response(response, sampled))
        }
        Message::Txn(message) => {
            let request = Request::from_parts(metadata, extensions, message);
            handler
                .txn(request)
                .await
                .and_then(|response| encode_response(response, sampled))
        }
    };
    answered.unwrap_or_else(|error| KvReply::from_error(error, is_write))
}

/// Returns the rest of an evicted response.
pub(super) fn resume(response: Arc<UnsentResponse>) -> KvReplyFuture {
    Box::pin(async move {
        let rest = response.resume().await.map_err(eviction_status);
        rest.map_or_else(KvReply::Error, KvReply::Chunked)
    })
}

fn encode_response(
    mut response: Response<impl prost::Message>,
    sampled: Option<SampledCall>,
) -> Result<KvReply, Status> {
    if let Some(sampled) = sampled {
        sampled.finish_message(&response);
    }
    if let Some(unsent) = take_encoded(&mut response) {
        return Ok(KvReply::Chunked(unsent));
    }
    let message = response.into_inner();
    let length = message.encoded_len();
    let prefix_length = u32::try_from(length)
        .map_err(|_| Status::out_of_range("synod: the response exceeds the maximum message size: request less data"))?;
    let mut bytes = BytesMut::with_capacity(PREFIX_LEN + length);
    bytes.put_u8(0);
    bytes.put_u32(prefix_length);
    message
        .encode(&mut bytes)
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(KvReply::Message(bytes.freeze()))
}
