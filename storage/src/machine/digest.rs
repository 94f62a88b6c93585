//! A running hash of all applied entries.
//!
//! Two nodes that applied the same slots have the same digest, regardless of batching and restarts. The digest detects
//! bugs and faulty hardware, not attacks.

/// The digest after some slot.
#[derive(Copy, Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Digest(pub(crate) u64);

const A: u64 = 0x9e37_79b9_7f4a_7c15;
const B: u64 = 0xe703_7ed1_a0b4_28db;

/// Multiplies two numbers, and XORs both halves of the 128-bit product.
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    (product as u64) ^ (product >> 64) as u64
}

impl Digest {
    /// The digest before the first slot.
    pub(crate) const START: Digest = Digest(0);

    /// Adds a number.
    pub(crate) fn number(&mut self, number: u64) {
        self.0 = fold(self.0 ^ A, number ^ B);
    }

    /// Adds bytes with their length.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.joined(&[], bytes);
    }

    /// Adds the bytes of `head` followed by those of `rest`, with their length.
    pub(crate) fn joined(&mut self, head: &[u8], rest: &[u8]) {
        let mut hash = self.0 ^ (head.len() + rest.len()) as u64;
        let (chunks, over) = head.as_chunks::<CHUNK_LEN>();
        hash = chunks.iter().fold(hash, mix);
        let mut seam = [0; CHUNK_LEN];
        let mut rest = rest;
        if !over.is_empty() {
            let (filling, behind) = rest.split_at(rest.len().min(CHUNK_LEN - over.len()));
            seam[..over.len()].copy_from_slice(over);
            seam[over.len()..over.len() + filling.len()].copy_from_slice(filling);
            if over.len() + filling.len() < CHUNK_LEN {
                self.0 = mix(hash, &seam);
                return;
            }
            (hash, seam, rest) = (mix(hash, &seam), [0; CHUNK_LEN], behind);
        }
        let (chunks, over) = rest.as_chunks::<CHUNK_LEN>();
        hash = chunks.iter().fold(hash, mix);
        seam[..over.len()].copy_from_slice(over);
        self.0 = mix(hash, &seam);
    }
}

/// The number of bytes that are hashed at once. The last chunk is shorter, possibly empty, and padded with zeros.
const CHUNK_LEN: usize = 16;

fn mix(hash: u64, chunk: &[u8; CHUNK_LEN]) -> u64 {
    let words = u128::from_le_bytes(*chunk);
    fold(words as u64 ^ A, (words >> 64) as u64 ^ hash ^ B)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(parts: &[&[u8]]) -> u64 {
        let mut digest = Digest::default();
        parts.iter().for_each(|part| digest.bytes(part));
        digest.0
    }

    #[test]
    fn bytes_in_two_parts_count_as_one() {
        let bytes: Vec<u8> = (1..=50).collect();
        for length in 0..=bytes.len() {
            for border in 0..=length {
                let mut digest = Digest::default();
                digest.joined(&bytes[..border], &bytes[border..length]);
                assert_eq!(digest.0, of(&[&bytes[..length]]), "{border} of {length}");
            }
        }
    }

    #[test]
    fn every_byte_and_every_border_counts() {
        let long = [7u8; 100];
        for at in 0..long.len() {
            for bit in 0..8 {
                let mut other = long;
                other[at] ^= 1 << bit;
                assert_ne!(of(&[&long]), of(&[&other]), "bit {bit} of byte {at}");
            }
        }
        assert_ne!(of(&[b"ab", b"c"]), of(&[b"a", b"bc"]));
        assert_ne!(of(&[b"a"]), of(&[b"a", b""]));
        assert_ne!(of(&[b"a"]), of(&[b"a\0"]));
    }
}
