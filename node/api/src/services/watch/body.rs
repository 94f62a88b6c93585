//! Carries the encoded responses of a watch stream past tonic.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use hyper::body::{Body, Frame};
use proto::etcdserverpb::WatchResponse;
use tonic::{Response, Status};

use super::stream::WatchResponseStream;

/// The stream that tonic sees, which [`use_encoded_body`] replaces.
pub(super) type NoResponses = tokio_stream::Empty<Result<WatchResponse, Status>>;

/// The response extension that holds the stream. An extension must be `Clone` and `Sync`.
#[derive(Clone)]
struct StreamExtension(Arc<Mutex<Option<WatchResponseStream>>>);

pub(super) fn into_response(stream: WatchResponseStream) -> Response<NoResponses> {
    let mut response = Response::new(tokio_stream::empty());
    response
        .extensions_mut()
        .insert(StreamExtension(Arc::new(Mutex::new(Some(stream)))));
    response
}

/// Replaces the empty body of a successful watch call with its responses.
pub(crate) fn use_encoded_body(mut response: http::Response<tonic::body::Body>) -> http::Response<tonic::body::Body> {
    let extension = response.extensions_mut().remove::<StreamExtension>();
    match extension.and_then(|extension| extension.0.lock().ok()?.take()) {
        Some(stream) => response.map(|_| tonic::body::Body::new(WatchBody(Some(stream)))),
        None => response,
    }
}

/// The frames of a stream, followed by trailers with the error that has ended it.
struct WatchBody(Option<WatchResponseStream>);

impl Body for WatchBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(stream) = &mut self.0 else {
            return Poll::Ready(None);
        };
        Poll::Ready(Some(match ready!(stream.poll_frame(context)) {
            Ok(data) => Ok(Frame::data(data)),
            Err(status) => {
                self.0 = None;
                let mut trailers = HeaderMap::new();
                status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
            }
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }
}
