//! Carries encoded messages past tonic, which would otherwise encode them again and buffer them outside the budget.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{BoxStream, StreamExt, empty};
use http::HeaderMap;
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use tonic::{Response, Status};

use super::budget::{EvictedError, UnsentResponse};
use crate::error::applied_without_response;

type MessageStream = BoxStream<'static, Result<Arc<UnsentResponse>, Status>>;

/// A response extension with the only message of a call.
#[derive(Clone)]
struct EncodedMessage(Arc<UnsentResponse>);

/// A response extension with the messages of a streaming call. Extensions must be `Clone` and `Sync`.
#[derive(Clone)]
struct EncodedStream(Arc<Mutex<Option<MessageStream>>>);

/// Attaches a message to an otherwise empty response.
pub(crate) fn encoded_response<T: Default>(message: Arc<UnsentResponse>) -> Response<T> {
    let mut response = Response::new(T::default());
    response.extensions_mut().insert(EncodedMessage(message));
    response
}

/// Attaches messages to an otherwise empty response. Each is requested only when the previous one has been sent.
pub(crate) fn encoded_stream<T: Send + 'static>(messages: MessageStream) -> Response<BoxStream<'static, T>> {
    let mut response = Response::new(empty().boxed());
    response
        .extensions_mut()
        .insert(EncodedStream(Arc::new(Mutex::new(Some(messages)))));
    response
}

/// Replaces the empty body of a response with its encoded messages, if it has any.
pub(crate) fn use_encoded_body(mut response: http::Response<tonic::body::Body>) -> http::Response<tonic::body::Body> {
    let extensions = response.extensions_mut();
    let current = extensions.remove().map(|EncodedMessage(message)| message);
    let rest = extensions.remove().and_then(|EncodedStream(rest)| rest.lock().take());
    if current.is_none() && rest.is_none() {
        return response;
    }
    response.map(|_| {
        tonic::body::Body::new(EncodedBody {
            current,
            resumed: None,
            rest,
            ended: false,
        })
    })
}

/// Removes and returns the encoded message of a response, if it has one.
pub(crate) fn take_encoded<T>(response: &mut Response<T>) -> Option<Arc<UnsentResponse>> {
    let EncodedMessage(unsent) = response.extensions_mut().remove()?;
    Some(unsent)
}

/// Returns the size of the encoded message of a response, if it has one.
pub(crate) fn encoded_bytes<T>(response: &Response<T>) -> Option<usize> {
    let EncodedMessage(unsent) = response.extensions().get()?;
    Some(unsent.queued_bytes())
}

/// Makes an encoded stream call `inspect` with the size of each message, and with `None` for its error.
pub(crate) fn inspect_stream<T>(response: &mut Response<T>, inspect: impl Fn(Option<usize>) + Send + 'static) {
    if let Some(EncodedStream(messages)) = response.extensions().get() {
        let mut messages = messages.lock();
        *messages = messages.take().map(|messages| {
            messages
                .inspect(move |message| inspect(message.as_ref().ok().map(|message| message.queued_bytes())))
                .boxed()
        });
    }
}

pub(crate) fn eviction_status(error: EvictedError) -> Status {
    const CAUSE: &str =
        "the response was dropped because the client read too slowly while others were waiting for memory";
    match error.applied_at {
        Some(revision) => applied_without_response(revision, CAUSE),
        None => Status::unavailable(format!("synod: {CAUSE}")),
    }
}

/// A response body that sends encoded messages, followed by the trailers.
struct EncodedBody {
    current: Option<Arc<UnsentResponse>>,
    /// Reads the part of the current message that is not in memory.
    resumed: Option<BoxFuture<'static, Result<Arc<UnsentResponse>, EvictedError>>>,
    rest: Option<MessageStream>,
    ended: bool,
}

impl Body for EncodedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let status = loop {
            match self.current.as_ref().map_or(Ok(None), |message| message.next()) {
                Ok(Some(chunk)) => return Poll::Ready(Some(Ok(Frame::data(chunk)))),
                Ok(None) => self.current = None,
                Err(EvictedError { .. }) => self.resumed = self.current.take().map(|message| message.resume().boxed()),
            }
            if let Some(resumed) = &mut self.resumed {
                let resumed = ready!(resumed.poll_unpin(cx));
                (self.resumed, self.ended) = (None, resumed.is_err());
                self.current = Some(match resumed {
                    // X5: an error of the body would reset the stream, and clients retry after that.
                    Err(error) if error.applied_at.is_some() => break eviction_status(error),
                    resumed => resumed.map_err(eviction_status)?,
                });
                continue;
            }
            let Some(rest) = &mut self.rest else {
                break Status::ok("");
            };
            match ready!(rest.poll_next_unpin(cx)) {
                Some(Ok(message)) => self.current = Some(message),
                Some(Err(status)) => break status,
                None => self.rest = None,
            }
        };
        self.ended = true;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)),
        ))
    }

    fn is_end_stream(&self) -> bool {
        self.ended
    }
}
