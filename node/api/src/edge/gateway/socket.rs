//! Watches over WebSocket: `/v3/watch`, with one message of JSON in each frame, both ways.
//!
//! A browser cannot send further messages within an HTTP request, nor set the headers of a WebSocket. So the token is
//! in the list of protocols, as in etcd's gateway: `Sec-WebSocket-Protocol: Bearer, TOKEN`.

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

use super::stream::{Answers, error_line};
use super::{frames, method, request, to_json};
use crate::edge::dispatch::Dispatch;
use crate::listen::http::Visit;

pub(super) const WATCH: &str = "etcdserverpb.Watch/Watch";

/// Maximum size of a client's message. An incomplete one takes memory before its client has logged in.
const LARGEST: usize = 64 << 10;
/// Size of the read buffer: clients send little here.
const READ: usize = 4 << 10;

/// Opens a WebSocket for a watch; all other calls use `POST`.
pub(super) async fn answer(
    State(calls): State<Dispatch>,
    Path(path): Path<String>,
    visit: Option<Extension<Visit>>,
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
    let upgrade = upgrade.max_message_size(LARGEST).max_frame_size(LARGEST);
    let upgrade = upgrade.read_buffer_size(READ).write_buffer_size(0);
    upgrade.protocols(["Bearer"]).on_upgrade(move |mut socket| async move {
        // The client may be gone.
        let _ = converse(&mut socket, &calls, &headers).await;
        drop(visit);
    })
}

/// The token after `Bearer` in the list of protocols.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let (scheme, token) = protocols.split_once(',')?;
    let is_ours = scheme.trim().eq_ignore_ascii_case("bearer");
    is_ours.then(|| HeaderValue::from_str(token.trim()).ok())?
}

/// Passes on requests and responses until either side closes the connection.
async fn converse(socket: &mut WebSocket, calls: &Dispatch, headers: &HeaderMap) -> Result<(), Error> {
    let method = method(WATCH).expect("it is part of the API");
    let (asks, asked) = mpsc::channel::<Result<Bytes, Infallible>>(1);
    let body = Body::from_stream(ReceiverStream::new(asked));
    let request = request(WATCH, headers, body).expect("it is a path");
    let Ok(response) = calls.call(request).await;
    if let Some(status) = Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok) {
        return end(socket, &status).await;
    }
    let output = method.output();
    let lines = Answers::new(response.into_body()).lines(move |message| to_json(&output, message));
    let mut lines = pin!(lines);
    // The client's last message. The next one is read only after the call has taken it.
    let mut said = None;
    loop {
        tokio::select! {
            line = lines.next() => match line {
                Some(Ok(line)) => socket.send(text(&line)).await?,
                None => return socket.send(Message::Close(None)).await,
            },
            message = socket.recv(), if said.is_none() => match message.transpose()? {
                Some(message @ (Message::Text(_) | Message::Binary(_))) => match frames(&message.into_data(), &method) {
                    Ok(frames) => said = Some(frames),
                    Err(status) => return end(socket, &status).await,
                },
                Some(Message::Ping(_) | Message::Pong(_)) => {}
                Some(Message::Close(_)) => {
                    // The library answers when it reads on.
                    let _ = socket.recv().await;
                    return Ok(());
                }
                None => return Ok(()),
            },
            // A call that has ended takes no more messages; its last line has the reason.
            place = asks.reserve(), if said.is_some() => if let (Ok(place), Some(frames)) = (place, said.take()) {
                place.send(Ok(frames));
            },
        }
    }
}

/// Closes the WebSocket with a reason.
async fn end(socket: &mut WebSocket, status: &Status) -> Result<(), Error> {
    socket.send(text(&error_line(status))).await?;
    socket.send(Message::Close(None)).await
}

/// A line as a message.
fn text(line: &[u8]) -> Message {
    let line = Bytes::copy_from_slice(line.trim_ascii_end());
    Message::Text(Utf8Bytes::try_from(line).expect("JSON is UTF-8"))
}
