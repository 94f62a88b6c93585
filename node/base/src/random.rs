//! Random numbers: from the operating system for IDs and seeds, and from a seed for workloads, injected faults and
//! tests. The seeded ones are not suitable for secrets.

use ring::rand::{SystemRandom, generate};

/// Returns 64 random bits from the operating system.
///
/// # Panics
/// If the system has no source of randomness, without which TLS cannot work either.
#[must_use]
pub fn random_u64() -> u64 {
    let bytes = generate(&SystemRandom::new()).expect("the system provides random numbers");
    u64::from_le_bytes(bytes.expose())
}

/// SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators", 2014). Recorded seeds depend on its
/// exact sequence.
#[derive(Clone, Debug, Default)]
pub struct Random(u64);

impl Random {
    /// The increment of the state for each number. Threads can share a sequence by adding it to an atomic seed.
    pub const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

    /// Creates a generator.
    #[must_use]
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// Returns 64 random bits.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(Random::STEP);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `limit`, which must not be zero.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.next_u64() % limit
    }

    /// Returns an index into a slice of `length` items, which must not be empty.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// Returns a number in `0.0..1.0`.
    pub fn fraction(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Returns incompressible bytes.
    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(length.next_multiple_of(8));
        while bytes.len() < length {
            bytes.extend(self.next_u64().to_le_bytes());
        }
        bytes.truncate(length);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_is_that_of_the_reference_implementation() {
        let mut random = Random::new(1_234_567);
        assert_eq!(random.next_u64(), 6_457_827_717_110_365_317);
        assert_eq!(random.below(1_000_000), 3_203_168_211_198_807_973 % 1_000_000);
        assert_eq!(random.bytes(5), 9_817_491_932_198_370_423_u64.to_le_bytes()[..5]);
    }
}
