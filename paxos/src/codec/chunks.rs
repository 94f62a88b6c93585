//! An encoding in chunks, so that a large value reaches socket and disk without a copy.

use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};

use bytes::{Bytes, BytesMut};

/// Smaller values are copied, because a separate chunk would cost more than the copy.
const MIN_SHARED_BYTES: usize = 4 << 10;

/// Enough for a heartbeat or its acknowledgement, so that most messages need one allocation.
const INITIAL_CAPACITY: usize = 192;

/// The bytes of an encoding, in order. Large values are chunks that share their memory.
#[derive(Clone, Debug)]
pub struct EncodedChunks {
    /// All chunks but the last; none if there is no large value.
    pub before: Vec<Bytes>,
    /// The last chunk, which may be empty.
    pub last: Bytes,
}

/// The output buffer of an encoding in progress.
pub(crate) struct Encoder {
    /// `None` if all bytes go into one chunk.
    before: Option<Vec<Bytes>>,
    last: BytesMut,
}

impl Encoder {
    /// Appends the output of `write` to `bytes`.
    pub(super) fn append_to(bytes: BytesMut, write: impl FnOnce(&mut Encoder)) -> BytesMut {
        let mut out = Encoder {
            before: None,
            last: bytes,
        };
        write(&mut out);
        out.last
    }

    /// Returns the output of `write` in one buffer.
    pub(crate) fn contiguous(write: impl FnOnce(&mut Encoder)) -> Bytes {
        Encoder::append_to(BytesMut::with_capacity(INITIAL_CAPACITY), write).freeze()
    }

    /// Returns the output of `write` in chunks. `values` is the approximate size of the values, for preallocation.
    pub(super) fn chunks(values: usize, write: impl FnOnce(&mut Encoder)) -> EncodedChunks {
        let mut out = Encoder {
            before: Some(Vec::new()),
            last: BytesMut::with_capacity(INITIAL_CAPACITY + if values < MIN_SHARED_BYTES { values } else { 0 }),
        };
        write(&mut out);
        EncodedChunks {
            before: out.before.unwrap_or_default(),
            last: out.last.freeze(),
        }
    }

    pub(super) fn put_value(&mut self, value: &Bytes) {
        match &mut self.before {
            Some(before) if value.len() >= MIN_SHARED_BYTES => {
                before.extend([self.last.split().freeze(), value.clone()])
            }
            _ => self.last.extend_from_slice(value),
        }
    }
}

impl Deref for Encoder {
    type Target = BytesMut;

    fn deref(&self) -> &BytesMut {
        &self.last
    }
}

impl DerefMut for Encoder {
    fn deref_mut(&mut self) -> &mut BytesMut {
        &mut self.last
    }
}
