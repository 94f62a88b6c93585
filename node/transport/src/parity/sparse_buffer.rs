//! Stores chunks of bytes that arrive in any order, by their offset.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;

/// A byte buffer with gaps, stored as non-overlapping chunks.
#[derive(Debug, Default)]
pub(super) struct SparseBuffer(BTreeMap<u64, Bytes>);

impl SparseBuffer {
    /// Stores the bytes of a chunk that are not present yet, and returns their number.
    pub(super) fn insert(&mut self, at: u64, bytes: Bytes) -> usize {
        let missing = self.missing(at..at + bytes.len() as u64);
        let mut new = 0;
        for range in missing {
            let chunk = bytes.slice((range.start - at) as usize..(range.end - at) as usize);
            new += chunk.len();
            self.0.insert(range.start, chunk);
        }
        new
    }

    /// Returns the gaps in `range`.
    pub(super) fn missing(&self, range: Range<u64>) -> Vec<Range<u64>> {
        let mut missing = Vec::new();
        let mut chunk_at = range.start;
        for (at, chunk) in self.overlapping(&range) {
            if *at > chunk_at {
                missing.push(chunk_at..*at);
            }
            chunk_at = chunk_at.max(at + chunk.len() as u64);
        }
        if chunk_at < range.end {
            missing.push(chunk_at..range.end);
        }
        missing
    }

    /// Returns a copy of `range`, with zeros in the gaps.
    pub(super) fn copy(&self, range: Range<u64>) -> Vec<u8> {
        let mut whole = vec![0; (range.end - range.start) as usize];
        for (at, chunk) in self.overlapping(&range) {
            let (chunk_at, to) = (range.start.max(*at), range.end.min(at + chunk.len() as u64));
            whole[(chunk_at - range.start) as usize..(to - range.start) as usize]
                .copy_from_slice(&chunk[(chunk_at - at) as usize..(to - at) as usize]);
        }
        whole
    }

    /// Returns the bytes from the offset `place` to the end of their chunk.
    pub(super) fn chunk_at(&self, place: u64) -> Option<Bytes> {
        let (at, chunk) = self.0.range(..=place).next_back()?;
        let passed = (place - at) as usize;
        (passed < chunk.len()).then(|| chunk.slice(passed..))
    }

    /// Drops the chunks that end at or before the offset `place`.
    pub(super) fn discard_before(&mut self, place: u64) {
        while let Some(first) = self.0.first_entry()
            && first.key() + first.get().len() as u64 <= place
        {
            first.remove();
        }
    }

    /// Returns the chunks that overlap `range`, in order.
    fn overlapping(&self, range: &Range<u64>) -> impl Iterator<Item = (&u64, &Bytes)> {
        let before = self.0.range(..range.start).next_back();
        let first = before
            .filter(|(at, chunk)| *at + chunk.len() as u64 > range.start)
            .map_or(range.start, |(at, _)| *at);
        self.0.range(first..range.end.max(first))
    }
}
