//! The fast path of clients' connections: ordinary calls of KV go straight from the socket to their handlers and back.
//!
//! ```text
//! socket ─▶ requests ─┬─▶ call: KV's handlers ─▶ responses ─▶ socket
//!                     └─▶ pipe ─▶ connection: HTTP and gRPC libraries ─┘
//! ```
//!
//! Small requests cost the general libraries several times as much as the store. So this module reads the frames of a connection first. It
//! decodes calls of KV with ordinary header fields and a message in one piece, and passes them to the same handlers as all other calls of
//! KV. All other frames, including faulty ones, go to the [library's connection](super::connection), which does not know of the fast path.
//! One task polls both, and their responses are written together.
//!
//! * [`frame`]: frames of HTTP/2
//! * [`headers`]: header blocks, and the table that both ends keep for them
//! * [`requests`]: the frames of a client, divided between fast path and library
//! * [`responses`]: the frames for a client, and the flow-control windows
//! * [`call`]: the way to the handlers
//! * [`mod@pipe`]: the way to the library

pub(crate) mod call;
#[cfg(any(test, feature = "fuzzing"))]
mod fixtures;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod headers;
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

/// Size of a read at first, and its maximum for clients that send much.
const READ: usize = 4 << 10;
const MUCH: usize = 64 << 10;
/// Maximum number of bytes that the library has not read yet. Beyond it, no more is read from the client.
const UNREAD: usize = 256 << 10;
/// Timeout for a client that reads nothing, after the library's connection has ended. Before that, the library's pings detect a lost client.
const PATIENCE: Duration = Duration::from_secs(50);

type Failure = Box<dyn Error + Send + Sync>;

/// The service for both ways: the fast path and the library.
pub(crate) trait Serves: Calls + Responds + Clone + Unpin + Send + 'static {}

/// A client's connection.
pub(crate) struct FastPath<S, C> {
    socket: S,
    calls: C,
    /// Bytes from the client that are not processed yet.
    input: BytesMut,
    appetite: usize,
    requests: Requests,
    responses: Responses,
    tasks: FuturesUnordered<Task>,
    library: Near,
    /// Requests that the library has.
    elsewhere: Arc<AtomicUsize>,
    /// Bytes from the library that are not passed on yet.
    written: BytesMut,
    /// Whether answers to calls come before what the library writes.
    is_calls_turn: bool,
    /// How the library's connection has ended.
    ended: Option<Result<(), Failure>>,
    /// Whether the client has ended its side.
    is_over: bool,
    /// Runs after the library has ended, and restarts when the client reads or sends something.
    patience: Option<Pin<Box<Sleep>>>,
    has_moved: bool,
}

/// One of the things that go on at the same time.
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
    /// Serves a client until it disconnects, or until `stop` resolves and the requests in flight are done.
    /// `read` has the first bytes of the client.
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

    /// Puts the answers that are ready on their way.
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

    /// Ends the connection, and tells the client why.
    fn fail(&mut self, reason: Reason) {
        self.tasks.clear();
        self.responses.clear();
        self.input = BytesMut::new();
        self.written = BytesMut::new();
        self.is_over = true;
        self.ended = Some(Err(h2::Error::from(reason).into()));
        frame::write_go_away(self.requests.last(), reason, &mut self.responses.out);
    }

    /// Writes all that may be written, as far as the socket takes it.
    fn write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            if frame::unit(&self.written).is_none() {
                self.library.take(&mut self.written);
            }
            // The first one may use all the room, so calls and library take turns.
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

    /// Gives the library its frames; the number of bytes that it has not read.
    fn forward(&mut self) -> usize {
        if self.ended.is_some() {
            self.requests.forward.clear();
        }
        self.library.send(&mut self.requests.forward)
    }

    /// Takes what the client sends; whether there was anything.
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
                // As with the library alone, a client that has ended its side gets no more answers.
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

    /// Takes the frames that are whole, and begins the calls among them; whether there were any frames.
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
                // The client may have gone before.
                let _ = ready!(Pin::new(&mut self.socket).poll_shutdown(cx));
                return Poll::Ready(self.ended.take().unwrap_or(Ok(())));
            }
            if !self.read(cx)? {
                return Poll::Pending;
            }
        }
    }

    /// Whether the client has read nothing for too long. Without the library, nothing else detects this.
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

    /// Writes finished answers, then reads new requests and begins them.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if let Poll::Ready(ended) = this.go_on(cx) {
            return Poll::Ready(ended);
        }
        if this.ended.is_some() && this.is_lost(cx) {
            return Poll::Ready(Err(io::Error::from(io::ErrorKind::TimedOut).into()));
        }
        // An idle connection keeps no buffers.
        if this.input.is_empty() {
            this.input = BytesMut::new();
        }
        this.responses.shrink();
        Poll::Pending
    }
}
