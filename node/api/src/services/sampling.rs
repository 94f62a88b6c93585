//! Reports client calls to the keyspace's [traffic samples](engine::usage::traffic).
//!
//! A call counts in the samples that run when it ends, so each has a [`SampledCall`] from its arrival on. That keeps
//! only the token, the start of the key and the request's size. The client is identified, and the response is measured,
//! only if a sample is running at the end.

use std::convert::Infallible;
use std::sync::Arc;

use admin_api::usage::Traffic;
use engine::usage::traffic::{ClientId, SampledKey, TrafficSampler};
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use prost::Message;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use tonic::body::Body;
use tonic::{Request, Response, Status};

use super::auth::token_in;
use crate::Api;
use crate::reads::encoded_body::{encoded_bytes, inspect_stream};

type ResponseFuture<'a, T> = BoxFuture<'a, Result<Response<T>, Status>>;

/// A KV service for tonic that adds the key and the sizes to the [`SampledCall`] that is attached to each request. It
/// wraps the permission checks, so it also sees denied calls.
pub(crate) struct SampledKv<S>(pub(crate) S);

/// Implements a method in the form that `async_trait` expands to.
macro_rules! sampled_method {
    ($method:ident($request:ty) -> $response:ty, $key:expr, $finish:ident) => {
        fn $method<'s, 'f>(&'s self, mut request: Request<$request>) -> ResponseFuture<'f, $response>
        where
            's: 'f,
            Self: 'f,
        {
            let Some(mut call) = request
                .extensions_mut()
                .remove()
                .and_then(Arc::<SampledCall>::into_inner)
            else {
                return self.0.$method(request);
            };
            let key: fn(&$request) -> Option<&[u8]> = $key;
            call.on_request(key(request.get_ref()), request.get_ref().encoded_len());
            let response = self.0.$method(request);
            Box::pin(async move {
                let mut response = response.await?;
                call.$finish(&mut response);
                Ok(response)
            })
        }
    };
}

impl<S: Kv> Kv for SampledKv<S> {
    type RangeStreamStream = S::RangeStreamStream;

    sampled_method!(range(RangeRequest) -> RangeResponse, |range| Some(&range.key), finish_message);
    sampled_method!(range_stream(RangeRequest) -> S::RangeStreamStream, |range| Some(&range.key), finish_stream);
    sampled_method!(put(PutRequest) -> PutResponse, |put| Some(&put.key), finish_message);
    sampled_method!(delete_range(DeleteRangeRequest) -> DeleteRangeResponse, |range| Some(&range.key), finish_message);
    sampled_method!(txn(TxnRequest) -> TxnResponse, first_key, finish_message);
    sampled_method!(compact(CompactionRequest) -> CompactionResponse, |_| None, finish_message);
}

/// Returns the key for which a transaction counts: that of its first operation, or else of its first comparison.
pub(crate) fn first_key(txn: &TxnRequest) -> Option<&[u8]> {
    let mut operations = txn.success.iter().chain(&txn.failure);
    let key = operations.find_map(|operation| match operation.request.as_ref()? {
        Op::RequestRange(range) => Some(&range.key[..]),
        Op::RequestPut(put) => Some(&put.key[..]),
        Op::RequestDeleteRange(range) => Some(&range.key[..]),
        Op::RequestTxn(nested) => first_key(nested),
    });
    key.or_else(|| Some(&txn.compare.first()?.key[..]))
}

/// A call in progress. Dropping it records the call, as an error unless it has succeeded. That must happen in the task
/// of its connection.
pub(crate) struct SampledCall {
    api: Arc<Api>,
    caller: Caller,
    key: Option<SampledKey>,
    traffic: Traffic,
}

enum Caller {
    /// The token of the request, which is verified only if the call is counted.
    Unidentified(Option<HeaderValue>),
    Identified(ClientId),
}

impl SampledCall {
    /// Starts a call with these headers.
    pub(crate) fn new(api: Arc<Api>, headers: &HeaderMap) -> SampledCall {
        SampledCall::start(api, Caller::Unidentified(token_in(headers).cloned()))
    }

    /// Starts a request within a stream of `client`.
    pub(crate) fn in_stream(api: Arc<Api>, client: ClientId) -> SampledCall {
        SampledCall::start(api, Caller::Identified(client))
    }

    fn start(api: Arc<Api>, caller: Caller) -> SampledCall {
        SampledCall {
            api,
            caller,
            key: None,
            traffic: Traffic {
                requests: 1,
                errors: 1,
                ..Traffic::default()
            },
        }
    }

    /// Passes the call to [`SampledKv`]. If the request never arrives there, for example because it is too large, the
    /// call counts as an error without a key.
    pub(crate) fn attach_to<B>(self, request: &mut http::Request<B>) {
        request.extensions_mut().insert(Arc::new(self));
    }

    /// Sets the key and the size of a KV request.
    pub(crate) fn on_request(&mut self, key: Option<&[u8]>, bytes: usize) {
        self.key = key.map(SampledKey::new);
        self.traffic.received_bytes = bytes as u64;
    }

    /// Records the call.
    pub(crate) fn finish(mut self, has_failed: bool) {
        self.traffic.errors = has_failed.into();
    }

    /// Records the call when `response` resolves. An error in a later message of a stream does not count.
    pub(crate) fn finish_with(
        self,
        response: BoxFuture<'static, Result<http::Response<Body>, Infallible>>,
    ) -> BoxFuture<'static, Result<http::Response<Body>, Infallible>> {
        Box::pin(async move {
            let response = response.await?;
            let code = response.headers().get(Status::GRPC_STATUS);
            self.finish(code.is_some_and(|code| code != "0"));
            Ok(response)
        })
    }

    /// Records a KV call that has succeeded.
    pub(crate) fn finish_message(mut self, response: &Response<impl Message>) {
        if self.is_sampled() {
            let bytes = encoded_bytes(response).unwrap_or_else(|| response.get_ref().encoded_len());
            self.traffic.sent_bytes = bytes as u64;
        }
        self.finish(false);
    }

    /// Records each message of a range stream, and the call when the stream is dropped.
    fn finish_stream<T>(mut self, response: &mut Response<T>) {
        // A sorted range is a single message.
        (self.traffic.errors, self.traffic.sent_bytes) = (0, encoded_bytes(response).unwrap_or(0) as u64);
        inspect_stream(response, move |bytes| {
            self.record(Traffic {
                errors: bytes.is_none().into(),
                sent_bytes: bytes.unwrap_or(0) as u64,
                ..Traffic::default()
            });
        });
    }

    fn is_sampled(&self) -> bool {
        self.api.traffic().is_active()
    }

    fn record(&self, traffic: Traffic) {
        if !self.is_sampled() {
            return;
        }
        let client = match &self.caller {
            Caller::Unidentified(token) => self.api.client_with_token(token.as_ref()),
            Caller::Identified(client) => client.clone(),
        };
        self.api.traffic().record(&client, self.key.as_ref(), traffic);
    }
}

impl Drop for SampledCall {
    fn drop(&mut self) {
        self.record(self.traffic);
    }
}

impl Api {
    pub(crate) fn traffic(&self) -> &Arc<TrafficSampler> {
        self.inner.requests.traffic()
    }

    /// Identifies the client of a request with these headers. Must be called in the task of its connection.
    pub(crate) fn client_id(&self, headers: &HeaderMap) -> ClientId {
        self.client_with_token(token_in(headers))
    }

    fn client_with_token(&self, token: Option<&HeaderValue>) -> ClientId {
        ClientId::current(token.and_then(|token| self.user_of_token(token)))
    }
}
