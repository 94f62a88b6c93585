//! Routes a request to the gRPC service that its path names.

use std::convert::Infallible;
use std::sync::Arc;

use http::HeaderMap;
use proto::etcdserverpb::auth_server::AuthServer;
use proto::etcdserverpb::cluster_server::ClusterServer;
use proto::etcdserverpb::kv_server::{Kv, KvServer};
use proto::etcdserverpb::lease_server::{Lease, LeaseServer};
use proto::etcdserverpb::maintenance_server::MaintenanceServer;
use proto::etcdserverpb::watch_server::{Watch, WatchServer};
use proto::v3electionpb::election_server::{Election, ElectionServer};
use proto::v3lockpb::lock_server::{Lock, LockServer};
use storage::machine::RequestLimits;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::codegen::{BoxFuture, Service as _, StdError};
use tonic::{Code, Request, Status};

use super::call_trace::CallTrace;
use super::fast_path::call::{self, KvReply, KvReplyFuture, Message};
use super::request_budget::RequestBudget;
use crate::Api;
use crate::reads::budget::ResponseBudget;
use crate::reads::range_encoder;
use crate::services::auth::{AuthGuard, has_token};
use crate::services::client_url::RequestHost;
use crate::services::sampling::{SampledCall, SampledKv};

/// How far tonic's message limit exceeds the maximum request size. With this margin, a request that is slightly too
/// large gets etcd's error instead of tonic's.
const MESSAGE_LIMIT_MARGIN: usize = 512 << 10;

/// tonic's default message limit, which applies to the services that set no other.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 4 << 20;

/// Returns the size of the largest message that any service accepts.
pub(crate) fn max_message_bytes(limits: RequestLimits) -> usize {
    (limits.max_request_bytes + MESSAGE_LIMIT_MARGIN).max(DEFAULT_MAX_MESSAGE_BYTES)
}

/// Selects the gRPC service by the path prefix. A few string comparisons are cheaper than a general-purpose router.
#[derive(Clone)]
pub(crate) struct ServiceRouter {
    pub(super) api: Arc<Api>,
    unguarded: Services<Api>,
    /// The services that are used while authentication is enabled.
    guarded: Services<AuthGuard>,
    /// The administrative services are always guarded, because the guard also records their audit events.
    auth: AuthServer<AuthGuard>,
    cluster: ClusterServer<AuthGuard>,
    maintenance: MaintenanceServer<AuthGuard>,
}

/// The services that skip the guard while authentication is disabled.
#[derive(Clone)]
struct Services<A> {
    /// The handler that `kv` wraps. The fast path calls this handler directly.
    handler: Arc<A>,
    kv: KvServer<SampledKv<A>>,
    lease: LeaseServer<A>,
    watch: WatchServer<A>,
    lock: LockServer<A>,
    election: ElectionServer<A>,
}

impl ServiceRouter {
    /// Returns the memory budget for partially received requests.
    pub(crate) fn request_budget(&self) -> &Arc<RequestBudget> {
        &self.api.request_budget
    }

    pub(crate) fn response_budget(&self) -> &Arc<ResponseBudget> {
        &self.api.response_budget
    }

    pub(crate) fn new(api: Api) -> ServiceRouter {
        let largest = api.inner.limits.max_request_bytes + MESSAGE_LIMIT_MARGIN;
        ServiceRouter {
            unguarded: Services::new(api.clone(), largest),
            guarded: Services::new(api.guarded(), largest),
            auth: AuthServer::new(api.guarded()).accept_compressed(Gzip),
            cluster: ClusterServer::new(api.guarded()).accept_compressed(Gzip),
            maintenance: MaintenanceServer::new(api.guarded()).accept_compressed(Gzip),
            api: Arc::new(api),
        }
    }

    /// Counts a call that has failed before it could be passed to this router.
    pub(crate) fn record_rejection(&self, headers: &HeaderMap) {
        SampledCall::new(self.api.clone(), headers).finish(true);
    }
}

impl<A: Kv + Lease + Watch + Lock + Election + Clone> Services<A> {
    fn new(service: A, largest: usize) -> Services<A> {
        // tonic decompresses requests. Responses are compressed by the `compression` module.
        let handler = Arc::new(service.clone());
        Services {
            kv: KvServer::new(SampledKv(service.clone()))
                .accept_compressed(Gzip)
                .max_decoding_message_size(largest)
                .max_encoding_message_size(usize::MAX),
            lease: LeaseServer::new(service.clone())
                .accept_compressed(Gzip)
                .max_encoding_message_size(usize::MAX),
            watch: WatchServer::new(service.clone())
                .accept_compressed(Gzip)
                .max_encoding_message_size(usize::MAX),
            lock: LockServer::new(service.clone()).accept_compressed(Gzip),
            election: ElectionServer::new(service).accept_compressed(Gzip),
            handler,
        }
    }

    fn call<B>(&self, request: http::Request<B>) -> BoxFuture<http::Response<Body>, Infallible>
    where
        B: tonic::codegen::Body<Data: Send, Error: Into<StdError> + Send> + Send + 'static,
    {
        let path = request.uri().path();
        if path.starts_with("/etcdserverpb.KV/") {
            let call = self.kv.clone().call(request);
            Box::pin(async move { call.await.map(range_encoder::use_encoded_body) })
        } else if path.starts_with("/etcdserverpb.Lease/") {
            let call = self.lease.clone().call(request);
            Box::pin(async move { call.await.map(range_encoder::use_encoded_body) })
        } else if path.starts_with("/etcdserverpb.Watch/") {
            let call = self.watch.clone().call(request);
            Box::pin(async move { call.await.map(crate::watch::use_encoded_body) })
        } else if path.starts_with("/v3lockpb.Lock/") {
            self.lock.clone().call(request)
        } else if path.starts_with("/v3electionpb.Election/") {
            self.election.clone().call(request)
        } else {
            let service = path.split('/').nth(1).unwrap_or_default();
            let status = Status::unimplemented(format!("synod: the service {service} is not served yet"));
            Box::pin(std::future::ready(Ok(status.into_http())))
        }
    }
}

impl ServiceRouter {
    /// Handles a gRPC call from a client connection or from the JSON gateway.
    pub(crate) fn call<B>(&self, mut request: http::Request<B>) -> BoxFuture<http::Response<Body>, Infallible>
    where
        B: tonic::codegen::Body<Data: Send, Error: Into<StdError> + Send> + Send + 'static,
    {
        let sampled = SampledCall::new(self.api.clone(), request.headers());
        let trace = CallTrace::start(&self.api, request.uri().path(), request.headers());
        let call = if request.uri().path().starts_with("/etcdserverpb.KV/") {
            sampled.attach_to(&mut request);
            self.admit_and_call(request)
        } else {
            sampled.finish_with(self.admit_and_call(request))
        };
        trace.attach(call, code_in_headers)
    }

    fn admit_and_call<B>(&self, mut request: http::Request<B>) -> BoxFuture<http::Response<Body>, Infallible>
    where
        B: tonic::codegen::Body<Data: Send, Error: Into<StdError> + Send> + Send + 'static,
    {
        let Some(held) = self.api.admission_delay(request.uri().path(), request.headers()) else {
            return self.call_now(request);
        };
        let this = self.clone();
        Box::pin(async move {
            match held.await {
                Ok(delay) => {
                    request.extensions_mut().insert(delay);
                    this.call_now(request).await
                }
                Err(status) => Ok(status.into_http()),
            }
        })
    }

    fn call_now<B>(&self, request: http::Request<B>) -> BoxFuture<http::Response<Body>, Infallible>
    where
        B: tonic::codegen::Body<Data: Send, Error: Into<StdError> + Send> + Send + 'static,
    {
        let path = request.uri().path();
        if path.starts_with("/etcdserverpb.Auth/") {
            self.auth.clone().call(request)
        } else if path.starts_with("/etcdserverpb.Cluster/") {
            self.cluster.clone().call(RequestHost::attach(request))
        } else if path.starts_with("/etcdserverpb.Maintenance/") {
            self.maintenance.clone().call(request)
        } else if self.api.is_auth_enabled() || has_token(request.headers()) {
            self.guarded.call(request)
        } else {
            self.unguarded.call(request)
        }
    }

    /// Handles a KV call whose message the fast path has already decoded.
    pub(crate) fn call_kv(&self, request: Request<Message>) -> KvReplyFuture {
        let trace = CallTrace::start(&self.api, request.get_ref().path(), request.metadata().as_ref());
        trace.attach(self.admit_and_call_kv(request), code_of_reply)
    }

    fn admit_and_call_kv(&self, mut request: Request<Message>) -> KvReplyFuture {
        let mut sampled = SampledCall::new(self.api.clone(), request.metadata().as_ref());
        request.get_ref().describe_to(&mut sampled);

        let Some(held) = self
            .api
            .admission_delay(request.get_ref().path(), request.metadata().as_ref())
        else {
            return self.call_kv_now(request, sampled);
        };
        let this = self.clone();
        Box::pin(async move {
            match held.await {
                Ok(delay) => {
                    request.extensions_mut().insert(delay);
                    this.call_kv_now(request, sampled).await
                }
                Err(status) => KvReply::from_error(status, request.get_ref().is_write()),
            }
        })
    }

    fn call_kv_now(&self, request: Request<Message>, sampled: SampledCall) -> KvReplyFuture {
        if self.api.is_auth_enabled() || has_token(request.metadata().as_ref()) {
            Box::pin(call::handle(self.guarded.handler.clone(), request, Some(sampled)))
        } else {
            Box::pin(call::handle(self.unguarded.handler.clone(), request, Some(sampled)))
        }
    }
}

/// A call that fails before its first message has its status in the headers.
fn code_in_headers(result: &Result<http::Response<Body>, Infallible>) -> Code {
    let status = result
        .iter()
        .find_map(|response| response.headers().get(Status::GRPC_STATUS));
    status.map_or(Code::Ok, |status| Code::from_bytes(status.as_bytes()))
}

fn code_of_reply(reply: &KvReply) -> Code {
    match reply {
        KvReply::Error(status) => status.code(),
        KvReply::Message(_) | KvReply::Chunked(_) => Code::Ok,
    }
}
