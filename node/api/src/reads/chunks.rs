//! Writes a protobuf message into separately allocated chunks, so that its memory is freed while it is sent.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use storage::machine::KeyValueRef;

/// The minimum size of all chunks but the first.
const MIN_CHUNK_BYTES: usize = 1 << 10;

/// The maximum size of a chunk. A connection keeps the chunk that it is sending even if the response is evicted, and a
/// client on a slow link must read a whole chunk before it is considered stalled.
const MAX_CHUNK_BYTES: usize = 32 << 10;

/// The maximum size of a field's key and one varint.
const MAX_FIELD_START_BYTES: usize = 5 + 10;

/// Returns the encoded length of a key-value pair, and that of a field that contains it.
pub(super) fn key_value_lengths(found: &KeyValueRef<'_>) -> (usize, usize) {
    let field = |number: u64| if number == 0 { 0 } else { 1 + encoded_len_varint(number) };
    let bytes = |length: usize| field(length as u64) + length;
    let numbers = [found.create_revision, found.mod_revision, found.version, found.lease];
    let numbers: usize = numbers.iter().map(|number| field(number.cast_unsigned())).sum();
    let length = bytes(found.key.len()) + bytes(found.value.len()) + numbers;
    (length, bytes(length))
}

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

    /// Writes a field with a key-value pair of the [encoded length](key_value_lengths) `length`.
    pub(super) fn write_key_value(&mut self, tag: u32, found: &KeyValueRef<'_>, length: usize) {
        self.write_field_start(tag, WireType::LengthDelimited, length as u64);
        self.write_bytes_field(1, found.key);
        self.write_int_field(2, found.create_revision);
        self.write_int_field(3, found.mod_revision);
        self.write_int_field(4, found.version);
        self.write_bytes_field(5, found.value);
        self.write_int_field(6, found.lease);
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.full.push(self.current.into());
        self.full
    }
}
