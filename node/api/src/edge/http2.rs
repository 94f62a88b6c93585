//! Distinguishes the requests at the port for clients: gRPC calls, and pages.
//!
//! Both come over HTTP/2, for `curl https://…/health` speaks that as well. Calls go to [`Dispatch`], pages to their own service.

use std::convert::Infallible;
use std::future::ready;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::{Extensions, HeaderMap, HeaderValue, header};
use hyper::body::Incoming;
use hyper::service::Service;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use super::dispatch::Dispatch;
use super::fast_path::call::{Calls, Message, Reply, Replying};
use super::fast_path::{Call, Serves};
use super::intake::{Arrival, larger_than_max};
use super::serve::Reception;
use super::{compression, reflection};
use crate::listen::{Guest, Reached, hosts};
use crate::{CertificateName, deadline};

/// Serves all that one client sends over HTTP/2.
#[derive(Clone)]
pub(crate) struct Http2Service {
    reception: Reception,
    reached: Reached,
    name: Option<CertificateName>,
}

impl Service<http::Request<Incoming>> for Http2Service {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn call(&self, mut request: http::Request<Incoming>) -> Responding {
        if !is_call(request.headers()) || request.uri().path().starts_with(reflection::PREFIX) {
            request.extensions_mut().insert(self.reached);
            let page = self.reception.page(request.map(axum::body::Body::new));
            return Responding::plain(Box::pin(async move { Ok(page.await?.map(Body::new)) }));
        }
        match self.reception.served(hosts(&request)) {
            Ok(served) => self.answer(&served.calls, request),
            Err(refusal) => Responding::refusal(refusal.status_of_call(request.uri().path())),
        }
    }
}

impl Calls for Http2Service {
    fn begin(&self, call: &Call, message: Message) -> Replying {
        let refuse = |status| -> Replying { Box::pin(ready(Reply::Error(status))) };
        let served = match self
            .reception
            .served(call.host.iter().map(|host| host.as_str().as_bytes()))
        {
            Ok(served) => served,
            Err(refusal) if matches!(message, Message::Range(_)) => return refuse(refusal.status()),
            Err(refusal) => return refuse(refusal.status_of_write()),
        };
        if deadline::is_over(&call.metadata) {
            return refuse(too_late());
        }
        let mut extensions = Extensions::new();
        if let Some(name) = &self.name {
            extensions.insert(name.clone());
        }
        let metadata = MetadataMap::from_headers(call.metadata.clone());
        served
            .calls
            .answer_kv(Request::from_parts(metadata, extensions, message))
    }
}

impl Serves for Http2Service {}

/// The client's deadline has passed, so the request is not executed.
fn too_late() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

impl Http2Service {
    pub(crate) fn new(reception: Reception, guest: &Guest) -> Http2Service {
        Http2Service {
            reception,
            reached: guest.reached,
            name: guest.name.clone(),
        }
    }

    /// Answers a call that the library has read.
    fn answer(&self, calls: &Dispatch, mut request: http::Request<Incoming>) -> Responding {
        if deadline::is_over(request.headers()) {
            return Responding::refusal(too_late());
        }
        // Only these services need it, and it costs time.
        let path = request.uri().path();
        if path.starts_with("/etcdserverpb.Cluster/") || path.starts_with("/etcdserverpb.Auth/") {
            request.extensions_mut().insert(self.reached);
        }
        if let Some(name) = &self.name {
            request.extensions_mut().insert(name.clone());
        }
        Responding {
            compressed: compression::is_used(request.headers()),
            made: calls.call(request.map(|body| Arrival::new(body, calls.intake().clone()))),
        }
    }
}

/// Whether a request is one of gRPC.
pub(crate) fn is_call(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    kind.is_some_and(|kind| kind.starts_with(b"application/grpc"))
}

/// An answer that is being made.
pub(crate) struct Responding {
    made: BoxFuture<http::Response<Body>, Infallible>,
    /// Whether its client wants it compressed.
    compressed: bool,
}

impl Responding {
    pub(crate) fn plain(made: BoxFuture<http::Response<Body>, Infallible>) -> Responding {
        Responding {
            made,
            compressed: false,
        }
    }

    fn refusal(status: Status) -> Responding {
        Responding::plain(Box::pin(ready(Ok(status.into_http()))))
    }
}

impl Future for Responding {
    type Output = Result<http::Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(ready!(self.made.as_mut().poll(cx)).map(|mut answer| {
            as_etcd(answer.headers_mut());
            if self.compressed {
                compression::compress(answer)
            } else {
                answer
            }
        }))
    }
}

/// The library refuses a message that is too large with OUT_OF_RANGE. etcd's clients understand that code as "the revision is
/// compacted", so it is replaced by etcd's error.
pub(crate) fn as_etcd(headers: &mut HeaderMap) {
    const OUT_OF_RANGE: HeaderValue = HeaderValue::from_static("11");
    const TOO_LARGE: &str = "message length too large";
    if headers.get(Status::GRPC_STATUS) != Some(&OUT_OF_RANGE) {
        return;
    }
    let Some(refused) = Status::from_header_map(headers) else {
        return;
    };
    let Some((_, sizes)) = refused.message().split_once(TOO_LARGE) else {
        return;
    };
    let mut sizes = sizes
        .split(|letter: char| !letter.is_ascii_digit())
        .filter(|digits| !digits.is_empty());
    let (size, limit) = (sizes.next().unwrap_or("?"), sizes.next().unwrap_or("?"));
    // The two headers exist, and a text of ASCII fits into one.
    let _ = larger_than_max(size, limit).add_header(headers);
}
