//! The frames for a client: answers of the [fast path](super) and frames of the library, within their common flow-control windows.
//!
//! The library counts the connection's window itself, without the answers of the fast path. So it gets the window in small parts. Frames
//! that the library has sent, but that exceed the real window, wait here; their size is at most one such part.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::AbortHandle;
use h2::Reason;
use tonic::Status;

use super::call::Reply;
use super::frame::{self, Head};
use crate::listen::hpack;
use crate::reads::budget::{GivenUp, Unsent};

/// The default window of a connection, and of each stream.
const WINDOW: i64 = 65_535;
/// The largest window there can be.
const WIDEST: i64 = (1 << 31) - 1;

/// Maximum size of frames that wait for the socket; with more, answers wait. Above the second limit the client's own frames wait as
/// well, because the client causes responses and does not read them.
const AHEAD: usize = 64 << 10;
const STUCK: usize = 2 * AHEAD;
/// Bytes of the library's frames that wait for the window: those that it was granted, and many header blocks.
const WAITING: usize = 2 << 20;

/// Streams for which a connection keeps room.
const FEW: usize = 64;

/// A table of size 0, `:status: 200`, `content-type: application/grpc`. With an empty table, answers can be sent in any order. A client
/// that requests a smaller table also expects this change of size.
const HEADERS: &[u8] = b"\x20\x88\x0f\x10\x10application/grpc";
/// `grpc-status: 0`.
const TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";

pub(super) struct Responses {
    /// Frames for the socket.
    pub(super) out: BytesMut,
    streams: HashMap<u32, OpenStream>,
    /// Streams with something to send, in the order of their turns.
    turns: VecDeque<u32>,
    /// Bytes that the client lets come, over all streams.
    window: i64,
    /// Bytes that the client lets come on a stream, before it says more about that stream.
    initial: i64,
    acknowledged: i64,
    /// Initial windows that the client has asked for, and that were not acknowledged.
    announced: VecDeque<i64>,
    /// Bytes that the library believes it may send over all streams.
    granted: i64,
    /// Frames of the library that wait for the window, and how many bytes count there.
    waiting: BytesMut,
    owed: i64,
    /// The last stream that was served here.
    last: u32,
    /// Whether the client was told that the connection will end.
    is_leaving: bool,
}

struct OpenStream {
    /// The stream's window as a difference to the initial one; it becomes negative as bytes are sent.
    window: i64,
    task: Option<AbortHandle>,
    answer: Option<Outgoing>,
    /// Whether the answer waits for the stream's window.
    waits: bool,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// An answer on its way.
struct Outgoing {
    /// The header block, until it is written.
    block: Option<Bytes>,
    piece: Bytes,
    rest: Option<Arc<Unsent>>,
    /// Whether there is a message at all.
    is_refusal: bool,
}

impl Outgoing {
    /// Whether there is a next piece. An answer that its client did not read while others waited is given up.
    fn next(&mut self) -> Result<bool, GivenUp> {
        let next = self.rest.as_ref().map_or(Ok(None), |rest| rest.next())?;
        Ok(next.map(|piece| self.piece = piece).is_some())
    }
}

/// How far a stream came in its turn.
enum Written {
    /// There is more to write.
    Goes,
    /// The stream's window is used up.
    Waits,
    /// That of the connection is.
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

    /// Opens a stream. `window` is the difference to the initial window.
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

    /// Has this task end with its stream; `false` if that is over.
    pub(super) fn begin(&mut self, stream: u32, task: AbortHandle) -> bool {
        let found = self.streams.get_mut(&stream);
        found.map(|found| found.task = Some(task)).is_some()
    }

    pub(super) fn has(&self, stream: u32) -> bool {
        self.streams.contains_key(&stream)
    }

    /// How many are served.
    pub(super) fn len(&self) -> usize {
        self.streams.len()
    }

    /// Ends a stream that the client has given up; whether its task had begun.
    pub(super) fn cancel(&mut self, stream: u32) -> Option<bool> {
        let cancelled = self.streams.remove(&stream)?;
        if self.turns.len() > 2 * self.streams.len() + FEW {
            self.turns.retain(|stream| self.streams.contains_key(stream));
        }
        Some(cancelled.task.is_some())
    }

    /// Ends them all.
    pub(super) fn clear(&mut self) {
        self.streams.clear();
        self.turns.clear();
    }

    /// Whether the client reads so little that its own frames have to wait.
    pub(super) fn is_stuck(&self) -> bool {
        self.out.len() >= STUCK
    }

    fn is_full(&self) -> bool {
        self.out.len() >= AHEAD
    }

    /// Gives back what an idle connection does not need.
    pub(super) fn shrink(&mut self) {
        if self.out.is_empty() {
            self.out = BytesMut::new();
        }
        if self.streams.is_empty() && self.streams.capacity() > FEW {
            self.streams = HashMap::new();
            self.turns = VecDeque::new();
        }
    }

    /// Whether nothing is served, and nothing of the library waits.
    pub(super) fn is_idle(&self) -> bool {
        self.streams.is_empty() && self.waiting.is_empty()
    }

    /// Whether there is something that the client has not taken.
    pub(super) fn is_unsent(&self) -> bool {
        !self.out.is_empty() || !self.waiting.is_empty() || self.streams.values().any(|stream| stream.answer.is_some())
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// The client lets more come, over all streams.
    pub(super) fn widen(&mut self, bytes: u32) -> Result<(), Reason> {
        self.window += i64::from(bytes);
        if self.window > WIDEST {
            return Err(Reason::FLOW_CONTROL_ERROR);
        }
        self.pass_waiting();
        Ok(())
    }

    /// The client lets more come on a stream; `false` if that is not served here.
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

    /// The client has asked for other settings, perhaps for another window of every stream. A smaller one counts at once, a larger one when
    /// the settings are acknowledged.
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

    /// Bytes that the library may send from now on in addition.
    pub(super) fn grant(&mut self) -> Option<u32> {
        let most = self.window.min(WINDOW) - self.owed;
        if self.granted >= WINDOW / 2 || most <= self.granted {
            return None;
        }
        let more = most - self.granted;
        self.granted = most;
        u32::try_from(more).ok()
    }

    /// Takes frames of the library, as many as there is room for. The bytes of a frame that is not whole stay where they are.
    ///
    /// # Errors
    /// The client makes the library write much, and reads hardly anything.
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
            // These frames concern the connection, and must not wait when its window is used up.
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

    /// Passes on what had to wait, as far as the window goes.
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
                // The head of what is left takes the place of bytes that are gone.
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

    /// Passes on a frame of the library.
    fn pass(&mut self, head: Head, frame: &[u8]) {
        let begin = self.out.len();
        self.out.extend_from_slice(frame);
        if head.kind == frame::SETTINGS && head.has(frame::ACK) {
            self.acknowledge();
        } else if head.kind == frame::GOAWAY {
            self.is_leaving = true;
            // The library does not know which streams were served here.
            let last = &mut self.out[begin + frame::HEAD..][..4];
            let told = u32::from_be_bytes([last[0], last[1], last[2], last[3]]);
            last.copy_from_slice(&told.max(self.last).to_be_bytes());
        }
    }

    /// Puts the answer to a request on its way.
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

    /// Writes answers as far as they may go now, each a frame at a time.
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

    /// Writes one frame of an answer, and what belongs to it.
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

/// The header block of an answer without a message.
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
