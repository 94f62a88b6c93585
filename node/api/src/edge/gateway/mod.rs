//! etcd's JSON gateway, which offers the API to clients that support only HTTP and JSON.
//!
//! `POST /v3/kv/range` with `{"key":"Zm9v"}` is the call `KV.Range`. As in protobuf's JSON mapping, bytes are base64,
//! 64-bit numbers are strings, and fields with default values are omitted. Each call is translated to gRPC frames and
//! passed to the [`ServiceRouter`], so every gRPC call is available here. The message descriptors come from the same
//! files as the generated code.
//!
//! A streaming call returns one line per response: `{"result":{…}}`. Watches are also served over WebSocket
//! ([`websocket`]).

pub(crate) mod origin;
mod paths;
mod stream;
mod websocket;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router, middleware};
use bytes::{BufMut, Bytes, BytesMut};
use futures_util::StreamExt;
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header};
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};
use serde::Serialize;
use settings::AllowedOrigins;
use tonic::{Code, Status};

use super::dispatch::ServiceRouter;
use super::http2::rewrite_size_error;
use super::stream_window::{SharedWindow, StreamWindow};
use crate::context::ConnectionInfo;
use crate::descriptors::DESCRIPTOR_POOL;
use crate::reads::budget::UnsentResponse;
use crate::reads::encoded_body::{budgeted_message, converted_chunks};
use stream::MessageReader;

/// The factor by which a JSON request may exceed the gRPC limit. Base64 adds a third, and the rest allows for field
/// names and white space.
const JSON_SIZE_FACTOR: usize = 2;
/// The version prefixes of the gateway's paths. The last two are for clients of etcd 3.3 and 3.4.
const VERSIONS: [&str; 3] = ["v3", "v3beta", "v3alpha"];
/// Prefix of gRPC metadata in HTTP headers.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// Returns the gateway for the client port. It accepts non-browser clients, same-origin pages and pages from `origins`.
pub(crate) fn client_router(calls: ServiceRouter, origins: Arc<AllowedOrigins>) -> Router {
    router(calls).layer(middleware::from_fn_with_state(origins, origin::check_origin))
}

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
    let memory = budgeted_message(&response).map(UnsentResponse::take_reservation);
    let mut answers = MessageReader::new(response.into_body());
    let output = method.output();
    if method.is_server_streaming() {
        let lines = answers.lines(move |message| to_json(&output, message));
        return Ok(json_response(Body::from_stream(lines)));
    }
    let message = answers
        .next()
        .await
        .unwrap_or_else(|| Err(Status::internal("synod: the call returned no response")))?;
    drop(answers);
    let json = to_json(&output, message)?;
    let Some(memory) = memory else {
        return Ok(json_response(Body::from(json)));
    };
    let mut response = json_response(Body::from_stream(converted_chunks(&json, memory)));
    response.headers_mut().insert(header::CONTENT_LENGTH, json.len().into());
    Ok(response)
}

/// Returns the descriptor of a method such as `etcdserverpb.KV/Range`, if the API has it.
fn method(call: &str) -> Option<MethodDescriptor> {
    let (service, name) = call.split_once('/')?;
    let service = DESCRIPTOR_POOL.get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

/// Converts a JSON request body to gRPC frames. The body contains one message, or several for a client-streaming call.
fn frames(json: &[u8], method: &MethodDescriptor) -> Result<Bytes, Status> {
    let input = method.input();
    let mut frames = BytesMut::new();
    let mut documents = serde_json::Deserializer::from_slice(json).into_iter::<serde_json::Value>();
    loop {
        let message = match documents.next() {
            Some(Ok(value)) => from_json(&input, value)?,
            Some(Err(error)) => return Err(Status::invalid_argument(error.to_string())),
            // An empty body is treated as an empty message.
            None if frames.is_empty() => DynamicMessage::new(input.clone()),
            None => return Ok(frames.freeze()),
        };
        let length = u32::try_from(message.encoded_len()).unwrap_or(u32::MAX);
        frames.put_u8(0);
        frames.put_u32(length);
        message
            .encode(&mut frames)
            .map_err(|error| Status::internal(error.to_string()))?;
        if !method.is_client_streaming() {
            return Ok(frames.freeze());
        }
    }
}

fn from_json(kind: &MessageDescriptor, json: serde_json::Value) -> Result<DynamicMessage, Status> {
    // As in etcd, unknown fields are ignored.
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    DynamicMessage::deserialize_with_options(kind.clone(), json, &options)
        .map_err(|error| Status::invalid_argument(error.to_string()))
}

fn to_json(kind: &MessageDescriptor, message: Bytes) -> Result<Vec<u8>, Status> {
    let broken =
        |error: &dyn std::fmt::Display| Status::internal(format!("synod: cannot encode the response as JSON: {error}"));
    let message = DynamicMessage::decode(kind.clone(), message).map_err(|error| broken(&error))?;
    let options = SerializeOptions::new().use_proto_field_name(true);
    let mut json = Vec::new();
    let mut serializer = serde_json::Serializer::new(&mut json);
    message
        .serialize_with_options(&mut serializer, &options)
        .map_err(|error| broken(&error))?;
    Ok(json)
}

/// Builds the gRPC request for a call, including the client's metadata.
fn request(call: &str, headers: &HeaderMap, body: Body) -> Result<Request<Body>, Status> {
    let mut request = Request::new(body);
    *request.method_mut() = http::Method::POST;
    *request.version_mut() = http::Version::HTTP_2;
    *request.uri_mut() = format!("/{call}")
        .parse()
        .map_err(|_| Status::internal("synod: no such call"))?;
    let grpc_headers = request.headers_mut();
    grpc_headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    grpc_headers.insert(header::TE, HeaderValue::from_static("trailers"));
    for (name, value) in headers {
        let name = match name.as_str() {
            "authorization" | "grpc-timeout" | "host" => name.clone(),
            other => match other.strip_prefix(METADATA_PREFIX).map(HeaderName::try_from) {
                Some(Ok(name)) if name != header::CONTENT_TYPE && name != header::TE => name,
                _ => continue,
            },
        };
        grpc_headers.append(name, value.clone());
    }
    Ok(request)
}

fn json_response(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// The JSON body of an error, in the format of etcd's gateway.
#[derive(Serialize)]
struct ErrorBody<'a> {
    error: &'a str,
    message: &'a str,
    code: i32,
}

pub(crate) fn error_response(status: &Status) -> Response {
    let body = ErrorBody {
        error: status.message(),
        message: status.message(),
        code: status.code().into(),
    };
    let json = serde_json::to_string(&body).expect("strings and numbers serialize to JSON");
    let mut response = json_response(Body::from(json));
    *response.status_mut() = http_status(status.code());
    response
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
