//! Streaming calls over WebSocket, such as `/v3/watch`. Each message is one JSON document, in both directions.
//!
//! A browser can neither stream messages in an HTTP request nor set the headers of a WebSocket. As in etcd's gateway,
//! the token is therefore sent as a subprotocol: `Sec-WebSocket-Protocol: Bearer, TOKEN`.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use engine::client_connection::ClientConnection;
use futures_util::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use prost_reflect::MethodDescriptor;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tonic::{Code, Status};

use super::paths::grpc_method;
use super::request::{frames, method, request};
use super::response::error_response;
use super::stream::{JsonPart, MessageReader, error_line};
use crate::context::{ConnectionGuard, ConnectionInfo};
use crate::edge::dispatch::ServiceRouter;

/// The maximum size of a client's message. The limit is low because a partially received message occupies memory before
/// the client has been authenticated.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// The size of the read buffer. It is small because watch clients send little.
const READ_BUFFER_BYTES: usize = 4 << 10;

/// How long a call with a single request waits for it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// axum's own socket cannot send a message in fragments, and would keep a copy of the largest one.
type WebSocket = WebSocketStream<TokioIo<Upgraded>>;

/// Upgrades the request for a streaming call to a WebSocket. All other calls must use `POST`.
pub(super) async fn handle(
    State(calls): State<ServiceRouter>,
    Path(path): Path<String>,
    guard: Option<Extension<ConnectionGuard>>,
    reached: Option<Extension<ConnectionInfo>>,
    mut headers: HeaderMap,
    connection: Option<Extension<OnUpgrade>>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Response {
    let call = grpc_method(&path).unwrap_or_default();
    let method = method(call).filter(MethodDescriptor::is_server_streaming);
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    let (Some(method), Some(key), Some(Extension(connection)), Ok(upgrade)) = (method, key, connection, upgrade) else {
        return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "POST")]).into_response();
    };
    let upgrade = upgrade.protocols(["Bearer"]);
    let response = (
        StatusCode::SWITCHING_PROTOCOLS,
        [(header::CONNECTION, "upgrade"), (header::UPGRADE, "websocket")],
        [(header::SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()))],
        upgrade
            .selected_protocol()
            .map(|protocol| [(header::SEC_WEBSOCKET_PROTOCOL, protocol.clone())]),
        (),
    );
    if let Some(token) = token(&headers) {
        headers.insert(header::AUTHORIZATION, token);
    }
    let mut request = match request(call, &headers, Body::empty()) {
        Ok(request) => request,
        Err(status) => return error_response(&status),
    };
    if let Some(Extension(reached)) = reached {
        request.extensions_mut().insert(reached);
    }

    let config = WebSocketConfig::default()
        .max_message_size(Some(MAX_MESSAGE_BYTES))
        .max_frame_size(Some(MAX_MESSAGE_BYTES))
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0);
    let task = async move {
        // An error only means that the client has disconnected.
        let Ok(connection) = connection.await else { return };
        let mut socket = WebSocket::from_raw_socket(TokioIo::new(connection), Role::Server, Some(config)).await;
        let _ = forward(&mut socket, &calls, &method, request).await;
        drop(guard);
    };
    match ClientConnection::current() {
        Some(client) => tokio::spawn(client.scope(task)),
        None => tokio::spawn(task),
    };
    response.into_response()
}

/// Returns the token that follows `Bearer` in the list of subprotocols.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let (scheme, token) = protocols.split_once(',')?;
    let is_ours = scheme.trim().eq_ignore_ascii_case("bearer");
    is_ours.then(|| HeaderValue::from_str(token.trim()).ok())?
}

/// Forwards requests and responses until either side closes the connection.
async fn forward(
    socket: &mut WebSocket,
    calls: &ServiceRouter,
    method: &MethodDescriptor,
    mut request: http::Request<Body>,
) -> Result<(), Error> {
    let (sender, receiver) = mpsc::channel::<Result<Bytes, Infallible>>(1);
    *request.body_mut() = if method.is_client_streaming() {
        Body::from_stream(ReceiverStream::new(receiver))
    } else {
        drop(receiver);
        let Ok(Some(message)) = timeout(REQUEST_TIMEOUT, receive_request(socket)).await else {
            return socket.send(Message::Close(None)).await;
        };
        match frames(&message, method) {
            Ok(frames) => Body::from(frames),
            Err(status) => {
                calls.record_rejection(request.headers());
                return close_with_error(socket, &status).await;
            }
        }
    };

    let Ok(response) = calls.call(request).await;
    if let Some(status) = Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok) {
        return close_with_error(socket, &status).await;
    }
    let mut parts = pin!(MessageReader::new(response.into_body(), method).into_parts());
    // No request is read within a fragmented response, because its error could not be sent there.
    let mut is_between_messages = true;
    // A client message that the gRPC call has not accepted yet. No further message is read from the socket until it has
    // been accepted.
    let mut pending = None;
    loop {
        tokio::select! {
            part = parts.next() => match part {
                Some(Ok(part)) => {
                    is_between_messages = part.is_last;
                    socket.send(text_frame(part)).await?;
                }
                Some(Err(_)) | None => return socket.send(Message::Close(None)).await,
            },
            message = socket.next(), if pending.is_none() && is_between_messages => match message.transpose()? {
                Some(message @ (Message::Text(_) | Message::Binary(_))) => match frames(&message.into_data(), method) {
                    Ok(frames) => pending = Some(frames),
                    Err(status) => return close_with_error(socket, &status).await,
                },
                Some(Message::Ping(_) | Message::Pong(_) | Message::Frame(_)) => {}
                Some(Message::Close(_)) => {
                    // The WebSocket library sends its close frame during the next read.
                    let _ = socket.next().await;
                    return Ok(());
                }
                None => return Ok(()),
            },
            // Once the call has ended, it accepts no more messages. That error is ignored here, because the last
            // response line tells the client why the call ended.
            permit = sender.reserve(), if pending.is_some() => if let (Ok(permit), Some(frames)) = (permit, pending.take()) {
                permit.send(Ok(frames));
            },
        }
    }
}

/// Returns the client's next text or binary message, or `None` if it has disconnected.
async fn receive_request(socket: &mut WebSocket) -> Option<Bytes> {
    loop {
        if let message @ (Message::Text(_) | Message::Binary(_)) = socket.next().await?.ok()? {
            return Some(message.into_data());
        }
    }
}

/// Sends an error and closes the WebSocket.
async fn close_with_error(socket: &mut WebSocket, status: &Status) -> Result<(), Error> {
    socket.send(text_frame(error_line(status))).await?;
    socket.send(Message::Close(None)).await
}

/// Converts a part of a JSON line to a frame of a text message, which has no final newline.
fn text_frame(mut part: JsonPart) -> Message {
    part.bytes.truncate(part.bytes.len() - usize::from(part.is_last));
    let kind = if part.is_first { Data::Text } else { Data::Continue };
    Message::Frame(Frame::message(part.bytes, OpCode::Data(kind), part.is_last))
}
