//! etcd's JSON gateway, which offers the API to clients that support only HTTP and JSON.
//!
//! `POST /v3/kv/range` with `{"key":"Zm9v"}` is the call `KV.Range`. As in protobuf's JSON mapping, bytes are base64,
//! 64-bit numbers are strings, and fields with default values are omitted. Each call is translated to gRPC frames and
//! passed to the [`ServiceRouter`], so every gRPC call is available here. The message descriptors come from the same
//! files as the generated code.
//!
//! A streaming call returns one line per response: `{"result":{…}}`, in [one HTTP chunk](chunks). Its client may
//! [send further requests](request_stream) meanwhile. Such calls are also served over WebSocket ([`websocket`]).

mod chunks;
mod event_size;
mod json;
mod paths;
mod request;
mod request_stream;
mod response;
mod stream;
mod websocket;

use std::pin::Pin;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use futures_util::{StreamExt, TryStreamExt};
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use prost_reflect::MethodDescriptor;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::dispatch::ServiceRouter;
use super::grpc::rewrite_size_error;
use super::raw_output::RawOutput;
use super::stream_window::SharedWindow;
use crate::context::ConnectionInfo;
use crate::request_memory::RequestReservation;
use crate::services::watch::EventSizer;
use request::{frames, method, request};
pub(crate) use response::error_response;
use response::json_response;
use stream::MessageReader;

/// The factor by which a JSON request may exceed the gRPC limit. Base64 adds a third, and the rest allows for field
/// names and white space.
const JSON_SIZE_FACTOR: usize = 2;
/// How long the response to a request stream waits for the first request, so that its error can set the HTTP status.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);
/// The version prefixes of the gateway's paths. The last two are for clients of etcd 3.3 and 3.4.
const VERSIONS: [&str; 3] = ["v3", "v3beta", "v3alpha"];

/// Returns the gateway's routes.
pub(crate) fn router(calls: ServiceRouter) -> Router {
    let mut router = Router::new();
    for version in VERSIONS {
        router = router.route(&format!("/{version}/{{*path}}"), post(handle).get(websocket::handle));
    }
    router.with_state(calls)
}

/// Returns whether `path` looks like a gateway path, even if no such route exists.
pub(crate) fn is_gateway_path(path: &str) -> bool {
    path.split('/').any(|part| VERSIONS.contains(&part))
}

async fn handle(State(calls): State<ServiceRouter>, Path(path): Path<String>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    // In HTTP/2, the host is part of the URI.
    if let Some(host) = head.uri.authority()
        && let Ok(host) = HeaderValue::try_from(host.as_str())
    {
        head.headers.entry(header::HOST).or_insert(host);
    }

    let Some(call) = paths::grpc_method(&path) else {
        return (StatusCode::NOT_FOUND, "Not Found\n").into_response();
    };
    match translate(&calls, call, &head, body).await {
        Ok(response) => response,
        Err(status) => error_response(&status),
    }
}

async fn translate(calls: &ServiceRouter, call: &str, head: &Parts, body: Body) -> Result<Response, Status> {
    let method = method(call).ok_or_else(|| Status::unimplemented(format!("synod: {call} is not served yet")))?;
    let requests = read_requests(calls, &method, head, body).await;
    let (body, reservation) = requests.inspect_err(|_| calls.record_rejection(&head.headers))?;
    let output = head.extensions.get::<RawOutput>();

    let mut request = request(call, &head.headers, body)?;
    let extensions = request.extensions_mut();
    if let Some(reached) = head.extensions.get::<ConnectionInfo>() {
        extensions.insert(*reached);
    }
    // Other calls may last indefinitely, so they release their memory here.
    if let Some(reservation) = reservation.filter(|_| call.starts_with("etcdserverpb.KV/")) {
        extensions.insert(reservation);
    }
    if output.is_some() {
        extensions.insert(EventSizer(event_size::event_bytes));
    }

    // The call is infallible, because errors are returned as a gRPC status.
    let Ok(mut response) = calls.call(request).await;
    rewrite_size_error(response.headers_mut());
    if let Some(status) = Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok) {
        return Err(status);
    }

    let mut reader = MessageReader::new(response.into_body(), &method);
    let mut first = None;
    if !method.is_server_streaming() {
        let part = reader
            .next()
            .await?
            .ok_or_else(|| Status::internal("synod: the call returned no response"))?;
        if part.is_last {
            return Ok(json_response(Body::from(part.bytes)));
        }
        first = Some(Ok(part));
    }

    let parts = futures_util::stream::iter(first).chain(reader.into_parts());
    Ok(json_response(match output {
        Some(output) if method.is_server_streaming() => {
            let budget = calls.response_budget().clone();
            Body::from_stream(chunks::one_chunk_per_line(parts.boxed(), output.clone(), budget))
        }
        _ => Body::from_stream(parts.map_ok(|part| part.bytes)),
    }))
}

/// Converts an HTTP body to that of the gRPC call. Also returns its memory, if it was read as a whole.
async fn read_requests(
    calls: &ServiceRouter,
    method: &MethodDescriptor,
    head: &Parts,
    body: Body,
) -> Result<(Body, Option<RequestReservation>), Status> {
    let budget = calls.request_budget();
    let max_bytes = JSON_SIZE_FACTOR * budget.max_message_bytes();
    let window = head.extensions.get().and_then(SharedWindow::take);

    if !method.is_client_streaming() || body.size_hint().exact().is_some() {
        let json = budget.read(body, window, max_bytes).await?;
        return Ok((Body::from(frames(&json.bytes, method)?), json.into_reservation()));
    }

    let requests = request_stream::request_frames(body, window, method.clone(), budget.clone(), max_bytes);
    let mut requests = requests.peekable();
    if let Ok(Some(Err(status))) = timeout(FIRST_REQUEST_WAIT, Pin::new(&mut requests).peek()).await {
        return Err(status.clone());
    }
    Ok((Body::from_stream(requests), None))
}
