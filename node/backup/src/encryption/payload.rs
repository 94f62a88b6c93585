//! The payload of an age file: ChaCha20-Poly1305 over chunks of 64 KiB (<https://age-encryption.org/v1>).
//!
//! The crate `age` would write the same bytes in several times the CPU time, because it copies each chunk three times and
//! then erases it byte by byte. It decrypts all files, so any deviation from the format fails the tests.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};

const CHUNK_BYTES: usize = 64 << 10;

/// Encrypts the payload of one file.
pub(super) struct PayloadWriter {
    key: LessSafeKey,
    /// The number of chunks so far, which makes each nonce unique.
    chunks: u64,
    /// At most one chunk of plaintext. Only further input shows that a full chunk is not the last.
    pending: Vec<u8>,
}

impl PayloadWriter {
    /// Derives the payload key from the file's random key and nonce.
    pub(super) fn new(file_key: &[u8], nonce: &[u8; 16]) -> PayloadWriter {
        let secret = Salt::new(HKDF_SHA256, nonce).extract(file_key);
        let key = secret.expand(&[b"payload"], &CHACHA20_POLY1305);
        PayloadWriter {
            key: LessSafeKey::new(key.expect("HKDF can produce 32 bytes").into()),
            chunks: 0,
            pending: Vec::new(),
        }
    }

    /// Appends the chunks that `plaintext` completes to `output`.
    pub(super) fn write(&mut self, mut plaintext: &[u8], output: &mut Vec<u8>) {
        let chunks = (self.pending.len() + plaintext.len()).saturating_sub(1) / CHUNK_BYTES;
        output.reserve_exact(chunks * (CHUNK_BYTES + CHACHA20_POLY1305.tag_len()));
        for _ in 0..chunks {
            let (head, rest) = plaintext.split_at(CHUNK_BYTES - self.pending.len());
            self.write_chunk(head, false, output);
            plaintext = rest;
        }
        self.pending.extend_from_slice(plaintext);
    }

    /// Appends the last chunk to `output`.
    pub(super) fn finish(mut self, output: &mut Vec<u8>) {
        self.write_chunk(&[], true, output);
    }

    /// Encrypts the pending plaintext, followed by `more`.
    fn write_chunk(&mut self, more: &[u8], is_last: bool, output: &mut Vec<u8>) {
        let start = output.len();
        output.append(&mut self.pending);
        output.extend_from_slice(more);
        let mut nonce = [0; NONCE_LEN];
        nonce[3..11].copy_from_slice(&self.chunks.to_be_bytes());
        nonce[11] = is_last.into();
        self.chunks += 1;
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce, Aad::empty(), &mut output[start..]);
        output.extend_from_slice(tag.expect("a chunk is far below the cipher's limit").as_ref());
    }
}
