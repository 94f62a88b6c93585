//! One client's connection with all its requests, as one task.
//!
//! Requests that were chosen in one slot are answered together, and here they leave together: the task is woken once,
//! finishes them all, and writes their responses in one go. With a task for each request, as HTTP servers usually have
//! it, each answer costs a wake-up and a system call of its own, which is most of what a small write costs.
//!
//! The price is that the requests of one connection share one thread. So long tasks run on other threads.
//!
//! Ordinary calls of KV do not come here: they take the [fast path](super::fast_path).

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper::service::Service;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;

use super::http2::Responding;

const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;
/// Requests in flight on one connection; a proxy or a load generator may send everything through one.
pub(crate) const MAX_STREAMS: u32 = 16 << 10;
/// Maximum number of requests that a client may cancel before the node has begun them; more count as an attack.
pub(crate) const MAX_RESET_STREAMS: usize = 1024;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Bytes of all headers of one request. A longer list refuses the request, and only one of several times the length ends the connection.
pub(crate) const MAX_HEADERS: usize = 128 << 10;

/// What answers the requests of a connection.
pub(crate) trait Responds:
    Service<http::Request<Incoming>, Response = http::Response<Body>, Error = Infallible, Future = Responding>
{
}

impl<C> Responds for C where
    C: Service<http::Request<Incoming>, Response = http::Response<Body>, Error = Infallible, Future = Responding>
{
}

type Http<S, C> = http2::Connection<TokioIo<S>, C, Arrivals>;

/// A connection and its requests.
pub(crate) struct Connection<S, C: Responds> {
    http: Pin<Box<Http<S, C>>>,
    arrivals: Arrivals,
    requests: FuturesUnordered<Request>,
    /// Tells others how many there are.
    count: Arc<AtomicUsize>,
}

impl<S, C> Connection<S, C>
where
    S: AsyncRead + AsyncWrite + Unpin,
    C: Responds,
{
    pub(crate) fn new(socket: S, service: C, count: Arc<AtomicUsize>) -> Connection<S, C> {
        let arrivals = Arrivals::default();
        let mut builder = http2::Builder::new(arrivals.clone());
        builder
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEADERS as u32)
            .max_pending_accept_reset_streams(MAX_RESET_STREAMS)
            .keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .auto_date_header(false);
        Connection {
            http: Box::pin(builder.serve_connection(TokioIo::new(socket), service)),
            arrivals,
            requests: FuturesUnordered::new(),
            count,
        }
    }

    /// Serves until the client hangs up, or until `stop` resolves and the requests in flight are done.
    ///
    /// # Errors
    /// The connection broke, or the client does not speak HTTP/2.
    pub(crate) async fn serve(mut self, stop: impl Future<Output = ()>) -> hyper::Result<()> {
        tokio::select! {
            biased;
            ended = &mut self => return ended,
            () = stop => {}
        }
        self.http.as_mut().graceful_shutdown();
        self.await
    }
}

impl<S, C> Future for Connection<S, C>
where
    S: AsyncRead + AsyncWrite + Unpin,
    C: Responds,
{
    type Output = hyper::Result<()>;

    /// Writes finished answers, then reads new requests and begins them.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            while let Poll::Ready(Some(())) = self.requests.poll_next_unpin(cx) {}
            if let Poll::Ready(ended) = self.http.as_mut().poll(cx) {
                return Poll::Ready(ended);
            }
            let arrived = self.arrivals.take();
            self.count.store(self.requests.len() + arrived.len(), Ordering::Relaxed);
            if arrived.is_empty() {
                return Poll::Pending;
            }
            self.requests.extend(arrived);
        }
    }
}

type Request = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Requests that the connection has read and not begun.
#[derive(Clone, Default)]
struct Arrivals(Arc<Mutex<Vec<Request>>>);

impl Arrivals {
    fn take(&self) -> Vec<Request> {
        // A list whose holder panicked is still a list.
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Arrivals {
    fn execute(&self, request: F) {
        let mut arrivals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        arrivals.push(Box::pin(request));
    }
}
