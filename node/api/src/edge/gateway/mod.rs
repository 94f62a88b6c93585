//! etcd's JSON gateway, which offers the API to clients that support only HTTP and JSON.
//!
//! `POST /v3/kv/range` with `{"key":"Zm9v"}` is the call `KV.Range`. As in protobuf's JSON mapping, bytes are base64,
//! 64-bit numbers are strings, and fields with default values are omitted. Each call is translated to gRPC frames and
//! passed to the [`ServiceRouter`], so every gRPC call is available here. The message descriptors come from the same
//! files as the generated code.
//!
//! A streaming call returns one line per response: `{"result":{…}}`. Watches are also served over WebSocket
//! ([`websocket`]).

mod json;
mod paths;
mod request;
mod response;
mod stream;
mod websocket;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router};
use futures_util::{StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use tonic::{Code, Status};

use super::dispatch::ServiceRouter;
use super::grpc::rewrite_size_error;
use super::stream_window::{SharedWindow, StreamWindow};
use crate::context::ConnectionInfo;
use request::{frames, method, request};
pub(crate) use response::error_response;
use response::json_response;
use stream::MessageReader;

/// The factor by which a JSON request may exceed the gRPC limit. Base64 adds a third, and the rest allows for field
/// names and white space.
const JSON_SIZE_FACTOR: usize = 2;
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

async fn handle(
    State(calls): State<ServiceRouter>,
    Path(path): Path<String>,
    reached: Option<Extension<ConnectionInfo>>,
    window: Option<Extension<SharedWindow>>,
    uri: http::Uri,
    mut headers: HeaderMap,
    body: Body,
) -> Response {
    // In HTTP/2, the host is part of the URI.
    if let Some(host) = uri
        .authority()
        .and_then(|host| HeaderValue::try_from(host.as_str()).ok())
    {
        headers.entry(header::HOST).or_insert(host);
    }
    let Some(call) = paths::grpc_method(&path) else {
        return (StatusCode::NOT_FOUND, "Not Found\n").into_response();
    };
    let window = window.and_then(|Extension(window)| window.take());
    match translate(&calls, call, (&headers, reached), body, window).await {
        Ok(response) => response,
        Err(status) => error_response(&status),
    }
}

async fn translate(
    calls: &ServiceRouter,
    call: &str,
    (headers, reached): (&HeaderMap, Option<Extension<ConnectionInfo>>),
    body: Body,
    window: Option<StreamWindow>,
) -> Result<Response, Status> {
    let method = method(call).ok_or_else(|| Status::unimplemented(format!("synod: {call} is not served yet")))?;
    let intake = calls.request_budget();
    let json = intake
        .read(body, window, JSON_SIZE_FACTOR * intake.max_message_bytes())
        .await?;
    let frames = frames(&json.bytes, &method)?;
    // Other calls may last indefinitely, so they release their memory here.
    let reservation = json.into_reservation().filter(|_| call.starts_with("etcdserverpb.KV/"));
    // A watch client keeps reading events after it has sent its request, so the request stream must stay open.
    let body = if call == websocket::WATCH {
        let first = futures_util::stream::iter([Ok::<_, std::convert::Infallible>(frames)]);
        Body::from_stream(first.chain(futures_util::stream::pending()))
    } else {
        Body::from(frames)
    };
    let mut request = request(call, headers, body)?;
    if let Some(Extension(reached)) = reached {
        request.extensions_mut().insert(reached);
    }
    if let Some(reservation) = reservation {
        request.extensions_mut().insert(reservation);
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
    Ok(json_response(Body::from_stream(parts.map_ok(|part| part.bytes))))
}
