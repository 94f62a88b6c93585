//! Merges the responses of the [fast path](super) with hyper's frames, within the flow-control windows that they share.
//!
//! hyper does its own accounting of the connection window, but does not see the responses of the fast path. This module
//! therefore passes the client's window on to hyper in small increments. If hyper sends more data than the real window
//! allows, the excess frames are buffered here. The excess is at most one increment.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use foldhash::HashMap;
use futures_util::future::AbortHandle;
use h2::Reason;
use tonic::Status;

use super::super::stream_window::INITIAL_WINDOW;
use super::call::KvReply;
use super::frame::{self, FrameHeader, INITIAL_WINDOW_SIZE, SETTING_LEN};
use super::hpack;
use crate::error::APPLIED_WITHOUT_RESPONSE;
use crate::reads::budget::{EvictedError, UnsentResponse};

/// The default flow-control window of a connection and of each stream.
const DEFAULT_WINDOW: i64 = 65_535;
/// The maximum flow-control window.
const MAX_WINDOW: i64 = (1 << 31) - 1;

/// Limits on the size of the output buffer. Above `MAX_OUTPUT_BYTES`, no more responses are added to the buffer. Above
/// `BACKPRESSURE_BYTES`, the client's frames are no longer processed either, because the client is triggering responses
/// without reading them.
const MAX_OUTPUT_BYTES: usize = 64 << 10;
const BACKPRESSURE_BYTES: usize = 2 * MAX_OUTPUT_BYTES;
/// The maximum total size of hyper's frames that are blocked by the connection window. The limit leaves room for all
/// the data that hyper was allowed to send, plus many header blocks.
const MAX_BLOCKED_BYTES: usize = 2 << 20;

/// The number of streams for which an idle connection keeps memory allocated.
const RETAINED_STREAMS: usize = 64;

/// The encoded response headers: a dynamic table size update to 0, `:status: 200` and `content-type: application/grpc`.
/// Responses use no dynamic table, so that they can be sent in any order. The size update is required by clients that
/// have requested a smaller table.
const HEADERS: &[u8] = b"\x20\x88\x0f\x10\x10application/grpc";
/// The trailers of a successful call: `grpc-status: 0`.
const TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";

pub(super) struct ResponseWriter {
    /// Frames that are ready to be written to the socket.
    pub(super) out: BytesMut,
    streams: HashMap<u32, OpenStream>,
    /// Streams that have data to send, in round-robin order.
    send_queue: VecDeque<u32>,
    /// Streams whose responses were evicted, and whose clients are reading again.
    pub(super) evicted: Vec<(u32, Arc<UnsentResponse>)>,
    /// The remaining connection window.
    window: i64,
    /// The initial stream window size that is currently in effect.
    initial: i64,
    acknowledged: i64,
    /// Initial window sizes from SETTINGS frames that hyper has not acknowledged yet.
    announced: VecDeque<i64>,
    /// The remaining connection window as hyper sees it.
    granted: i64,
    /// hyper's frames that wait for the connection window, and the number of flow-controlled bytes in them.
    blocked_frames: BytesMut,
    blocked_bytes: i64,
    /// The highest stream that the fast path has served.
    last_stream: u32,
    /// Whether GOAWAY has been sent to the client.
    sent_goaway: bool,
}

struct OpenStream {
    /// The stream's window, relative to the initial window. The value decreases as data is sent.
    window: i64,
    task: Option<AbortHandle>,
    response: Option<OutgoingResponse>,
    /// Whether the response is blocked by the stream's window.
    is_blocked: bool,
    /// Whether the next reply continues an evicted response.
    is_resumed: bool,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// A response that is being sent.
struct OutgoingResponse {
    /// The header block, until it is written.
    block: Option<Bytes>,
    chunk: Bytes,
    rest: Option<Arc<UnsentResponse>>,
    /// Whether the response is an error, which has headers but no message.
    is_error: bool,
}

impl OutgoingResponse {
    /// Loads the next chunk and returns whether there was one. Fails if the response was evicted because the client
    /// stopped reading.
    fn next(&mut self) -> Result<bool, EvictedError> {
        let next = self.rest.as_ref().map_or(Ok(None), |rest| rest.next())?;
        Ok(next.map(|chunk| self.chunk = chunk).is_some())
    }
}

/// The result of writing one frame of a stream.
enum WriteOutcome {
    /// The stream has more data to send.
    MoreData,
    /// The stream's window is exhausted, or its response is not ready.
    StreamBlocked,
    /// The connection's window is exhausted.
    ConnectionBlocked,
    Finished,
}

impl ResponseWriter {
    pub(super) fn new() -> ResponseWriter {
        ResponseWriter {
            out: BytesMut::new(),
            streams: HashMap::default(),
            send_queue: VecDeque::new(),
            evicted: Vec::new(),
            window: DEFAULT_WINDOW,
            initial: DEFAULT_WINDOW,
            acknowledged: DEFAULT_WINDOW,
            announced: VecDeque::new(),
            granted: DEFAULT_WINDOW,
            blocked_frames: BytesMut::new(),
            blocked_bytes: 0,
            last_stream: 0,
            sent_goaway: false,
        }
    }

    /// Opens a stream. `window` is relative to the initial window.
    pub(super) fn open(&mut self, stream: u32, window: i64) {
        let opened = OpenStream {
            window,
            task: None,
            response: None,
            is_blocked: false,
            is_resumed: false,
        };
        self.streams.insert(stream, opened);
        self.last_stream = self.last_stream.max(stream);
    }

    /// Attaches a task to a stream, so that it is aborted when the stream closes. Returns `false` if the stream is
    /// already closed.
    pub(super) fn attach_task(&mut self, stream: u32, task: AbortHandle) -> bool {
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
        if self.send_queue.len() > 2 * self.streams.len() + RETAINED_STREAMS {
            self.send_queue.retain(|stream| self.streams.contains_key(stream));
        }
        Some(cancelled.task.is_some())
    }

    /// Closes all streams.
    pub(super) fn clear(&mut self) {
        self.streams.clear();
        self.send_queue.clear();
    }

    /// Returns whether so much output is unread that processing of the client's frames must pause.
    pub(super) fn has_backpressure(&self) -> bool {
        self.out.len() >= BACKPRESSURE_BYTES
    }

    fn is_full(&self) -> bool {
        self.out.len() >= MAX_OUTPUT_BYTES
    }

    /// Frees the memory that an idle connection does not need.
    pub(super) fn shrink(&mut self) {
        if self.out.is_empty() {
            self.out = BytesMut::new();
        }
        if self.streams.is_empty() && self.streams.capacity() > RETAINED_STREAMS {
            self.streams = HashMap::default();
            self.send_queue = VecDeque::new();
        }
    }

    /// Returns whether no stream is open and none of hyper's frames are waiting.
    pub(super) fn is_idle(&self) -> bool {
        self.streams.is_empty() && self.blocked_frames.is_empty()
    }

    /// Returns whether any output has not been written to the socket yet.
    pub(super) fn has_unsent(&self) -> bool {
        !self.out.is_empty()
            || !self.blocked_frames.is_empty()
            || self.streams.values().any(|stream| stream.response.is_some())
    }

    pub(super) fn sent_goaway(&self) -> bool {
        self.sent_goaway
    }

    /// Increases the connection window.
    pub(super) fn increase_window(&mut self, bytes: u32) -> Result<(), Reason> {
        self.window += i64::from(bytes);
        if self.window > MAX_WINDOW {
            return Err(Reason::FLOW_CONTROL_ERROR);
        }
        self.forward_blocked();
        Ok(())
    }

    /// Increases the window of a stream. Returns `false` if the fast path is not serving the stream.
    pub(super) fn increase_stream_window(&mut self, stream: u32, bytes: u32) -> bool {
        let Some(found) = self.streams.get_mut(&stream) else {
            return false;
        };
        found.window += i64::from(bytes);
        if self.initial + found.window > MAX_WINDOW {
            self.streams.remove(&stream);
            frame::write_reset(stream, Reason::FLOW_CONTROL_ERROR, &mut self.out);
        } else if std::mem::take(&mut found.is_blocked) {
            self.send_queue.push_back(stream);
        }
        true
    }

    /// Records a SETTINGS frame, which may change the initial stream window. A smaller window applies immediately, and
    /// a larger one when the settings are acknowledged.
    pub(super) fn on_settings(&mut self, window: Option<u32>) {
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
        for (id, stream) in self.streams.iter_mut().filter(|(_, stream)| stream.is_blocked) {
            stream.is_blocked = false;
            self.send_queue.push_back(*id);
        }
    }

    /// Returns the number of bytes to add to hyper's view of the connection window, or `None` if no update is needed or
    /// possible yet.
    pub(super) fn grant(&mut self) -> Option<u32> {
        let most = self.window.min(DEFAULT_WINDOW) - self.blocked_bytes;
        if self.granted >= DEFAULT_WINDOW / 2 || most <= self.granted {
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
        self.forward_blocked();
        while !self.is_full()
            && let Some((head, length)) = frame::next_complete(frames)
        {
            let counts = if head.kind == frame::DATA {
                head.length as i64
            } else {
                0
            };
            self.granted -= counts;
            // These control frames must not be blocked by an exhausted connection window.
            let is_urgent = matches!(head.kind, frame::PING | frame::GOAWAY | frame::WINDOW_UPDATE);
            if counts <= self.window && self.blocked_frames.is_empty() || is_urgent {
                self.window -= counts;
                self.forward_frame(head, &frames[..length]);
            } else {
                self.blocked_frames.extend_from_slice(&frames[..length]);
                self.blocked_bytes += counts;
                if self.blocked_frames.len() > MAX_BLOCKED_BYTES {
                    return Err(Reason::ENHANCE_YOUR_CALM);
                }
            }
            frames.advance(length);
        }
        self.forward_blocked();
        Ok(())
    }

    /// Forwards hyper's waiting frames as far as the connection window allows.
    fn forward_blocked(&mut self) {
        let mut blocked_frames = std::mem::take(&mut self.blocked_frames);
        while !self.is_full()
            && let Some((head, length)) = frame::next_complete(&blocked_frames)
        {
            let counts = if head.kind == frame::DATA { head.length } else { 0 };
            let room = usize::try_from(self.window).unwrap_or(0);
            if counts <= room {
                self.forward_frame(head, &blocked_frames[..length]);
                blocked_frames.advance(length);
                self.spend(counts);
                continue;
            }
            if room > 0 {
                // Send the part of the frame that fits the window. The frame header for the remainder is written over
                // the bytes that were just sent.
                let flags = head.flags & !frame::END_STREAM;
                let chunk = &blocked_frames[frame::HEADER_LEN..][..room];
                frame::write(frame::DATA, flags, head.stream, chunk, &mut self.out);
                blocked_frames.advance(room);
                let length = head.length - room;
                blocked_frames[..frame::HEADER_LEN].copy_from_slice(&FrameHeader { length, ..head }.to_bytes());
                self.spend(room);
            }
            break;
        }
        self.blocked_frames = blocked_frames;
    }

    fn spend(&mut self, bytes: usize) {
        self.window -= bytes as i64;
        self.blocked_bytes -= bytes as i64;
    }

    /// Appends one of hyper's frames to the output.
    fn forward_frame(&mut self, head: FrameHeader, frame: &[u8]) {
        let attach_task = self.out.len();
        self.out.extend_from_slice(frame);
        if head.kind == frame::SETTINGS && head.has_flag(frame::ACK) {
            self.acknowledge();
        } else if head.kind == frame::SETTINGS {
            // Each stream gets the rest of hyper's window once there is memory for its request.
            let (settings, _) = self.out[attach_task + frame::HEADER_LEN..].as_chunks_mut::<SETTING_LEN>();
            for [high, low, value @ ..] in settings {
                if u16::from_be_bytes([*high, *low]) == INITIAL_WINDOW_SIZE {
                    *value = INITIAL_WINDOW.to_be_bytes();
                }
            }
        } else if head.kind == frame::GOAWAY {
            self.sent_goaway = true;
            // hyper does not know the fast path's streams, so the last stream id in its GOAWAY may be too low.
            let last_stream = &mut self.out[attach_task + frame::HEADER_LEN..][..4];
            let announced = u32::from_be_bytes([last_stream[0], last_stream[1], last_stream[2], last_stream[3]]);
            last_stream.copy_from_slice(&announced.max(self.last_stream).to_be_bytes());
        }
    }

    /// Queues the response to a request.
    pub(super) fn respond(&mut self, stream: u32, reply: KvReply) {
        let Some(found) = self.streams.get_mut(&stream) else {
            return;
        };
        let mut respond = OutgoingResponse {
            block: (!found.is_resumed).then_some(Bytes::from_static(HEADERS)),
            chunk: Bytes::new(),
            rest: None,
            is_error: false,
        };
        match reply {
            KvReply::Message(message) => respond.chunk = message,
            KvReply::Chunked(chunks) => respond.rest = Some(chunks),
            // X5: an applied write gets trailers instead, because clients retry after a reset.
            KvReply::Error(status) if found.is_resumed && status.code() != APPLIED_WITHOUT_RESPONSE => {
                self.streams.remove(&stream);
                return frame::write_reset(stream, Reason::INTERNAL_ERROR, &mut self.out);
            }
            KvReply::Error(status) => {
                respond.block = Some(error_headers(status, found.is_resumed));
                respond.is_error = true;
            }
        }
        found.response = Some(respond);
        self.send_queue.push_back(stream);
    }

    /// Writes queued responses round-robin, one frame per stream, until a window or the output buffer is exhausted.
    pub(super) fn fill(&mut self) {
        while !self.is_full()
            && let Some(stream) = self.send_queue.pop_front()
        {
            match self.write_next_frame(stream) {
                WriteOutcome::MoreData => self.send_queue.push_back(stream),
                WriteOutcome::StreamBlocked => {}
                WriteOutcome::ConnectionBlocked => return self.send_queue.push_front(stream),
                WriteOutcome::Finished => _ = self.streams.remove(&stream),
            }
        }
    }

    /// Writes one DATA frame of a response, plus its headers or trailers if they are due.
    fn write_next_frame(&mut self, id: u32) -> WriteOutcome {
        let Some(stream) = self.streams.get_mut(&id) else {
            return WriteOutcome::Finished;
        };
        let Some(respond) = &mut stream.response else {
            return WriteOutcome::StreamBlocked;
        };
        if respond.is_error {
            let block = respond.block.take().unwrap_or_default();
            frame::write_headers(frame::END_STREAM, id, &block, &mut self.out);
            return WriteOutcome::Finished;
        }
        if let Some(block) = respond.block.take() {
            frame::write_headers(0, id, &block, &mut self.out);
        }
        let mut has_written = false;
        loop {
            if respond.chunk.is_empty() {
                match respond.next() {
                    Ok(true) => continue,
                    Ok(false) => frame::write_headers(frame::END_STREAM, id, TRAILERS, &mut self.out),
                    Err(EvictedError { .. }) => {
                        self.evicted.extend(respond.rest.take().map(|rest| (id, rest)));
                        (stream.response, stream.is_resumed) = (None, true);
                        return WriteOutcome::StreamBlocked;
                    }
                }
                return WriteOutcome::Finished;
            }
            if has_written {
                return WriteOutcome::MoreData;
            }
            if self.window == 0 {
                return WriteOutcome::ConnectionBlocked;
            }
            let room = self.window.min(self.initial + stream.window);
            let Some(room) = usize::try_from(room).ok().filter(|room| *room > 0) else {
                stream.is_blocked = true;
                return WriteOutcome::StreamBlocked;
            };
            let length = respond.chunk.len().min(room).min(frame::MAX_PAYLOAD_LEN);
            frame::write(frame::DATA, 0, id, &respond.chunk.split_to(length), &mut self.out);
            self.window -= length as i64;
            stream.window -= length as i64;
            has_written = true;
        }
    }
}

/// Returns the header block of an error response, or its trailers if the response `has_begun`.
fn error_headers(status: Status, has_begun: bool) -> Bytes {
    let refused: http::Response<()> = status.into_http();
    let mut block = BytesMut::from(if has_begun { &b"\x20"[..] } else { &b"\x20\x88"[..] });
    for (name, value) in refused.headers() {
        block.put_u8(0);
        hpack::write_string(name.as_str().as_bytes(), &mut block);
        hpack::write_string(value.as_bytes(), &mut block);
    }
    block.freeze()
}
