//! Encodes chunks into the bytes of a snapshot file.

use bytes::{BufMut, Bytes, BytesMut};
use ring::digest::{Context, SHA256};
use storage::snapshot::MAX_CHUNK_BYTES;

use super::{BLOCK_BYTES, MAGIC};

/// Frames chunks, and computes the padding and checksum that end the file.
pub struct Encoder {
    sum: Context,
    len: u64,
}

impl Default for Encoder {
    fn default() -> Encoder {
        Encoder {
            sum: Context::new(&SHA256),
            len: 0,
        }
    }
}

impl Encoder {
    /// Returns the framed bytes of the next chunk.
    ///
    /// # Panics
    /// If `payload` is empty or longer than 1 GiB.
    pub fn chunk(&mut self, payload: &[u8]) -> Bytes {
        assert!(
            !payload.is_empty() && payload.len() <= MAX_CHUNK_BYTES,
            "a piece of {} bytes does not fit into a file",
            payload.len()
        );
        let mut bytes = BytesMut::with_capacity(payload.len() + MAGIC.len() + 4);
        self.begin(&mut bytes);
        bytes.put_u32_le(payload.len() as u32);
        bytes.put_slice(payload);
        self.emit(bytes)
    }

    /// Returns the bytes that follow the last chunk.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        let mut bytes = BytesMut::new();
        self.begin(&mut bytes);
        bytes.put_u32_le(0);
        let end = self.len + bytes.len() as u64;
        bytes.put_bytes(0, (end.next_multiple_of(BLOCK_BYTES) - end) as usize);
        let body = self.emit(bytes);
        let sum = self.sum.finish();
        [&body[..], sum.as_ref()].concat().into()
    }

    fn begin(&self, bytes: &mut BytesMut) {
        if self.len == 0 {
            bytes.put_slice(MAGIC);
        }
    }

    fn emit(&mut self, bytes: BytesMut) -> Bytes {
        self.sum.update(&bytes);
        self.len += bytes.len() as u64;
        bytes.freeze()
    }
}
