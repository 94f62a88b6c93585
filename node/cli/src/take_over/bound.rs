//! The end of the range of keys in one read of the old etcd.
//!
//! etcd counts all keys of a range, however few it returns, and its writers wait meanwhile. If each read went to the last key, a round
//! through a million keys would count a hundred million. So a read ends with the prefix of its first key, at a length that follows the keys.

use bytes::Bytes;

/// The number of keys that a read may count.
const FEW: u64 = 20_000;

/// The prefix gets shorter by one byte after so many empty reads in a row, and then faster.
const SLOWLY: u32 = 3;

/// At first a read has no end.
#[derive(Debug, Default)]
pub(super) struct Bound {
    /// The length of the prefix.
    depth: usize,
    /// The number of empty reads in a row.
    empty: u32,
}

impl Bound {
    /// The end of a read from `first` on; `None` if it goes to the last key.
    pub(super) fn end(&self, first: &[u8]) -> Option<Bytes> {
        let prefix = &first[..self.depth.min(first.len())];
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
        Some([&prefix[..last], &[prefix[last] + 1]].concat().into())
    }

    /// A read has counted so many keys, and returned these as its first and its last.
    pub(super) fn note(&mut self, count: u64, returned: Option<(&[u8], &[u8])>) {
        let Some((first, last)) = returned else {
            self.depth = self
                .depth
                .saturating_sub(1 << self.empty.saturating_sub(SLOWLY).min(16));
            self.empty += 1;
            return;
        };
        self.empty = 0;
        if count > FEW {
            let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
            // One byte more may leave a 256th of the keys, which is less than a page.
            self.depth = shared.max(self.depth + usize::from(count > 4 * FEW));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u64 = 500_000;
    const LIMIT: usize = 2000;

    /// Reads all keys in pages; returns the number of reads, and of the keys that they have counted.
    fn round(keys: &[Vec<u8>]) -> (usize, usize) {
        let (mut bound, mut next) = (Bound::default(), Some(Bytes::new()));
        let (mut seen, mut reads, mut counted) = (0, 0, 0);
        while let Some(first) = next {
            let place = |key: &Bytes| keys.partition_point(|known| known[..] < key[..]);
            let end = bound.end(&first);
            assert!(end.as_ref().is_none_or(|end| *end > first), "{first:?} to {end:?}");
            assert_eq!(place(&first), seen, "a key is left out or read twice");
            let range = &keys[seen..end.as_ref().map_or(keys.len(), place)];
            let page = &range[..range.len().min(LIMIT)];
            let ends = page.first().zip(page.last());
            bound.note(range.len() as u64, ends.map(|(first, last)| (&first[..], &last[..])));
            (seen, reads, counted) = (seen + page.len(), reads + 1, counted + range.len());
            let cut = page.last().filter(|_| range.len() > LIMIT);
            next = cut.map(|last| [last, &[0][..]].concat().into()).or(end);
        }
        assert_eq!(seen, keys.len());
        (reads, counted)
    }

    #[test]
    fn a_round_counts_each_key_a_few_times_however_keys_are_named() {
        fn mixed(number: u64) -> u64 {
            number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
        }
        let namings: [fn(u64) -> Vec<u8>; 5] = [
            |number| format!("key/{number:012}").into(),
            |number| format!("{}{number}", "long/".repeat(60)).into(),
            |number| mixed(number).to_be_bytes().into(),
            |number| [[u8::MAX; 8], (u64::MAX - number).to_be_bytes()].concat(),
            |number| {
                let kind = ["events", "pods", "pods", "secrets"][number as usize % 4];
                format!("/registry/{kind}/team-{}/web-{:x}", number % 300, mixed(number)).into()
            },
        ];
        for naming in namings {
            let mut keys: Vec<Vec<u8>> = (0..KEYS).map(naming).collect();
            keys.sort();
            let ((reads, counted), pages) = (round(&keys), keys.len() / LIMIT);
            // Without a bound, each key is counted 125 times.
            assert!(
                counted < 20 * keys.len() && reads < 4 * pages,
                "{reads} reads count {counted} keys like {:?}",
                keys[0].escape_ascii().to_string()
            );
        }
    }
}
