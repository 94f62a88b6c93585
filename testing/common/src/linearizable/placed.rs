//! The set of operations that the search has already placed in its order.

/// A bit set of operations. Answered operations come first, numbered from 0 in the order of their calls, followed by
/// the unanswered ones.
#[derive(Clone, Debug)]
pub(super) struct PlacedSet {
    words: Vec<u64>,
    /// The index of the first word that holds unanswered operations.
    unknown: usize,
}

impl PlacedSet {
    pub(super) fn empty(answered: usize, unknown: usize) -> PlacedSet {
        let first = answered.div_ceil(64);
        PlacedSet {
            words: vec![0; first + unknown.div_ceil(64)],
            unknown: first,
        }
    }

    /// Returns the bit index of operation `number`, given that the first `answered` operations are answered.
    pub(super) fn bit(number: usize, answered: usize) -> usize {
        match number.checked_sub(answered) {
            None => number,
            Some(unknown) => answered.next_multiple_of(64) + unknown,
        }
    }

    pub(super) fn insert(&mut self, bit: usize) {
        self.words[bit / 64] |= 1 << (bit % 64);
    }

    pub(super) fn remove(&mut self, bit: usize) {
        self.words[bit / 64] &= !(1 << (bit % 64));
    }

    pub(super) fn contains(&self, bit: usize) -> bool {
        self.words[bit / 64] & 1 << (bit % 64) != 0
    }

    /// Returns a compact encoding of the set. Operations are placed roughly in call order, so most words are full or
    /// empty.
    pub(super) fn key(&self) -> Box<[u64]> {
        let (answered, unknown) = self.words.split_at(self.unknown);
        let full = answered.iter().take_while(|word| **word == u64::MAX).count();
        let end = answered
            .iter()
            .rposition(|word| *word != 0)
            .map_or(full, |last| last + 1);
        let window = &answered[full..end.max(full)];
        [full as u64].iter().chain(unknown).chain(window).copied().collect()
    }
}
