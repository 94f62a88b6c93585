//! A bidirectional gRPC stream on its own connection.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use h2::{RecvStream, SendStream};

use super::connection::{CallError, WINDOW_BYTES, broken, handshake, request, status};

/// The window of a client that does not read: HTTP/2's default, which most clients use.
const UNREAD_BYTES: u32 = 65_535;

/// Whether the client reads its responses.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    Eager,
    Silent,
}

/// An open streaming call. Dropping it closes the call and its connection.
pub(super) struct Stream {
    pub(super) questions: SendStream<Bytes>,
    pub(super) answers: Answers,
}

/// The response messages of a streaming call.
pub(super) struct Answers {
    body: RecvStream,
    /// Bytes that were received but not yet returned as a message.
    held: BytesMut,
}

impl Stream {
    /// Starts a call with its first message, and returns when the response headers arrive.
    pub(super) async fn open(
        endpoint: &str,
        path: &str,
        first: Bytes,
        reader: Reader,
        patience: Duration,
    ) -> Result<Stream, CallError> {
        let window = match reader {
            Reader::Eager => WINDOW_BYTES,
            Reader::Silent => UNREAD_BYTES,
        };
        let opening = async {
            let sender = handshake(endpoint, window).await?;
            let mut sender = sender.ready().await.map_err(|error| broken(&error))?;
            let request = request(endpoint, path)?;
            let (response, mut questions) = sender.send_request(request, false).map_err(|error| broken(&error))?;
            questions.send_data(first, false).map_err(|error| broken(&error))?;
            let response = response.await.map_err(|error| broken(&error))?;
            if let Some(ended) = status(response.headers()) {
                return Err(ended.unwrap_or_else(over));
            }
            let answers = Answers {
                body: response.into_body(),
                held: BytesMut::new(),
            };
            Ok(Stream { questions, answers })
        };
        let opened = tokio::time::timeout(patience, opening).await;
        opened.unwrap_or(Err(CallError::TimedOut))
    }
}

impl Answers {
    /// Returns the next message. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Result<Bytes, CallError> {
        loop {
            if let Some(message) = self.take() {
                return Ok(message);
            }
            let Some(chunk) = self.body.data().await else {
                let trailers = self.body.trailers().await.map_err(|error| broken(&error))?;
                return Err(trailers.and_then(|trailers| status(&trailers)?).unwrap_or_else(over));
            };
            let chunk = chunk.map_err(|error| broken(&error))?;
            // Fails only if the stream has ended, which the next read reports.
            let _ = self.body.flow_control().release_capacity(chunk.len());
            self.held.extend_from_slice(&chunk);
        }
    }

    /// Removes the next complete message from the buffer, if there is one.
    fn take(&mut self) -> Option<Bytes> {
        let [_, length @ ..] = *self.held.first_chunk::<5>()?;
        let length = u32::from_be_bytes(length) as usize;
        if self.held.len() < 5 + length {
            return None;
        }
        self.held.advance(5);
        Some(self.held.split_to(length).freeze())
    }
}

fn over() -> CallError {
    CallError::Broken("the server ended the stream".to_owned())
}
