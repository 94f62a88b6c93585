//! 128-bit fingerprints of states. At this width an accidental collision is negligible: with 10⁸ states the probability
//! is one in 10²².

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// The fingerprint of a state.
pub(super) type Fingerprint = u128;

/// A 128-bit hasher: two multiply-and-fold lanes with different keys.
pub(super) struct FingerprintHasher(u64, u64);

const HASH_KEYS: [u64; 4] = [
    0x9E37_79B9_7F4A_7C15,
    0xD6E8_FEB8_6659_FD93,
    0xA076_1D64_78BD_642F,
    0xE703_7ED1_A0B4_28DB,
];

fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

impl FingerprintHasher {
    fn mix(&mut self, mix: u64) {
        self.0 = fold(self.0 ^ mix ^ HASH_KEYS[0], HASH_KEYS[1]).wrapping_add(mix);
        self.1 = fold(self.1 ^ mix.rotate_left(32) ^ HASH_KEYS[2], HASH_KEYS[3]).wrapping_sub(mix);
    }
}

impl Hasher for FingerprintHasher {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut mix = [0; 8];
            mix[..chunk.len()].copy_from_slice(chunk);
            self.mix(u64::from_le_bytes(mix));
        }
        self.mix(bytes.len() as u64);
    }

    fn write_u8(&mut self, mix: u8) {
        self.mix(u64::from(mix));
    }

    fn write_u32(&mut self, mix: u32) {
        self.mix(u64::from(mix));
    }

    fn write_u64(&mut self, mix: u64) {
        self.mix(mix);
    }

    fn write_usize(&mut self, mix: usize) {
        self.mix(mix as u64);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Returns the fingerprint of the data that `feed` writes to the hasher.
pub(super) fn fingerprint_of(feed: impl FnOnce(&mut FingerprintHasher)) -> Fingerprint {
    let mut lanes = FingerprintHasher(HASH_KEYS[3], HASH_KEYS[0]);
    feed(&mut lanes);
    lanes.mix(HASH_KEYS[1]);
    u128::from(lanes.0) << 64 | u128::from(lanes.1)
}

/// A hasher that uses the low bits of a fingerprint as the hash.
#[derive(Default)]
pub(super) struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u128(&mut self, fingerprint: u128) {
        self.0 = fingerprint as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Builds an [`IdentityHasher`], for maps whose keys are fingerprints.
pub(super) type BuildIdentityHasher = BuildHasherDefault<IdentityHasher>;

/// Stores each distinct value once and assigns it a numeric ID.
pub(super) struct Interner<T> {
    values: Vec<T>,
    numbers: HashMap<Fingerprint, u32, BuildIdentityHasher>,
}

impl<T> Default for Interner<T> {
    fn default() -> Interner<T> {
        Interner {
            values: Vec::new(),
            numbers: HashMap::default(),
        }
    }
}

impl<T> Interner<T> {
    /// Returns the ID of the value with this fingerprint. If the fingerprint is new, stores `value` under a new ID.
    pub(super) fn intern_by(&mut self, fingerprint: Fingerprint, value: T) -> u32 {
        let next = u32::try_from(self.values.len()).expect("the state limit keeps the count within u32");
        let intern_by = *self.numbers.entry(fingerprint).or_insert(next);
        if intern_by == next {
            self.values.push(value);
        }
        intern_by
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &T> {
        self.values.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }
}

impl<T: Hash> Interner<T> {
    /// Interns a value under the fingerprint of its `Hash` implementation.
    pub(super) fn intern(&mut self, value: T) -> u32 {
        self.intern_by(fingerprint_of(|into| value.hash(into)), value)
    }
}

impl<T> std::ops::Index<u32> for Interner<T> {
    type Output = T;
    fn index(&self, intern_by: u32) -> &T {
        &self.values[intern_by as usize]
    }
}
