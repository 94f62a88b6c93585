//! Watches over WebSocket at `/v3/watch`. Each frame carries one JSON message, in both directions.
//!
//! A browser can neither stream messages in an HTTP request nor set the headers of a WebSocket. As in etcd's gateway,
//! the token is therefore sent as a subprotocol: `Sec-WebSocket-Protocol: Bearer, TOKEN`.

use std::convert::Infallible;
use std::pin::pin;

use axum::body::Body;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, Utf8Bytes, WebSocket, WebSocketUpgrade};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::{Error, Extension};
use bytes::Bytes;
use futures_util::StreamExt;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::stream::{MessageReader, error_line};
use super::{frames, method, request, to_json};
use crate::context::ConnectionGuard;
use crate::edge::dispatch::ServiceRouter;

pub(super) const WATCH: &str = "etcdserverpb.Watch/Watch";

/// The maximum size of a client's message. The limit is low because a partially received message occupies memory before
/// the client has been authenticated.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// The size of the read buffer. It is small because watch clients send little.
const READ_BUFFER_BYTES: usize = 4 << 10;

/// Upgrades a watch request to a WebSocket. All other calls must use `POST`.
pub(super) async fn handle(
    State(calls): State<ServiceRouter>,
    Path(path): Path<String>,
    guard: Option<Extension<ConnectionGuard>>,
    mut headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Response {
    let upgrade = match upgrade {
        Ok(upgrade) if path == "watch" => upgrade,
        _ => return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "POST")]).into_response(),
    };
    if let Some(token) = token(&headers) {
        headers.insert(header::AUTHORIZATION, token);
    }
    let upgrade = upgrade
        .max_message_size(MAX_MESSAGE_BYTES)
        .max_frame_size(MAX_MESSAGE_BYTES);
    let upgrade = upgrade.read_buffer_size(READ_BUFFER_BYTES).write_buffer_size(0);
    upgrade.protocols(["Bearer"]).on_upgrade(move |mut socket| async move {
        // An error only means that the client has disconnected.
        let _ = forward(&mut socket, &calls, &headers).await;
        drop(guard);
    })
}

/// Returns the token that follows `Bearer` in the list of subprotocols.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let (scheme, token) = protocols.split_once(',')?;
    let is_ours = scheme.trim().eq_ignore_ascii_case("bearer");
    is_ours.then(|| HeaderValue::from_str(token.trim()).ok())?
}

/// Forwards requests and responses until either side closes the connection.
async fn forward(socket: &mut WebSocket, calls: &ServiceRouter, headers: &HeaderMap) -> Result<(), Error> {
    let method = method(WATCH).expect("Watch is part of the API");
    let (sender, receiver) = mpsc::channel::<Result<Bytes, Infallible>>(1);
    let body = Body::from_stream(ReceiverStream::new(receiver));
    let request = request(WATCH, headers, body).expect("the path is a valid constant");
    let Ok(response) = calls.call(request).await;
    if let Some(status) = Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok) {
        return close_with_error(socket, &status).await;
    }
    let output = method.output();
    let lines = MessageReader::new(response.into_body()).lines(move |message| to_json(&output, message));
    let mut lines = pin!(lines);
    // A client message that the gRPC call has not accepted yet. No further message is read from the socket until it has
    // been accepted.
    let mut pending = None;
    loop {
        tokio::select! {
            line = lines.next() => match line {
                Some(Ok(line)) => socket.send(text_message(&line)).await?,
                None => return socket.send(Message::Close(None)).await,
            },
            message = socket.recv(), if pending.is_none() => match message.transpose()? {
                Some(message @ (Message::Text(_) | Message::Binary(_))) => match frames(&message.into_data(), &method) {
                    Ok(frames) => pending = Some(frames),
                    Err(status) => return close_with_error(socket, &status).await,
                },
                Some(Message::Ping(_) | Message::Pong(_)) => {}
                Some(Message::Close(_)) => {
                    // The WebSocket library sends its close frame during the next read.
                    let _ = socket.recv().await;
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

/// Sends an error and closes the WebSocket.
async fn close_with_error(socket: &mut WebSocket, status: &Status) -> Result<(), Error> {
    socket.send(text_message(&error_line(status))).await?;
    socket.send(Message::Close(None)).await
}

/// Converts a JSON line to a text message.
fn text_message(line: &[u8]) -> Message {
    let line = Bytes::copy_from_slice(line.trim_ascii_end());
    Message::Text(Utf8Bytes::try_from(line).expect("JSON is UTF-8"))
}
