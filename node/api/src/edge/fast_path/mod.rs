//! The fast path for client connections: ordinary KV calls go directly from the socket to their handlers and back.
//!
//! ```text
//! socket ─▶ requests ─┬─▶ call: KV's handlers ─▶ responses ─▶ socket
//!                     └─▶ pipe ─▶ connection: HTTP and gRPC libraries ─┘
//! ```
//!
//! For small requests, hyper and tonic cost several times as much CPU as the store itself. This module therefore reads
//! a connection's frames first. A KV call is *ordinary* if it has only common header fields and its message fits in one
//! frame. Such calls are decoded here and passed to the same handlers as all other KV calls. All other frames,
//! including invalid ones, are forwarded to [hyper](super::connection), which is unaware of the fast path. One task
//! polls both, and their responses are written together.
//!
//! * [`frame`]: HTTP/2 frames
//! * [`headers`], [`hpack`]: decoding of header blocks
//! * [`authority`]: replaces invalid values of `:authority`
//! * [`requests`]: divides the client's frames between the fast path and hyper
//! * [`responses`]: merges outgoing frames and enforces flow control
//! * [`call`]: calls the KV handlers
//! * [`mod@pipe`]: the in-memory connection to hyper

pub(super) mod authority;
pub(crate) mod call;
#[cfg(any(test, feature = "fuzzing"))]
mod fixtures;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod headers;
mod hpack;
mod pipe;
mod requests;
mod responses;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::Reason;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::{Instant, Sleep, sleep};

use super::connection::{Connection, Responds};
use call::{Calls, Reply, Replying};
pub(crate) use headers::Call;
use pipe::{Near, pipe};
use requests::{Arrived, Requests};
use responses::Responses;

/// The initial read size, and the maximum to which it grows for busy clients.
const READ: usize = 4 << 10;
const MUCH: usize = 64 << 10;
/// Reading from the client pauses while hyper has this many unread bytes.
const UNREAD: usize = 256 << 10;
/// How long a client may stop reading after hyper's connection has closed. Until then, hyper's pings detect a dead
/// client.
const PATIENCE: Duration = Duration::from_secs(50);

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// A service that handles both the fast path's calls and hyper's requests.
pub(crate) trait Serves: Calls + Responds + Clone + Unpin + Send + 'static {}

/// A client's HTTP/2 connection, served by the fast path with hyper behind it.
pub(crate) struct FastPath<S, C> {
    socket: S,
    calls: C,
    /// Bytes received from the client and not yet processed.
    input: BytesMut,
    appetite: usize,
    requests: Requests,
    responses: Responses,
    tasks: FuturesUnordered<Task>,
    library: Near,
    /// The number of requests that hyper is handling.
    elsewhere: Arc<AtomicUsize>,
    /// Bytes that hyper has written and that are not yet forwarded to the client.
    written: BytesMut,
    /// Whether the fast path's responses go before hyper's frames in the next write.
    is_calls_turn: bool,
    /// The result of hyper's connection, once it has closed.
    ended: Option<Result<(), Failure>>,
    /// Whether the client has closed its side of the connection.
    is_over: bool,
    /// The stall timer. It starts when hyper's connection closes, and is reset whenever the client reads or sends.
    patience: Option<Pin<Box<Sleep>>>,
    has_moved: bool,
}

/// A future that the connection polls: a fast-path call, or hyper's connection.
enum Task {
    Call { stream: u32, reply: Abortable<Replying> },
    Library(Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>),
}

enum Done {
    Call(u32, Reply),
    Cancelled,
    Library(hyper::Result<()>),
}

impl Future for Task {
    type Output = Done;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Done> {
        match self.get_mut() {
            Task::Call { stream, reply } => {
                let reply = ready!(Pin::new(reply).poll(cx));
                Poll::Ready(reply.map_or(Done::Cancelled, |reply| Done::Call(*stream, reply)))
            }
            Task::Library(library) => library.as_mut().poll(cx).map(Done::Library),
        }
    }
}

impl<S, C> FastPath<S, C>
where
    S: AsyncRead + AsyncWrite + Unpin,
    C: Serves,
{
    /// Serves a client until it disconnects, or until `stop` resolves and all in-flight requests have completed. `read`
    /// holds the bytes that were already read from `socket`.
    pub(crate) fn new(
        socket: S,
        read: BytesMut,
        calls: C,
        stop: impl Future<Output = ()> + Send + 'static,
    ) -> FastPath<S, C> {
        let (library, far) = pipe();
        let elsewhere = Arc::new(AtomicUsize::new(0));
        let connection = Connection::new(far, calls.clone(), elsewhere.clone());
        let tasks = FuturesUnordered::new();
        tasks.push(Task::Library(Box::pin(connection.serve(stop))));
        FastPath {
            socket,
            calls,
            input: read,
            appetite: READ,
            requests: Requests::new(),
            responses: Responses::new(),
            tasks,
            library,
            elsewhere,
            written: BytesMut::new(),
            is_calls_turn: true,
            ended: None,
            is_over: false,
            patience: None,
            has_moved: false,
        }
    }

    /// Polls the tasks and queues the responses of completed calls.
    fn finish(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(done)) = self.tasks.poll_next_unpin(cx) {
            match done {
                Done::Call(stream, reply) => self.responses.answer(stream, reply),
                Done::Cancelled => {}
                Done::Library(ended) => {
                    if ended.is_err() {
                        self.responses.clear();
                    }
                    self.ended = Some(ended.map_err(Failure::from));
                }
            }
        }
    }

    /// Aborts the connection and sends GOAWAY with `reason`.
    fn fail(&mut self, reason: Reason) {
        self.tasks.clear();
        self.responses.clear();
        self.input = BytesMut::new();
        self.written = BytesMut::new();
        self.is_over = true;
        self.ended = Some(Err(h2::Error::from(reason).into()));
        frame::write_go_away(self.requests.last(), reason, &mut self.responses.out);
    }

    /// Writes pending frames until none are left or the socket is full.
    fn write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            if frame::unit(&self.written).is_none() {
                self.library.take(&mut self.written);
            }
            // Whichever goes first may use the whole window, so the fast path and hyper alternate.
            self.is_calls_turn = !self.is_calls_turn;
            if self.is_calls_turn {
                self.responses.fill();
            }
            if let Err(reason) = self.responses.relay(&mut self.written) {
                self.fail(reason);
            }
            self.responses.fill();
            if let Some(more) = self.responses.grant() {
                frame::write_window_update(0, more, &mut self.requests.forward);
                self.forward();
            }
            if self.responses.out.is_empty() {
                return Pin::new(&mut self.socket).poll_flush(cx);
            }
            while !self.responses.out.is_empty() {
                let written = ready!(Pin::new(&mut self.socket).poll_write(cx, &self.responses.out))?;
                if written == 0 {
                    return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
                }
                self.responses.out.advance(written);
                self.has_moved = true;
            }
        }
    }

    /// Forwards pending frames to hyper. Returns the number of bytes that hyper has not read yet.
    fn forward(&mut self) -> usize {
        if self.ended.is_some() {
            self.requests.forward.clear();
        }
        self.library.send(&mut self.requests.forward)
    }

    /// Reads and processes input from the client. Returns whether any progress was made.
    fn read(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        while !self.is_over && !self.responses.is_stuck() && self.forward() < UNREAD {
            if self.take() {
                return Ok(true);
            }
            self.input.reserve(self.appetite);
            let room = self.input.capacity() - self.input.len();
            let Poll::Ready(read) = pin!(self.socket.read_buf(&mut self.input)).poll(cx) else {
                break;
            };
            let read = read?;
            self.has_moved = true;
            if read == 0 {
                // As in hyper, a client that has closed its side receives no more responses.
                self.is_over = true;
                self.responses.clear();
                self.library.end();
                return Ok(true);
            }
            if read == room {
                self.appetite = (2 * self.appetite).min(MUCH);
            } else if read < self.appetite / 4 {
                self.appetite = (self.appetite / 2).max(READ);
            }
        }
        Ok(false)
    }

    /// Processes all complete frames and starts the calls among them. Returns whether any progress was made.
    fn take(&mut self) -> bool {
        self.requests.elsewhere = self.elsewhere.load(Ordering::Relaxed);
        let taken = match self.requests.receive(&self.input, &mut self.responses) {
            Ok(taken) => taken,
            Err(reason) => {
                self.fail(reason);
                return true;
            }
        };
        self.input.advance(taken);
        self.forward();
        let mut arrived = std::mem::take(&mut self.requests.arrived);
        for Arrived {
            stream,
            fields,
            message,
        } in arrived.drain(..)
        {
            let (task, registration) = AbortHandle::new_pair();
            if let Some(call) = &fields.call
                && self.responses.begin(stream, task)
            {
                self.requests.begin();
                let reply = Abortable::new(self.calls.begin(call, message), registration);
                self.tasks.push(Task::Call { stream, reply });
            }
        }
        self.requests.arrived = arrived;
        taken > 0
    }

    fn go_on(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        loop {
            self.finish(cx);
            let written = self.write(cx)?;
            let is_done = match &self.ended {
                None => false,
                Some(Ok(())) => self.responses.is_idle(),
                Some(Err(_)) => true,
            };
            if is_done {
                ready!(written);
                // The client may already have disconnected.
                let _ = ready!(Pin::new(&mut self.socket).poll_shutdown(cx));
                return Poll::Ready(self.ended.take().unwrap_or(Ok(())));
            }
            if !self.read(cx)? {
                return Poll::Pending;
            }
        }
    }

    /// Returns whether the client has stopped reading for too long. Once hyper's connection has closed, nothing else
    /// detects this.
    fn is_lost(&mut self, cx: &mut Context<'_>) -> bool {
        let patience = self.patience.get_or_insert_with(|| Box::pin(sleep(PATIENCE)));
        if std::mem::take(&mut self.has_moved) {
            patience.as_mut().reset(Instant::now() + PATIENCE);
        }
        while patience.as_mut().poll(cx).is_ready() {
            if self.responses.is_unsent() {
                return true;
            }
            patience.as_mut().reset(Instant::now() + PATIENCE);
        }
        false
    }
}

impl<S, C> Future for FastPath<S, C>
where
    S: AsyncRead + AsyncWrite + Unpin,
    C: Serves,
{
    type Output = Result<(), Failure>;

    /// Writes completed responses, then reads and starts new requests.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if let Poll::Ready(ended) = this.go_on(cx) {
            return Poll::Ready(ended);
        }
        if this.ended.is_some() && this.is_lost(cx) {
            return Poll::Ready(Err(io::Error::from(io::ErrorKind::TimedOut).into()));
        }
        // Free the buffers of an idle connection.
        if this.input.is_empty() {
            this.input = BytesMut::new();
        }
        this.responses.shrink();
        Poll::Pending
    }
}
