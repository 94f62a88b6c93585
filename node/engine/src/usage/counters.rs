//! Counts traffic by name in bounded memory.

use std::borrow::Borrow;
use std::cmp::Reverse;
use std::hash::Hash;

use admin_api::usage::Traffic;
use foldhash::HashMap;

const MAX_ROWS: usize = 2048;

/// The number of rows that stay when the table is full.
const KEPT_ROWS: usize = MAX_ROWS / 4;

/// The number of bytes that count as much as one request or watch when rows are evicted.
const BYTES_PER_REQUEST: u64 = 1024;

/// A table that evicts its least busy rows when it is full. A row that returns starts from zero.
pub(super) struct TrafficCounters<K> {
    rows: HashMap<K, Traffic>,
    pub(super) has_evicted: bool,
}

impl<K: Hash + Eq> TrafficCounters<K> {
    pub(super) fn new() -> TrafficCounters<K> {
        TrafficCounters {
            rows: HashMap::default(),
            has_evicted: false,
        }
    }

    pub(super) fn add<Q>(&mut self, name: &Q, traffic: Traffic)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        if let Some(row) = self.rows.get_mut(name) {
            *row += traffic;
            return;
        }
        if self.rows.len() == MAX_ROWS {
            self.evict();
        }
        self.rows.insert(name.to_owned(), traffic);
    }

    /// Returns the rows, those with the most bytes first.
    pub(super) fn into_rows(self) -> Vec<(K, Traffic)> {
        let mut rows = Vec::from_iter(self.rows);
        rows.sort_by_key(|(_, row)| Reverse((row.bytes(), row.requests, row.watches)));
        rows
    }

    fn evict(&mut self) {
        let mut rows = Vec::from_iter(self.rows.drain());
        rows.select_nth_unstable_by_key(KEPT_ROWS, |(_, row)| {
            Reverse(row.bytes() + (row.requests + row.watches) * BYTES_PER_REQUEST)
        });
        rows.truncate(KEPT_ROWS);
        self.rows.extend(rows);
        self.has_evicted = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_name_keeps_its_row_among_a_million_others() {
        const BUSY: u32 = u32::MAX;
        let request = Traffic {
            requests: 1,
            received_bytes: 10,
            ..Traffic::default()
        };
        let mut counters = TrafficCounters::<u32>::new();
        for name in 0..1_000_000 {
            counters.add(&name, request);
            if name % 500 == 0 {
                counters.add(&BUSY, request);
            }
            assert!(counters.rows.len() <= MAX_ROWS);
        }
        assert!(counters.has_evicted);
        let (name, row) = counters.into_rows()[0];
        assert_eq!((name, row.requests), (BUSY, 2000));
    }
}
