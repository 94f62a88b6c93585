//! Estimates how many bytes a trim frees, and how many it leaves.

use std::collections::BTreeMap;

use paxos::Slot;

/// The number of written bytes per sample.
const SAMPLE_BYTES: u64 = 256 << 10;

/// The sampled sizes of the entries that are not trimmed. Slots may be added in any order, because a node that catches
/// up also votes on new slots.
#[derive(Debug, Default)]
pub(super) struct EntrySizes {
    /// Each sample attributes the bytes since the previous one to the slot that was written last.
    samples: BTreeMap<Slot, u64>,
    unsampled: u64,
    total: u64,
}

impl EntrySizes {
    /// Assumes that `bytes` are spread evenly over the slots after `trimmed` and up to `last`.
    pub(super) fn spread(trimmed: Slot, last: Slot, bytes: u64) -> EntrySizes {
        let slots = last.0.saturating_sub(trimmed.0);
        let samples = bytes / SAMPLE_BYTES;

        let mut sizes = EntrySizes::default();
        for sample in 1..=samples {
            let offset = slots.saturating_mul(sample).div_ceil(samples);
            sizes.add(Slot(trimmed.0 + offset), SAMPLE_BYTES);
        }
        sizes
    }

    pub(super) fn add(&mut self, slot: Slot, bytes: u64) {
        self.total += bytes;
        self.unsampled += bytes;
        if self.unsampled >= SAMPLE_BYTES {
            *self.samples.entry(slot).or_default() += std::mem::take(&mut self.unsampled);
        }
    }

    pub(super) fn into_samples(self) -> Vec<(Slot, u64)> {
        self.samples.into_iter().collect()
    }

    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Returns the bytes that a trim up to `slot` would free.
    pub(super) fn up_to(&self, slot: Slot) -> u64 {
        self.samples.range(..=slot).map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn trim(&mut self, slot: Slot) {
        self.total -= self.up_to(slot);
        self.samples = self.samples.split_off(&slot.next());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_entries_share_samples_even_after_a_higher_slot() {
        let mut sizes = EntrySizes::default();
        sizes.add(Slot(9000), 1 << 20);
        for slot in 1..=8192 {
            sizes.add(Slot(slot), 1 << 10);
        }
        assert_eq!((sizes.up_to(Slot(4096)), sizes.samples.len()), (4 << 20, 33));
        sizes.trim(Slot(8192));
        assert_eq!((sizes.total(), sizes.samples.len()), (1 << 20, 1));
    }

    #[test]
    fn recovered_bytes_are_spread_over_their_slots() {
        let sizes = EntrySizes::spread(Slot(10), Slot(14), 8 << 20);
        assert_eq!([10, 11, 14].map(|slot| sizes.up_to(Slot(slot)) >> 20), [0, 2, 8]);
        assert_eq!(EntrySizes::spread(Slot(10), Slot(10), 0).total(), 0);
    }
}
