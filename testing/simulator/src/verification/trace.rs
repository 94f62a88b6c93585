//! The fingerprint of a run (I22), and its last events as readable lines.
//!
//! A normal run formats no lines. A failed run is repeated, which is deterministic, and only its last events are
//! formatted. So tracing costs nothing when it is not needed.

use std::collections::VecDeque;

/// The maximum number of lines that a trace keeps.
const MAX_LINES: usize = 400_000;

/// The fingerprint and event count of a run, and the formatted lines that describe its events.
pub(crate) struct Trace {
    hash: u64,
    events: u64,
    lines_from: u64,
    lines: VecDeque<String>,
}

impl Trace {
    /// Creates a trace that keeps lines starting at event number `lines_from`.
    pub(crate) fn new(lines_from: u64) -> Trace {
        Trace {
            hash: 0xCBF2_9CE4_8422_2325,
            events: 0,
            lines_from,
            lines: VecDeque::new(),
        }
    }

    pub(crate) fn event(&mut self) {
        self.events += 1;
    }

    pub(crate) fn events(&self) -> u64 {
        self.events
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    #[inline]
    pub(crate) fn mix(&mut self, word: u64) {
        self.hash = (self.hash ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29);
    }

    /// Formats and keeps a line, if the run has reached event `lines_from`.
    #[inline]
    pub(crate) fn line(&mut self, words: impl FnOnce() -> String) {
        if self.events >= self.lines_from {
            if self.lines.len() == MAX_LINES {
                self.lines.pop_front();
            }
            self.lines.push_back(words());
        }
    }

    pub(crate) fn into_lines(self) -> Vec<String> {
        self.lines.into()
    }
}

/// Returns a fast, non-cryptographic 64-bit digest of `bytes`.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    let mut hash = 0x2545_F491_4F6C_DD1D ^ (bytes.len() as u64);
    let (chunks, rest) = bytes.as_chunks();
    for chunk in chunks {
        let word = u64::from_le_bytes(*chunk);
        hash = (hash ^ word).wrapping_mul(0xA076_1D64_78BD_642F).rotate_left(31);
    }
    for byte in rest {
        hash = (hash ^ u64::from(*byte))
            .wrapping_mul(0xA076_1D64_78BD_642F)
            .rotate_left(31);
    }
    hash ^ (hash >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_sees_every_byte_and_the_length() {
        let bytes: Vec<u8> = (0..27).collect();
        let whole = digest(&bytes);
        for at in 0..bytes.len() {
            let mut other = bytes.clone();
            other[at] ^= 1;
            assert_ne!(digest(&other), whole, "byte {at} does not count");
        }
        assert_ne!(digest(&bytes[..26]), whole);
        assert_ne!(digest(&[0; 8]), digest(&[0; 9]));
    }
}
