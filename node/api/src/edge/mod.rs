//! The protocol layer: decodes the bytes of a connection into service calls, and encodes their results as responses.
//!
//! | module | job |
//! |---|---|
//! | [`routing`], [`keyspace_services`] | the services of a keyspace, and the routing of a connection's requests; start here |
//! | [`keyspace_selector`], [`rejection`] | selects the keyspace for a request, or rejects the request |
//! | [`go_client`] | moves the logins and streams of etcd's Go client to its next endpoint |
//! | [`go_retries`] | makes gRPC repeat that client's refused streams at another endpoint |
//! | [`range_fallback`] | makes Kubernetes repeat a rejected `RangeStream` as `Range` |
//! | [`fast_path`] | serves ordinary KV calls directly from the socket |
//! | [`connection`], [`http2`], [`grpc`] | serve all other HTTP/2 requests through hyper and tonic |
//! | [`dispatch`] | routes a gRPC call to its service |
//! | [`call_trace`] | the trace context and the span of a call |
//! | [`gateway`], [`origin`] | the JSON gateway; its cross-origin protection |
//! | [`raw_output`] | lets an HTTP/1.1 response write its own chunks |
//! | [`request_budget`], [`compression`] | the memory limit for incoming requests; gzip for responses |
//! | [`stream_window`] | holds back large requests at their clients |
//! | [`reflection`] | gRPC reflection and health, for generic tools |

mod call_trace;
pub(crate) mod compression;
pub(crate) mod connection;
pub(crate) mod dispatch;
pub(crate) mod fast_path;
pub(crate) mod gateway;
mod go_client;
pub(crate) mod go_retries;
mod grpc;
pub(crate) mod http2;
pub(crate) mod keyspace_selector;
pub(crate) mod keyspace_services;
mod origin;
mod range_fallback;
pub(crate) mod raw_output;
pub(crate) mod reflection;
pub(crate) mod rejection;
pub(crate) mod request_budget;
pub(crate) mod routing;
mod stream_window;
