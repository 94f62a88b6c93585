//! Chooses the end of the key range for each read from the old etcd.
//!
//! etcd counts all keys in a range, however few it returns, and blocks its writers while it counts. If every read
//! extended to the last key, a scan of a million keys would count a hundred million. Each read is therefore limited to
//! a prefix of its first key, and the prefix length adapts to the keys.

use bytes::Bytes;

/// The target for the maximum number of keys that etcd counts in one read.
const MAX_COUNTED_KEYS: u64 = 20_000;

/// For this many consecutive empty reads, the prefix shrinks by one byte per read. After that, it shrinks
/// exponentially.
const LINEAR_SHRINK_READS: u32 = 3;

/// Limits the key range of each read to a prefix whose length adapts to the keys. Initially the range is unbounded.
#[derive(Debug, Default)]
pub(super) struct RangeLimiter {
    /// The length of the prefix.
    prefix_len: usize,
    /// The number of consecutive empty reads.
    empty: u32,
}

impl RangeLimiter {
    /// Returns the range end for a read that starts at `first`, or `None` if the range is unbounded.
    pub(super) fn end(&self, first: &[u8]) -> Option<Bytes> {
        let prefix = &first[..self.prefix_len.min(first.len())];
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
        Some([&prefix[..last], &[prefix[last] + 1]].concat().into())
    }

    /// Adapts the prefix length to the result of a read. `count` is the number of keys in the read's range, and
    /// `returned` has the first and the last key in the response.
    pub(super) fn record(&mut self, count: u64, returned: Option<(&[u8], &[u8])>) {
        let Some((first, last)) = returned else {
            self.prefix_len = self
                .prefix_len
                .saturating_sub(1 << self.empty.saturating_sub(LINEAR_SHRINK_READS).min(16));
            self.empty += 1;
            return;
        };
        self.empty = 0;
        if count > MAX_COUNTED_KEYS {
            let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
            // Extend the prefix beyond what the returned keys share only if the range was far too large. Each
            // additional byte can divide the number of keys in the range by 256, which could leave too few keys to fill
            // a page.
            self.prefix_len = shared.max(self.prefix_len + usize::from(count > 4 * MAX_COUNTED_KEYS));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u64 = 500_000;
    const LIMIT: usize = 2000;

    /// Scans all keys in pages. Returns the number of reads, and the total number of keys that they counted.
    fn round(keys: &[Vec<u8>]) -> (usize, usize) {
        let (mut bound, mut next) = (RangeLimiter::default(), Some(Bytes::new()));
        let (mut seen, mut reads, mut counted) = (0, 0, 0);
        while let Some(first) = next {
            let place = |key: &Bytes| keys.partition_point(|known| known[..] < key[..]);
            let end = bound.end(&first);
            assert!(end.as_ref().is_none_or(|end| *end > first), "{first:?} to {end:?}");
            assert_eq!(place(&first), seen, "a key is left out or read twice");
            let range = &keys[seen..end.as_ref().map_or(keys.len(), place)];
            let page = &range[..range.len().min(LIMIT)];
            let ends = page.first().zip(page.last());
            bound.record(range.len() as u64, ends.map(|(first, last)| (&first[..], &last[..])));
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
