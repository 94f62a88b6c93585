//! Encodes request headers (RFC 7541) as Go's gRPC does: every field enters the dynamic table, including the timeout.

use std::collections::VecDeque;

use crate::protobuf::put_varint;

const TABLE_BYTES: usize = 4096;
const FIELD_OVERHEAD: usize = 32;
const FIRST_DYNAMIC_INDEX: usize = 62;
/// The static table's `:method: POST` and `:scheme: http`.
const POST_HTTP: [u8; 2] = [0x83, 0x86];

/// The dynamic table of a connection, newest field first.
#[derive(Default)]
pub struct Encoder {
    table: VecDeque<(&'static str, String)>,
}

impl Encoder {
    pub fn request(&mut self, path: &str, timeout_microseconds: Option<u32>) -> Vec<u8> {
        let mut block = POST_HTTP.to_vec();
        self.field(&mut block, ":path", path);
        self.field(&mut block, ":authority", "127.0.0.1");
        self.field(&mut block, "content-type", "application/grpc");
        self.field(&mut block, "user-agent", "synod-training");
        self.field(&mut block, "te", "trailers");
        if let Some(timeout) = timeout_microseconds {
            self.field(&mut block, "grpc-timeout", &format!("{timeout}u"));
        }
        self.field(&mut block, "client-api-version", "3.6");
        block
    }

    fn field(&mut self, block: &mut Vec<u8>, name: &'static str, value: &str) {
        if let Some(position) = self.table.iter().position(|field| field.0 == name && field.1 == value) {
            return put_integer(block, 0x80, 0x7f, FIRST_DYNAMIC_INDEX + position);
        }
        if let Some(position) = self.table.iter().position(|field| field.0 == name) {
            put_integer(block, 0x40, 0x3f, FIRST_DYNAMIC_INDEX + position);
        } else {
            block.push(0x40);
            put_string(block, name);
        }
        put_string(block, value);
        self.table.push_front((name, value.to_owned()));
        let size = |(name, value): &(&str, String)| name.len() + value.len() + FIELD_OVERHEAD;
        while self.table.iter().map(size).sum::<usize>() > TABLE_BYTES {
            self.table.pop_back();
        }
    }
}

fn put_integer(block: &mut Vec<u8>, flags: u8, mask: usize, value: usize) {
    block.push(flags | value.min(mask) as u8);
    if value >= mask {
        put_varint(block, (value - mask) as u64);
    }
}

fn put_string(block: &mut Vec<u8>, text: &str) {
    let (flags, bytes) = huffman(text).map_or_else(|| (0, text.as_bytes().to_vec()), |bytes| (0x80, bytes));
    put_integer(block, flags, 0x7f, bytes.len());
    block.extend(bytes);
}

/// Returns the Huffman code of a timeout, or `None` for any other text.
fn huffman(text: &str) -> Option<Vec<u8>> {
    let (mut bits, mut length) = (0_u128, 0_usize);
    for byte in text.bytes() {
        let (code, width) = match byte {
            b'0'..=b'2' => (byte - b'0', 5),
            b'3'..=b'9' => (byte - b'3' + 0x19, 6),
            b'u' => (0x2d, 6),
            _ => return None,
        };
        bits = bits << width | u128::from(code);
        length += width;
    }
    let padding = length.next_multiple_of(8) - length;
    let bytes = (bits << padding | ((1 << padding) - 1)).to_be_bytes();
    Some(bytes[bytes.len().checked_sub(length.div_ceil(8))?..].to_vec())
}
