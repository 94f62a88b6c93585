//! Writes a protobuf message into separately allocated chunks, so that its memory is freed while it is sent.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint};

/// The minimum size of all chunks but the first.
const MIN_CHUNK_BYTES: usize = 1 << 10;

/// The maximum size of a chunk. A connection keeps the chunk that it is sending even if the response is evicted, and a
/// client on a slow link must read a whole chunk before it is considered stalled.
const MAX_CHUNK_BYTES: usize = 32 << 10;

/// The maximum size of a field's key and one varint.
const MAX_FIELD_START_BYTES: usize = 5 + 10;

#[derive(Default)]
pub(crate) struct ChunkWriter {
    full: Vec<Bytes>,
    current: Vec<u8>,
}

impl ChunkWriter {
    /// Creates a writer for a message that has at least about `bytes`.
    pub(crate) fn with_capacity(bytes: usize) -> ChunkWriter {
        ChunkWriter {
            full: Vec::new(),
            current: Vec::with_capacity((bytes + MAX_FIELD_START_BYTES).min(MAX_CHUNK_BYTES)),
        }
    }

    fn room(&self) -> usize {
        self.current.capacity() - self.current.len()
    }

    /// Chunks grow with the message, so that a large message needs few chunks and a small one wastes little space.
    fn start_chunk(&mut self) {
        let next = Vec::with_capacity((2 * self.current.len()).clamp(MIN_CHUNK_BYTES, MAX_CHUNK_BYTES));
        self.full.push(std::mem::replace(&mut self.current, next).into());
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) {
        while bytes.len() > self.room() {
            let (part, rest) = bytes.split_at(self.room());
            self.current.extend_from_slice(part);
            self.start_chunk();
            bytes = rest;
        }
        self.current.extend_from_slice(bytes);
    }

    /// Writes the key of a field, and its value or length.
    pub(crate) fn write_field_start(&mut self, tag: u32, wire_type: WireType, number: u64) {
        if self.room() < MAX_FIELD_START_BYTES {
            self.start_chunk();
        }
        encode_key(tag, wire_type, &mut self.current);
        encode_varint(number, &mut self.current);
    }

    /// Writes a bytes field. As in protobuf, an empty value is omitted.
    pub(crate) fn write_bytes_field(&mut self, tag: u32, value: &[u8]) {
        if !value.is_empty() {
            self.write_field_start(tag, WireType::LengthDelimited, value.len() as u64);
            self.write(value);
        }
    }

    /// Writes an integer field. As in protobuf, 0 is omitted.
    pub(crate) fn write_int_field(&mut self, tag: u32, value: i64) {
        if value != 0 {
            self.write_field_start(tag, WireType::Varint, value.cast_unsigned());
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.full.push(self.current.into());
        self.full
    }
}
