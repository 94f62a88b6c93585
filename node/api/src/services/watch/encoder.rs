//! Encodes watch responses as gRPC messages, one small frame at a time.
//!
//! tonic would copy each whole message into a buffer of the stream, which the memory budget does not count.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use proto::etcdserverpb::WatchResponse;
use resources::client_memory::CLIENT_MEMORY;
use storage::machine::KeyValue;
use storage::machine::watch::{EventBatch, WatchEvent};
use tonic::Status;

use super::memory::charge_frame;

/// The limits of a frame of the response body. The connection holds two frames for a client that does not read.
#[derive(Copy, Clone)]
pub(super) struct FrameSize {
    /// The size at which a frame ends.
    pub(super) bytes: usize,
    /// Larger values are sent without being copied into a frame.
    max_copied_bytes: usize,
}

impl FrameSize {
    const NORMAL: FrameSize = FrameSize {
        bytes: 32 << 10,
        max_copied_bytes: 12 << 10,
    };

    /// Frames that the charge of their stream covers.
    const SMALL: FrameSize = FrameSize {
        bytes: 512,
        max_copied_bytes: 256,
    };

    /// Returns the size that the node has memory for.
    pub(super) fn current() -> FrameSize {
        if CLIENT_MEMORY.are_buffers_scarce() {
            FrameSize::SMALL
        } else {
            FrameSize::NORMAL
        }
    }

    fn capacity(self) -> usize {
        self.bytes + self.max_copied_bytes
    }
}

impl Default for FrameSize {
    fn default() -> FrameSize {
        FrameSize::NORMAL
    }
}

/// The field numbers in `WatchResponse`, `Event` and `KeyValue`. Each is encoded in one byte.
const EVENTS: u32 = 11;
const TYPE: u32 = 1;
const KV: u32 = 2;
const PREV_KV: u32 = 3;
const KEY: u32 = 1;
const CREATE_REVISION: u32 = 2;
const MOD_REVISION: u32 = 3;
const VERSION: u32 = 4;
const VALUE: u32 = 5;
const LEASE: u32 = 6;

/// A request extension of the JSON gateway, which must know the size of a message before it has converted it.
///
/// The function returns the converted size of an event, with or without its previous version. Each response with events
/// is then preceded by their total size: [`EventSizer::FLAG`] in place of gRPC's compression flag, and a `u64`.
#[derive(Copy, Clone)]
pub(crate) struct EventSizer(pub(crate) fn(&WatchEvent, bool) -> usize);

impl EventSizer {
    pub(crate) const FLAG: u8 = 0x80;

    pub(super) fn measure(self, events: &[Arc<WatchEvent>], with_previous: bool) -> usize {
        events.iter().map(|event| self.0(event, with_previous)).sum()
    }
}

/// Encoded bytes that wait for the connection.
#[derive(Default)]
pub(super) struct FrameQueue {
    pub(super) sizer: Option<EventSizer>,
    pub(super) size: FrameSize,
    complete: VecDeque<Bytes>,
    open: Vec<u8>,
}

/// A value of an event. It keeps the whole event, so that the memory stays counted until the value is sent.
struct SharedValue {
    value: Bytes,
    _event: Arc<WatchEvent>,
}

impl AsRef<[u8]> for SharedValue {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

impl FrameQueue {
    pub(super) fn new(sizer: Option<EventSizer>) -> FrameQueue {
        FrameQueue {
            sizer,
            ..FrameQueue::default()
        }
    }

    /// Returns whether a frame should be sent before more is encoded.
    pub(super) fn is_full(&self) -> bool {
        !self.complete.is_empty() || self.open.len() >= self.size.bytes
    }

    /// Returns the next frame, even if it is not full.
    pub(super) fn pop(&mut self) -> Option<Bytes> {
        self.complete.pop_front().or_else(|| self.take_open())
    }

    fn take_open(&mut self) -> Option<Bytes> {
        if self.open.is_empty() {
            return None;
        }
        let open = std::mem::take(&mut self.open);
        let capacity = open.capacity();
        if capacity <= FrameSize::SMALL.capacity() {
            return Some(open.into());
        }
        Some(charge_frame(open, capacity))
    }

    pub(super) fn push_frame(&mut self, frame: Bytes) {
        let open = self.take_open();
        self.complete.extend(open.into_iter().chain([frame]));
    }

    /// Returns all bytes in one buffer.
    pub(super) fn into_vec(self) -> Vec<u8> {
        let frames = self.complete.iter().map(|frame| &frame[..]);
        frames.chain([&self.open[..]]).collect::<Vec<_>>().concat()
    }

    /// Announces the converted size of the next response's events, if the stream has an [`EventSizer`].
    pub(super) fn push_converted_size(&mut self, measure: impl FnOnce(EventSizer) -> usize) {
        if let Some(sizer) = self.sizer {
            self.open.push(EventSizer::FLAG);
            self.open.extend_from_slice(&(measure(sizer) as u64).to_be_bytes());
        }
    }

    /// Begins a message with all fields but its events, of which exactly `event_bytes` must follow.
    pub(super) fn push_response(&mut self, response: &WatchResponse, event_bytes: usize) -> Result<(), Status> {
        let bytes = response.encoded_len() + event_bytes;
        let length = u32::try_from(bytes).map_err(|_| {
            Status::resource_exhausted("synod: the events of one revision exceed 4 GiB: watch with the fragment option")
        })?;
        self.reserve(1 + size_of::<u32>() + bytes);
        // The message is not compressed.
        self.open.push(0);
        self.open.extend_from_slice(&length.to_be_bytes());
        response.encode(&mut self.open).expect("a vector grows as needed");
        Ok(())
    }

    /// Allocates space for as many of the next `bytes` as belong into the open frame.
    fn reserve(&mut self, bytes: usize) {
        let left = self.size.capacity().saturating_sub(self.open.len());
        self.open.reserve(bytes.min(left));
    }

    pub(super) fn push_event(&mut self, event: &Arc<WatchEvent>, with_previous: bool) {
        self.push_length(EVENTS, event_body_len(event, with_previous));
        self.push_int(TYPE, event.deleted.into());
        self.push_key_value(KV, &event.kv, event);
        if let Some(previous) = event.previous().filter(|_| with_previous) {
            self.push_key_value(PREV_KV, previous, event);
        }
    }

    fn push_key_value(&mut self, field: u32, kv: &KeyValue, event: &Arc<WatchEvent>) {
        self.push_length(field, key_value_len(kv));
        self.push_bytes(KEY, &kv.key, event);
        self.push_int(CREATE_REVISION, kv.create_revision);
        self.push_int(MOD_REVISION, kv.mod_revision);
        self.push_int(VERSION, kv.version);
        self.push_bytes(VALUE, &kv.value, event);
        self.push_int(LEASE, kv.lease);
    }

    fn push_bytes(&mut self, field: u32, value: &Bytes, event: &Arc<WatchEvent>) {
        self.push_length(field, value.len());
        if value.len() <= self.size.max_copied_bytes {
            return self.open.extend_from_slice(value);
        }
        let mut rest = Bytes::from_owner(SharedValue {
            value: value.clone(),
            _event: Arc::clone(event),
        });
        self.open.shrink_to_fit();
        while !rest.is_empty() {
            self.push_frame(rest.split_to(rest.len().min(FrameSize::NORMAL.bytes)));
        }
    }

    fn push_length(&mut self, field: u32, length: usize) {
        self.push_varint(field, WireType::LengthDelimited, length as u64);
    }

    fn push_int(&mut self, field: u32, value: i64) {
        self.push_varint(field, WireType::Varint, value.cast_unsigned());
    }

    /// As in protobuf, a field that is zero or empty is omitted.
    fn push_varint(&mut self, field: u32, wire_type: WireType, value: u64) {
        if value != 0 {
            encode_key(field, wire_type, &mut self.open);
            encode_varint(value, &mut self.open);
        }
    }
}

/// Returns the number of bytes that [`FrameQueue::push_event`] adds.
pub(super) fn event_len(event: &WatchEvent, with_previous: bool) -> usize {
    delimited_len(event_body_len(event, with_previous))
}

fn event_body_len(event: &WatchEvent, with_previous: bool) -> usize {
    let previous = event.previous().filter(|_| with_previous).map_or(0, key_value_len);
    varint_len(event.deleted.into()) + delimited_len(key_value_len(&event.kv)) + delimited_len(previous)
}

fn key_value_len(kv: &KeyValue) -> usize {
    let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
    let numbers: usize = numbers.iter().map(|number| varint_len(number.cast_unsigned())).sum();
    numbers + delimited_len(kv.key.len()) + delimited_len(kv.value.len())
}

fn delimited_len(length: usize) -> usize {
    varint_len(length as u64) + length
}

fn varint_len(value: u64) -> usize {
    if value == 0 { 0 } else { 1 + encoded_len_varint(value) }
}

/// Events in memory that are being encoded as one or more responses.
pub(super) struct BatchEncoder {
    /// The other fields of each response. `fragment` is set if the client accepts fragments.
    envelope: WatchResponse,
    events: Arc<EventBatch>,
    with_previous: bool,
    /// The index of the next event, and of the first event after the current response.
    next: usize,
    end: usize,
}

impl BatchEncoder {
    pub(super) fn new(envelope: WatchResponse, events: Arc<EventBatch>, with_previous: bool) -> BatchEncoder {
        BatchEncoder {
            envelope,
            events,
            with_previous,
            next: 0,
            end: 0,
        }
    }

    /// Encodes events until `frames` is full, in responses of about `max_bytes`. Returns whether all are encoded.
    pub(super) fn encode(&mut self, frames: &mut FrameQueue, max_bytes: usize) -> Result<bool, Status> {
        if self.next < self.end {
            frames.reserve(frames.size.capacity());
        }
        while self.next < self.events.list.len() && !frames.is_full() {
            if self.next == self.end {
                self.begin_response(frames, max_bytes)?;
            }
            frames.push_event(&self.events.list[self.next], self.with_previous);
            self.next += 1;
        }
        Ok(self.next == self.events.list.len())
    }

    /// A single revision is split only for clients that accept fragments.
    fn begin_response(&mut self, frames: &mut FrameQueue, max_bytes: usize) -> Result<(), Status> {
        let (mut bytes, mut last) = (0, 0);
        for event in &self.events.list[self.next..] {
            let length = event_len(event, self.with_previous);
            let may_split = self.envelope.fragment || event.revision() != last;
            if bytes > 0 && bytes + length > max_bytes && may_split {
                break;
            }
            (bytes, last) = (bytes + length, event.revision());
            self.end += 1;
        }
        self.envelope.fragment &= self.end < self.events.list.len();
        frames.push_converted_size(|sizer| sizer.measure(&self.events.list[self.next..self.end], self.with_previous));
        frames.push_response(&self.envelope, bytes)
    }
}
