//! Merges the responses of the [fast path](super) with hyper's frames, within the flow-control windows that they share.
//!
//! hyper tracks the connection window itself and does not see the fast path's responses. It is therefore granted the
//! window in small increments. If hyper sends frames that exceed the real window, they wait here; their size is at most
//! one increment.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::AbortHandle;
use h2::Reason;
use tonic::Status;

use super::call::Reply;
use super::frame::{self, Head};
use super::hpack;
use crate::reads::budget::{GivenUp, Unsent};

/// The default flow-control window of a connection and of each stream.
const WINDOW: i64 = 65_535;
/// The maximum flow-control window.
const WIDEST: i64 = (1 << 31) - 1;

/// Limits on the output buffer. Above the first limit, no more responses are added. Above the second, the client's
/// frames are no longer processed either, because the client causes responses without reading them.
const AHEAD: usize = 64 << 10;
const STUCK: usize = 2 * AHEAD;
/// The maximum size of hyper's frames that wait for the window. This covers the granted data plus many header blocks.
const WAITING: usize = 2 << 20;

/// The number of streams for which an idle connection keeps memory allocated.
const FEW: usize = 64;

/// The response headers: a table size update to 0, `:status: 200` and `content-type: application/grpc`. Without a
/// dynamic table, responses can be sent in any order. A client that requests a smaller table also expects this size
/// update.
const HEADERS: &[u8] = b"\x20\x88\x0f\x10\x10application/grpc";
/// The trailers of a successful call: `grpc-status: 0`.
const TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";

pub(super) struct Responses {
    /// Frames that are ready to be written to the socket.
    pub(super) out: BytesMut,
    streams: HashMap<u32, OpenStream>,
    /// Streams that have data to send, in round-robin order.
    turns: VecDeque<u32>,
    /// The remaining connection window.
    window: i64,
    /// The initial window of a stream that is currently in effect.
    initial: i64,
    acknowledged: i64,
    /// Initial window sizes from SETTINGS frames that hyper has not acknowledged yet.
    announced: VecDeque<i64>,
    /// The remaining connection window as hyper sees it.
    granted: i64,
    /// hyper's frames that wait for the connection window, and the number of flow-controlled bytes in them.
    waiting: BytesMut,
    owed: i64,
    /// The highest stream that the fast path has served.
    last: u32,
    /// Whether GOAWAY has been sent to the client.
    is_leaving: bool,
}

struct OpenStream {
    /// The stream's window, relative to the initial window. The value decreases as data is sent.
    window: i64,
    task: Option<AbortHandle>,
    answer: Option<Outgoing>,
    /// Whether the response is blocked by the stream's window.
    waits: bool,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// A response that is being sent.
struct Outgoing {
    /// The header block, until it is written.
    block: Option<Bytes>,
    piece: Bytes,
    rest: Option<Arc<Unsent>>,
    /// Whether the response is an error, which has headers but no message.
    is_refusal: bool,
}

impl Outgoing {
    /// Loads the next chunk and returns whether there was one. Fails if the response was evicted because the client
    /// stopped reading.
    fn next(&mut self) -> Result<bool, GivenUp> {
        let next = self.rest.as_ref().map_or(Ok(None), |rest| rest.next())?;
        Ok(next.map(|piece| self.piece = piece).is_some())
    }
}

/// The result of writing one frame of a stream.
enum Written {
    /// The stream has more data to send.
    Goes,
    /// The stream's window is exhausted.
    Waits,
    /// The connection's window is exhausted.
    Full,
    Over,
}

impl Responses {
    pub(super) fn new() -> Responses {
        Responses {
            out: BytesMut::new(),
            streams: HashMap::new(),
            turns: VecDeque::new(),
            window: WINDOW,
            initial: WINDOW,
            acknowledged: WINDOW,
            announced: VecDeque::new(),
            granted: WINDOW,
            waiting: BytesMut::new(),
            owed: 0,
            last: 0,
            is_leaving: false,
        }
    }

    /// Opens a stream. `window` is relative to the initial window.
    pub(super) fn open(&mut self, stream: u32, window: i64) {
        let opened = OpenStream {
            window,
            task: None,
            answer: None,
            waits: false,
        };
        self.streams.insert(stream, opened);
        self.last = self.last.max(stream);
    }

    /// Attaches a task to a stream, so that it is aborted when the stream closes. Returns `false` if the stream is
    /// already closed.
    pub(super) fn begin(&mut self, stream: u32, task: AbortHandle) -> bool {
        let found = self.streams.get_mut(&stream);
        found.map(|found| found.task = Some(task)).is_some()
    }

    pub(super) fn has(&self, stream: u32) -> bool {
        self.streams.contains_key(&stream)
    }

    /// Returns the number of open streams.
    pub(super) fn len(&self) -> usize {
        self.streams.len()
    }

    /// Closes a stream that the client has reset. Returns whether its task had started, or `None` if the stream is not
    /// open.
    pub(super) fn cancel(&mut self, stream: u32) -> Option<bool> {
        let cancelled = self.streams.remove(&stream)?;
        if self.turns.len() > 2 * self.streams.len() + FEW {
            self.turns.retain(|stream| self.streams.contains_key(stream));
        }
        Some(cancelled.task.is_some())
    }

    /// Closes all streams.
    pub(super) fn clear(&mut self) {
        self.streams.clear();
        self.turns.clear();
    }

    /// Returns whether so much output is unread that processing of the client's frames must pause.
    pub(super) fn is_stuck(&self) -> bool {
        self.out.len() >= STUCK
    }

    fn is_full(&self) -> bool {
        self.out.len() >= AHEAD
    }

    /// Frees the memory that an idle connection does not need.
    pub(super) fn shrink(&mut self) {
        if self.out.is_empty() {
            self.out = BytesMut::new();
        }
        if self.streams.is_empty() && self.streams.capacity() > FEW {
            self.streams = HashMap::new();
            self.turns = VecDeque::new();
        }
    }

    /// Returns whether no stream is open and none of hyper's frames are waiting.
    pub(super) fn is_idle(&self) -> bool {
        self.streams.is_empty() && self.waiting.is_empty()
    }

    /// Returns whether any output has not been written to the socket yet.
    pub(super) fn is_unsent(&self) -> bool {
        !self.out.is_empty() || !self.waiting.is_empty() || self.streams.values().any(|stream| stream.answer.is_some())
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Increases the connection window.
    pub(super) fn widen(&mut self, bytes: u32) -> Result<(), Reason> {
        self.window += i64::from(bytes);
        if self.window > WIDEST {
            return Err(Reason::FLOW_CONTROL_ERROR);
        }
        self.pass_waiting();
        Ok(())
    }

    /// Increases the window of a stream. Returns `false` if the fast path is not serving the stream.
    pub(super) fn widen_stream(&mut self, stream: u32, bytes: u32) -> bool {
        let Some(found) = self.streams.get_mut(&stream) else {
            return false;
        };
        found.window += i64::from(bytes);
        if self.initial + found.window > WIDEST {
            self.streams.remove(&stream);
            frame::write_reset(stream, Reason::FLOW_CONTROL_ERROR, &mut self.out);
        } else if std::mem::take(&mut found.waits) {
            self.turns.push_back(stream);
        }
        true
    }

    /// Records a SETTINGS frame, which may change the initial stream window. A smaller window applies immediately, and
    /// a larger one when the settings are acknowledged.
    pub(super) fn announce(&mut self, window: Option<u32>) {
        let before = self.announced.back().copied().unwrap_or(self.acknowledged);
        let window = window.map_or(before, i64::from);
        self.announced.push_back(window);
        self.initial = self.initial.min(window);
    }

    fn acknowledge(&mut self) {
        self.acknowledged = self.announced.pop_front().unwrap_or(self.acknowledged);
        if !self.announced.is_empty() || self.initial == self.acknowledged {
            return;
        }
        self.initial = self.acknowledged;
        for (id, stream) in self.streams.iter_mut().filter(|(_, stream)| stream.waits) {
            stream.waits = false;
            self.turns.push_back(*id);
        }
    }

    /// Returns the next increment of hyper's connection window, if one is due.
    pub(super) fn grant(&mut self) -> Option<u32> {
        let most = self.window.min(WINDOW) - self.owed;
        if self.granted >= WINDOW / 2 || most <= self.granted {
            return None;
        }
        let more = most - self.granted;
        self.granted = most;
        u32::try_from(more).ok()
    }

    /// Forwards hyper's frames until the output buffer is full. An incomplete frame stays in `frames`.
    ///
    /// # Errors
    /// Returns `ENHANCE_YOUR_CALM` if the client causes many responses but hardly reads any.
    pub(super) fn relay(&mut self, frames: &mut BytesMut) -> Result<(), Reason> {
        self.pass_waiting();
        while !self.is_full()
            && let Some((head, length)) = frame::unit(frames)
        {
            let counts = if head.kind == frame::DATA {
                head.length as i64
            } else {
                0
            };
            self.granted -= counts;
            // These control frames must not be blocked by an exhausted connection window.
            let is_urgent = matches!(head.kind, frame::PING | frame::GOAWAY | frame::WINDOW_UPDATE);
            if counts <= self.window && self.waiting.is_empty() || is_urgent {
                self.window -= counts;
                self.pass(head, &frames[..length]);
            } else {
                self.waiting.extend_from_slice(&frames[..length]);
                self.owed += counts;
                if self.waiting.len() > WAITING {
                    return Err(Reason::ENHANCE_YOUR_CALM);
                }
            }
            frames.advance(length);
        }
        self.pass_waiting();
        Ok(())
    }

    /// Forwards hyper's waiting frames as far as the connection window allows.
    fn pass_waiting(&mut self) {
        let mut waiting = std::mem::take(&mut self.waiting);
        while !self.is_full()
            && let Some((head, length)) = frame::unit(&waiting)
        {
            let counts = if head.kind == frame::DATA { head.length } else { 0 };
            let room = usize::try_from(self.window).unwrap_or(0);
            if counts <= room {
                self.pass(head, &waiting[..length]);
                waiting.advance(length);
                self.spend(counts);
                continue;
            }
            if room > 0 {
                // Split the frame. The header of the remainder overwrites bytes that were just sent.
                let flags = head.flags & !frame::END_STREAM;
                let piece = &waiting[frame::HEAD..][..room];
                frame::write(frame::DATA, flags, head.stream, piece, &mut self.out);
                waiting.advance(room);
                let length = head.length - room;
                waiting[..frame::HEAD].copy_from_slice(&Head { length, ..head }.bytes());
                self.spend(room);
            }
            break;
        }
        self.waiting = waiting;
    }

    fn spend(&mut self, bytes: usize) {
        self.window -= bytes as i64;
        self.owed -= bytes as i64;
    }

    /// Appends one of hyper's frames to the output.
    fn pass(&mut self, head: Head, frame: &[u8]) {
        let begin = self.out.len();
        self.out.extend_from_slice(frame);
        if head.kind == frame::SETTINGS && head.has(frame::ACK) {
            self.acknowledge();
        } else if head.kind == frame::GOAWAY {
            self.is_leaving = true;
            // hyper does not know the fast path's streams, so the last stream id in its GOAWAY may be too low.
            let last = &mut self.out[begin + frame::HEAD..][..4];
            let announced = u32::from_be_bytes([last[0], last[1], last[2], last[3]]);
            last.copy_from_slice(&announced.max(self.last).to_be_bytes());
        }
    }

    /// Queues the response to a request.
    pub(super) fn answer(&mut self, stream: u32, reply: Reply) {
        let Some(found) = self.streams.get_mut(&stream) else {
            return;
        };
        let mut answer = Outgoing {
            block: Some(Bytes::from_static(HEADERS)),
            piece: Bytes::new(),
            rest: None,
            is_refusal: false,
        };
        match reply {
            Reply::Message(message) => answer.piece = message,
            Reply::Pieces(pieces) => answer.rest = Some(pieces),
            Reply::Error(status) => {
                answer.block = Some(refusal(status));
                answer.is_refusal = true;
            }
        }
        found.answer = Some(answer);
        self.turns.push_back(stream);
    }

    /// Writes queued responses round-robin, one frame per stream, until a window or the output buffer is exhausted.
    pub(super) fn fill(&mut self) {
        while !self.is_full()
            && let Some(stream) = self.turns.pop_front()
        {
            match self.go_on(stream) {
                Written::Goes => self.turns.push_back(stream),
                Written::Waits => {}
                Written::Full => return self.turns.push_front(stream),
                Written::Over => _ = self.streams.remove(&stream),
            }
        }
    }

    /// Writes one DATA frame of a response, plus its headers or trailers if they are due.
    fn go_on(&mut self, id: u32) -> Written {
        let Some(stream) = self.streams.get_mut(&id) else {
            return Written::Over;
        };
        let Some(answer) = &mut stream.answer else {
            return Written::Waits;
        };
        if answer.is_refusal {
            let block = answer.block.take().unwrap_or_default();
            frame::write_headers(frame::END_STREAM, id, &block, &mut self.out);
            return Written::Over;
        }
        if let Some(block) = answer.block.take() {
            frame::write_headers(0, id, &block, &mut self.out);
        }
        let mut has_written = false;
        loop {
            if answer.piece.is_empty() {
                match answer.next() {
                    Ok(true) => continue,
                    Ok(false) => frame::write_headers(frame::END_STREAM, id, TRAILERS, &mut self.out),
                    Err(GivenUp) => frame::write_reset(id, Reason::INTERNAL_ERROR, &mut self.out),
                }
                return Written::Over;
            }
            if has_written {
                return Written::Goes;
            }
            if self.window == 0 {
                return Written::Full;
            }
            let room = self.window.min(self.initial + stream.window);
            let Some(room) = usize::try_from(room).ok().filter(|room| *room > 0) else {
                stream.waits = true;
                return Written::Waits;
            };
            let length = answer.piece.len().min(room).min(frame::LONGEST);
            frame::write(frame::DATA, 0, id, &answer.piece.split_to(length), &mut self.out);
            self.window -= length as i64;
            stream.window -= length as i64;
            has_written = true;
        }
    }
}

/// Returns the header block of an error response.
fn refusal(status: Status) -> Bytes {
    let refused: http::Response<()> = status.into_http();
    let mut block = BytesMut::from(&b"\x20\x88"[..]);
    for (name, value) in refused.headers() {
        block.put_u8(0);
        hpack::write(name.as_str().as_bytes(), &mut block);
        hpack::write(value.as_bytes(), &mut block);
    }
    block.freeze()
}
