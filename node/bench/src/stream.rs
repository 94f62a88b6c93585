//! A bidirectional gRPC stream.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::Request;

use super::connection::{CallError, WINDOW_BYTES, broken, handshake, request, status};

/// The flow-control window for a client that never reads its responses. This is HTTP/2's default, which most clients
/// use.
const DEFAULT_WINDOW_BYTES: u32 = 65_535;

/// Whether the client reads its responses.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum ReadMode {
    Eager,
    Silent,
}

/// An open streaming call. Dropping it closes the call, and its connection unless that is shared.
pub struct GrpcStream {
    pub(super) requests: SendStream<Bytes>,
    /// The messages from the server.
    pub responses: ResponseStream,
}

/// The response messages of a streaming call.
pub struct ResponseStream {
    body: RecvStream,
    /// Bytes that were received but not yet returned as a message.
    buffer: BytesMut,
}

impl GrpcStream {
    /// Starts a call on a connection of its own.
    pub(super) async fn open(
        endpoint: &str,
        path: &str,
        first: Bytes,
        reader: ReadMode,
        timeout: Duration,
    ) -> Result<GrpcStream, CallError> {
        let window = match reader {
            ReadMode::Eager => WINDOW_BYTES,
            ReadMode::Silent => DEFAULT_WINDOW_BYTES,
        };
        let opening = async {
            let sender = handshake(endpoint, window).await?;
            GrpcStream::start(sender, request(endpoint, path)?, first).await
        };
        let opened = tokio::time::timeout(timeout, opening).await;
        opened.unwrap_or(Err(CallError::TimedOut))
    }

    /// Starts a call with its first message, and returns when the response headers arrive.
    pub async fn start(
        sender: SendRequest<Bytes>,
        request: Request<()>,
        first: Bytes,
    ) -> Result<GrpcStream, CallError> {
        let mut sender = sender.ready().await.map_err(|error| broken(&error))?;
        let (response, mut requests) = sender.send_request(request, false).map_err(|error| broken(&error))?;
        requests.send_data(first, false).map_err(|error| broken(&error))?;

        let response = response.await.map_err(|error| broken(&error))?;
        if let Some(ended) = status(response.headers()) {
            return Err(ended.unwrap_or_else(stream_ended));
        }

        let responses = ResponseStream {
            body: response.into_body(),
            buffer: BytesMut::new(),
        };
        Ok(GrpcStream { requests, responses })
    }
}

impl ResponseStream {
    /// Returns the next message. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Bytes, CallError> {
        loop {
            if let Some(message) = self.take() {
                return Ok(message);
            }
            let Some(chunk) = self.body.data().await else {
                let trailers = self.body.trailers().await.map_err(|error| broken(&error))?;
                return Err(trailers
                    .and_then(|trailers| status(&trailers)?)
                    .unwrap_or_else(stream_ended));
            };
            let chunk = chunk.map_err(|error| broken(&error))?;
            // Fails only if the stream has ended, which the next read reports.
            let _ = self.body.flow_control().release_capacity(chunk.len());
            self.buffer.extend_from_slice(&chunk);
        }
    }

    /// Removes the next complete message from the buffer, if there is one.
    fn take(&mut self) -> Option<Bytes> {
        let [_, length @ ..] = *self.buffer.first_chunk::<5>()?;
        let length = u32::from_be_bytes(length) as usize;
        if self.buffer.len() < 5 + length {
            return None;
        }
        self.buffer.advance(5);
        Some(self.buffer.split_to(length).freeze())
    }
}

fn stream_ended() -> CallError {
    CallError::Broken("the server ended the stream".to_owned())
}
