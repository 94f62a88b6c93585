//! Processes a client's frames: ordinary KV calls are decoded here, and all other frames are forwarded to hyper.
//!
//! hyper must see new streams in ascending order. A request whose message has not arrived is therefore held back only
//! until a later stream has to be forwarded, and is then forwarded first. To hyper, streams that the fast path served
//! look closed.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BytesMut;
use h2::Reason;

use super::super::connection::{MAX_RESET_STREAMS, MAX_STREAMS};
use super::call::{Message, is_whole};
use super::frame::{self, Head};
use super::headers::{Fields, Table};
use super::responses::Responses;

/// The HTTP/2 connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Processing of the client's frames pauses while this many bytes are waiting to be forwarded to hyper.
const AHEAD: usize = 256 << 10;
/// The maximum number of incomplete requests that are held back, and the maximum total size of their messages.
const KEPT: usize = 1024;
const HELD: usize = 256 << 10;
/// A WINDOW_UPDATE is sent after this many bytes of messages were consumed. hyper gives the client a window of 8 MiB.
const CONSUMED: u32 = 256 << 10;
/// The maximum number of frames between the first and the last frame of a header block, as in hyper.
const CONTINUATIONS: usize = 10;
/// The identifier of the setting that limits the dynamic table for responses.
const HEADER_TABLE_SIZE: u16 = 1;
const INITIAL_WINDOW_SIZE: u16 = 4;
/// The length of one setting in a SETTINGS frame.
const SETTING: usize = 6;
/// The length of the priority fields in a HEADERS frame.
const DEPENDENCY: usize = 5;

/// A complete request that is ready to start.
pub(super) struct Arrived {
    pub(super) stream: u32,
    pub(super) fields: Arc<Fields>,
    pub(super) message: Message,
}

/// A request whose stream the client has not ended yet.
struct Kept {
    stream: u32,
    fields: Arc<Fields>,
    /// The sum of the client's window updates for this stream.
    window: i64,
    /// The DATA frame with the message. Some clients end the stream with a separate, empty frame.
    data: Vec<u8>,
}

/// A header block that is waiting for CONTINUATION frames.
struct Block {
    first: Head,
    bytes: Vec<u8>,
    frames: usize,
}

/// The state of the connection, as determined by the client's frames.
#[derive(Copy, Clone, PartialEq, Eq)]
enum Phase {
    Silent,
    /// The preface has arrived, and the client's settings are next. They are forwarded with one change: hyper must not
    /// use a dynamic table for responses.
    Greeted,
    Open,
    /// The connection is shutting down, so all further requests go to hyper.
    Closing,
}

pub(super) struct Requests {
    phase: Phase,
    table: Table,
    block: Option<Block>,
    kept: VecDeque<Kept>,
    /// The total size of the messages in `pending`.
    held: usize,
    /// Requests that are ready to start.
    pub(super) arrived: Vec<Arrived>,
    /// Frames to forward to hyper.
    pub(super) forward: BytesMut,
    /// The highest stream that the client has opened, and the highest stream that was forwarded to hyper.
    last: u32,
    known: u32,
    /// The number of message bytes consumed since the last WINDOW_UPDATE.
    consumed: u32,
    /// The number of requests that were cancelled before they started, minus the number that started.
    cancelled: usize,
    /// The number of requests that hyper is handling.
    pub(super) elsewhere: usize,
}

impl Requests {
    pub(super) fn new() -> Requests {
        Requests {
            phase: Phase::Silent,
            table: Table::new(),
            block: None,
            kept: VecDeque::new(),
            held: 0,
            arrived: Vec::new(),
            forward: BytesMut::new(),
            last: 0,
            known: 0,
            consumed: 0,
            cancelled: 0,
            elsewhere: 0,
        }
    }

    /// Processes the complete frames at the start of `input`, and returns the number of bytes consumed.
    ///
    /// # Errors
    /// Returns a connection error if the client violates the protocol or exceeds a limit.
    pub(super) fn receive(&mut self, input: &[u8], responses: &mut Responses) -> Result<usize, Reason> {
        let mut at = 0;
        if self.phase == Phase::Silent {
            if input.len() < PREFACE.len() {
                return Ok(0);
            }
            if !input.starts_with(PREFACE) {
                return Err(Reason::PROTOCOL_ERROR);
            }
            at = PREFACE.len();
            self.forward.extend_from_slice(PREFACE);
            self.phase = Phase::Greeted;
        }
        while self.forward.len() < AHEAD
            && !responses.is_stuck()
            && let Some(head) = Head::read(&input[at..])
        {
            if head.length > frame::LONGEST {
                return Err(Reason::FRAME_SIZE_ERROR);
            }
            let Some(frame) = input[at..].get(..frame::HEAD + head.length) else {
                break;
            };
            self.take(head, frame, responses)?;
            at += frame.len();
        }
        Ok(at)
    }

    fn take(&mut self, head: Head, frame: &[u8], responses: &mut Responses) -> Result<(), Reason> {
        let payload = &frame[frame::HEAD..];
        if self.block.is_some() || head.kind == frame::CONTINUATION {
            return self.take_continuation(head, payload, responses);
        }
        match (head.kind, payload.len()) {
            (frame::HEADERS, _) => return self.take_headers(head, payload, responses),
            (frame::DATA, _) => return self.take_data(head, frame, responses),
            (frame::RST_STREAM, 4) if self.cancel(head.stream, responses)? => return Ok(()),
            (frame::WINDOW_UPDATE, 4) if self.widen(head.stream, payload, responses)? => return Ok(()),
            (frame::SETTINGS, length) if !head.has(frame::ACK) && head.stream == 0 && length % SETTING == 0 => {
                self.take_settings(payload, responses);
                return Ok(());
            }
            (frame::PING, 8) if !head.has(frame::ACK) && head.stream == 0 => {
                frame::write(frame::PING, frame::ACK, 0, payload, &mut responses.out);
                return Ok(());
            }
            // After this ping, hyper announces the last stream in its final GOAWAY, so the fast path must not start any
            // later stream.
            (frame::PING, _) if responses.is_leaving() => self.close(),
            (frame::GOAWAY, _) => self.close(),
            _ => {}
        }
        self.forward.extend_from_slice(frame);
        Ok(())
    }

    /// Forwards all pending and future requests to hyper.
    fn close(&mut self) {
        self.phase = Phase::Closing;
        self.hand_over(u32::MAX);
    }

    /// Forwards the pending requests up to stream `last` to hyper.
    fn hand_over(&mut self, last: u32) {
        while self.kept.front().is_some_and(|kept| kept.stream <= last)
            && let Some(kept) = self.release(0)
        {
            self.known = kept.stream;
            frame::write_headers(0, kept.stream, &kept.fields.spell(), &mut self.forward);
            if let Ok(window @ 1..) = u32::try_from(kept.window) {
                frame::write_window_update(kept.stream, window, &mut self.forward);
            }
            self.forward.extend_from_slice(&kept.data);
        }
    }

    fn release(&mut self, at: usize) -> Option<Kept> {
        let kept = self.kept.remove(at)?;
        self.held -= kept.data.len();
        Some(kept)
    }

    fn find(&self, stream: u32) -> Option<usize> {
        self.kept.binary_search_by_key(&stream, |kept| kept.stream).ok()
    }

    /// Returns whether the fast path has already served or refused this stream, so that hyper never saw it.
    fn is_past(&self, stream: u32) -> bool {
        stream % 2 == 1 && stream > self.known && stream <= self.last
    }

    fn take_headers(&mut self, head: Head, mut payload: &[u8], responses: &mut Responses) -> Result<(), Reason> {
        if head.has(frame::PADDED) {
            let (padding, rest) = payload.split_first().ok_or(Reason::PROTOCOL_ERROR)?;
            let length = rest.len().checked_sub(usize::from(*padding));
            payload = &rest[..length.ok_or(Reason::PROTOCOL_ERROR)?];
        }
        if head.has(frame::PRIORITY) {
            // Priorities are ignored.
            payload = payload.get(DEPENDENCY..).ok_or(Reason::PROTOCOL_ERROR)?;
        }
        if head.has(frame::END_HEADERS) {
            return self.take_block(head, payload, responses);
        }
        self.block = Some(Block {
            first: head,
            bytes: payload.to_vec(),
            frames: 0,
        });
        Ok(())
    }

    fn take_continuation(&mut self, head: Head, payload: &[u8], responses: &mut Responses) -> Result<(), Reason> {
        let block = self.block.as_mut().ok_or(Reason::PROTOCOL_ERROR)?;
        if head.kind != frame::CONTINUATION || head.stream != block.first.stream {
            return Err(Reason::PROTOCOL_ERROR);
        }
        block.bytes.extend_from_slice(payload);
        if !head.has(frame::END_HEADERS) {
            block.frames += 1;
            return if block.frames > CONTINUATIONS {
                Err(Reason::ENHANCE_YOUR_CALM)
            } else {
                Ok(())
            };
        }
        match self.block.take() {
            Some(block) => self.take_block(block.first, &block.bytes, responses),
            None => Ok(()),
        }
    }

    /// Processes a complete header block: the headers or the trailers of a request.
    fn take_block(&mut self, head: Head, block: &[u8], responses: &mut Responses) -> Result<(), Reason> {
        let fields = self.table.read(block)?;
        let stream = head.stream;
        if responses.has(stream) {
            return Err(Reason::STREAM_CLOSED);
        }
        if stream > self.last && stream % 2 == 1 {
            self.last = stream;
            if responses.len() + self.kept.len() + self.elsewhere >= MAX_STREAMS as usize {
                frame::write_reset(stream, Reason::REFUSED_STREAM, &mut responses.out);
                return Ok(());
            }
            let is_ordinary = fields.call.is_some() && !head.has(frame::END_STREAM);
            if is_ordinary && self.phase == Phase::Open && self.kept.len() < KEPT {
                self.kept.push_back(Kept {
                    stream,
                    fields,
                    window: 0,
                    data: Vec::new(),
                });
                return Ok(());
            }
            self.hand_over(stream);
            self.known = stream;
        } else if self.find(stream).is_some() {
            self.hand_over(stream);
        } else if self.is_past(stream) {
            return Ok(());
        }
        frame::write_headers(
            head.flags & frame::END_STREAM,
            stream,
            &fields.spell(),
            &mut self.forward,
        );
        Ok(())
    }

    fn take_data(&mut self, head: Head, frame: &[u8], responses: &mut Responses) -> Result<(), Reason> {
        if let Some(at) = self.find(head.stream) {
            let is_taken = !head.has(frame::PADDED)
                && if head.has(frame::END_STREAM) {
                    self.arrive(at, frame, responses)
                } else {
                    self.hold(at, frame)
                };
            if is_taken {
                return Ok(());
            }
            self.hand_over(head.stream);
        } else if responses.has(head.stream) {
            return Err(Reason::STREAM_CLOSED);
        } else if self.is_past(head.stream) {
            // The stream was refused, but the client sent this frame before it received the reset.
            self.consume(head.length, responses);
            return Ok(());
        }
        self.forward.extend_from_slice(frame);
        Ok(())
    }

    /// Buffers a message until the client ends the stream. Returns `false` if the message is incomplete or the buffer
    /// is full.
    fn hold(&mut self, at: usize, frame: &[u8]) -> bool {
        let is_first = self.kept[at].data.is_empty();
        let holds = is_first && is_whole(&frame[frame::HEAD..]) && self.held + frame.len() <= HELD;
        if holds {
            self.held += frame.len();
            self.kept[at].data = frame.to_vec();
        }
        holds
    }

    /// Processes the last frame of a request. Returns `false` if the fast path cannot serve the request.
    fn arrive(&mut self, at: usize, frame: &[u8], responses: &mut Responses) -> bool {
        let kept = &self.kept[at];
        let data = match kept.data.get(frame::HEAD..) {
            None => &frame[frame::HEAD..],
            Some(data) if frame.len() == frame::HEAD => data,
            Some(_) => return false,
        };
        let length = data.len();
        let call = kept.fields.call.as_ref();
        let Some(message) = call.and_then(|call| Message::read(call.method, data)) else {
            return false;
        };
        let Some(Kept {
            stream, fields, window, ..
        }) = self.release(at)
        else {
            return false;
        };
        self.consume(length, responses);
        responses.open(stream, window);
        self.arrived.push(Arrived {
            stream,
            fields,
            message,
        });
        true
    }

    /// Returns consumed bytes to the client's connection window.
    fn consume(&mut self, bytes: usize, responses: &mut Responses) {
        self.consumed += bytes as u32;
        if self.consumed >= CONSUMED {
            let consumed = std::mem::take(&mut self.consumed);
            frame::write_window_update(0, consumed, &mut responses.out);
        }
    }

    /// Handles RST_STREAM. Returns `false` if the stream belongs to hyper.
    fn cancel(&mut self, stream: u32, responses: &mut Responses) -> Result<bool, Reason> {
        let had_begun = match self.find(stream) {
            Some(at) => {
                let length = self
                    .release(at)
                    .map_or(0, |kept| kept.data.len().saturating_sub(frame::HEAD));
                self.consume(length, responses);
                Some(false)
            }
            None => responses.cancel(stream),
        };
        if had_begun == Some(false) {
            // Cancelling is cheaper for the client than for the server, so it is limited (rapid reset attack).
            self.cancelled += 1;
            if self.cancelled > MAX_RESET_STREAMS {
                return Err(Reason::ENHANCE_YOUR_CALM);
            }
        }
        Ok(had_begun.is_some() || self.is_past(stream))
    }

    /// Returns the highest stream that the client has opened.
    pub(super) fn last(&self) -> u32 {
        self.last
    }

    /// Records that a request has started, which offsets one early cancellation.
    pub(super) fn begin(&mut self) {
        self.cancelled = self.cancelled.saturating_sub(1);
    }

    /// Handles WINDOW_UPDATE. Returns `false` if the stream belongs to hyper.
    fn widen(&mut self, stream: u32, payload: &[u8], responses: &mut Responses) -> Result<bool, Reason> {
        let bytes = payload
            .first_chunk()
            .map_or(0, |bytes| u32::from_be_bytes(*bytes) & !(1 << 31));
        if bytes == 0 {
            return Err(Reason::PROTOCOL_ERROR);
        }
        if stream == 0 {
            responses.widen(bytes)?;
            return Ok(true);
        }
        if let Some(at) = self.find(stream) {
            self.kept[at].window += i64::from(bytes);
            return Ok(true);
        }
        Ok(responses.widen_stream(stream, bytes) || self.is_past(stream))
    }

    /// Forwards the client's settings, but sets the size of the dynamic table for responses to 0.
    fn take_settings(&mut self, payload: &[u8], responses: &mut Responses) {
        let (settings, _) = payload.as_chunks::<SETTING>();
        let mut window = None;
        let mut passed = Vec::with_capacity(payload.len() + SETTING);
        passed.extend_from_slice(&[0, 1, 0, 0, 0, 0]);
        for setting in settings {
            let [a, b, value @ ..] = *setting;
            match u16::from_be_bytes([a, b]) {
                HEADER_TABLE_SIZE => continue,
                INITIAL_WINDOW_SIZE => window = Some(u32::from_be_bytes(value)),
                _ => {}
            }
            passed.extend_from_slice(setting);
        }
        responses.announce(window);
        if self.phase == Phase::Greeted {
            self.phase = Phase::Open;
        }
        frame::write(frame::SETTINGS, 0, 0, &passed, &mut self.forward);
    }
}
