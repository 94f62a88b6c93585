//! Compresses frames between regions, where bandwidth is limited and costs money.
//!
//! Frames that are written together are compressed into one *packed frame*. All packed frames of a stream belong to one
//! DEFLATE stream, so a value that resembles earlier values compresses well, even if it is sent alone. If compression
//! saves little, it is paused for a while and then tried again.

use std::time::Duration;

use bytes::Bytes;
use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress};

/// Frames on paths with a shorter round trip are not compressed.
pub(super) const MIN_RTT_FOR_COMPRESSION: Duration = Duration::from_millis(5);

/// The minimum and maximum size of a write that is compressed. Smaller writes are not worth compressing, and larger
/// ones would block the thread for too long.
const MIN_PLAIN_BYTES: usize = 256;
const MAX_PLAIN_BYTES: usize = 2 << 20;
/// The maximum size of the compressed output, which incompressible data may reach.
pub(super) const MAX_PACKED_BYTES: usize = MAX_PLAIN_BYTES + MAX_PLAIN_BYTES / 8;

/// The length of the pause after compression has saved too little, measured in bytes that are sent uncompressed. The
/// pause doubles each time compression saves too little again, up to the maximum.
const MIN_PAUSE_BYTES: usize = 64 << 10;
const MAX_PAUSE_BYTES: usize = 4 << 20;

/// The compressor of one stream.
#[derive(Debug)]
pub struct FrameCompressor {
    stream: Compress,
    /// The number of bytes left until compression is tried again, and the length of the current pause.
    pause_remaining: usize,
    pause_bytes: usize,
}

impl Default for FrameCompressor {
    fn default() -> FrameCompressor {
        FrameCompressor {
            stream: Compress::new(Compression::fast(), false),
            pause_remaining: 0,
            pause_bytes: 0,
        }
    }
}

impl FrameCompressor {
    /// Compresses frames, or returns `None` if compression is unlikely to help. Once compressed, the result must be
    /// sent, because the receiver needs every part of the DEFLATE stream.
    pub fn pack(&mut self, chunks: &[Bytes]) -> Option<Vec<u8>> {
        let plain: usize = chunks.iter().map(Bytes::len).sum();
        if self.pause_remaining > 0 || !(MIN_PLAIN_BYTES..=MAX_PLAIN_BYTES).contains(&plain) {
            self.pause_remaining = self.pause_remaining.saturating_sub(plain);
            return None;
        }
        let mut packed = Vec::with_capacity(plain / 2 + 64);
        for (place, chunk) in chunks.iter().enumerate() {
            let flush = if place + 1 == chunks.len() {
                FlushCompress::Sync
            } else {
                FlushCompress::None
            };
            self.append(chunk, &mut packed, flush);
        }
        // Pause unless compression saved at least an eighth.
        self.pause_bytes = if packed.len() <= plain - plain / 8 {
            0
        } else {
            (self.pause_bytes * 2).clamp(MIN_PAUSE_BYTES, MAX_PAUSE_BYTES)
        };
        self.pause_remaining = self.pause_bytes;
        Some(packed)
    }

    fn append(&mut self, chunk: &[u8], packed: &mut Vec<u8>, flush: FlushCompress) {
        let begun = self.stream.total_in();
        loop {
            let taken = (self.stream.total_in() - begun) as usize;
            let status = self.stream.compress_vec(&chunk[taken..], packed, flush);
            status.expect("the stream is never ended");
            // If the output buffer is not full, the compressor has no more data.
            if packed.len() < packed.capacity() {
                return;
            }
            packed.reserve(packed.len().max(1 << 10));
        }
    }
}

/// The decompressor of one stream.
#[derive(Debug)]
pub(super) struct FrameDecompressor(Decompress);

impl Default for FrameDecompressor {
    fn default() -> FrameDecompressor {
        FrameDecompressor(Decompress::new(false))
    }
}

impl FrameDecompressor {
    /// Decompresses a packed frame. Returns `None` if the data is invalid or too large.
    pub(super) fn unpack(&mut self, packed: &[u8]) -> Option<Vec<u8>> {
        let begun = self.0.total_in();
        let mut plain = Vec::with_capacity((packed.len() * 4).clamp(4 << 10, MAX_PLAIN_BYTES + 1));
        loop {
            let taken = (self.0.total_in() - begun) as usize;
            self.0
                .decompress_vec(&packed[taken..], &mut plain, FlushDecompress::Sync)
                .ok()?;
            if plain.len() > MAX_PLAIN_BYTES {
                return None;
            }
            if plain.len() < plain.capacity() {
                let read = (self.0.total_in() - begun) as usize;
                return (read == packed.len()).then_some(plain);
            }
            plain.reserve_exact(plain.len().min(MAX_PLAIN_BYTES + 1 - plain.len()));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// Returns pseudo-random bytes.
    fn noise(length: usize, seed: u64) -> Bytes {
        let mut state = seed | 1;
        let next = |_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        };
        (0..length).map(next).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100))]

        #[test]
        fn packed_data_round_trips(writes in vec(vec((0..70_000usize, any::<bool>(), any::<u64>()), 1..5), 1..12)) {
            let (mut packer, mut unpacker) = (FrameCompressor::default(), FrameDecompressor::default());
            for write in writes {
                let chunk = |(length, plain, seed): (usize, bool, u64)| match plain {
                    true => Bytes::from(vec![seed as u8; length]),
                    false => noise(length, seed),
                };
                let chunks: Vec<Bytes> = write.into_iter().map(chunk).collect();
                if let Some(packed) = packer.pack(&chunks) {
                    prop_assert_eq!(unpacker.unpack(&packed), Some(chunks.concat()));
                }
            }
        }

        #[test]
        fn arbitrary_input_never_unpacks_beyond_the_limit(bytes in vec(any::<u8>(), 0..4000)) {
            let plain = FrameDecompressor::default().unpack(&bytes);
            prop_assert!(plain.is_none_or(|plain| plain.len() <= MAX_PLAIN_BYTES));
        }
    }

    #[test]
    fn a_repeated_value_compresses_to_a_tenth() {
        let mut packer = FrameCompressor::default();
        let value = [noise(1000, 1)];
        let first = packer.pack(&value).expect("the first is tried");
        assert!(first.len() >= 1000);
        // Compression saved nothing, so it is paused.
        let skipped = (0..100).take_while(|_| packer.pack(&value).is_none()).count();
        assert_eq!(skipped, MIN_PAUSE_BYTES.div_ceil(1000));
        let again = packer.pack(&value).expect("still worth it");
        assert!(again.len() <= 100, "{} bytes", again.len());
    }

    #[test]
    fn a_decompression_bomb_is_rejected() {
        let mut stream = Compress::new(Compression::fast(), false);
        let mut bomb = Vec::with_capacity(1 << 20);
        let plain = vec![0; 64 << 20];
        stream
            .compress_vec(&plain, &mut bomb, FlushCompress::Sync)
            .expect("it compresses");
        assert!(stream.total_in() > MAX_PLAIN_BYTES as u64);
        assert_eq!(FrameDecompressor::default().unpack(&bomb), None);
    }
}
