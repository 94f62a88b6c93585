//! Sorts the keys of a range in little more memory than its reply needs.
//!
//! Rows are sorted a few megabytes at a time, and packed into *runs*, which are merged at the end. A run omits long
//! values that are needed only for the order. The merge reads them again, one at a time for each run.

use std::cmp::Ordering;
use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{Range, SortOrder, SortTarget};
use super::reply::KeyValue;
use super::view::{KeyValueRef, ReadView};
use crate::encoding;
use crate::tables::{Tables, TablesError};

/// Up to this many bytes of unsorted rows are buffered before the rows beyond the limit are dropped.
pub(super) const MAX_UNSORTED_BYTES: usize = 1 << 20;

/// The size at which the buffered rows become a run.
const RUN_BYTES: usize = 2 << 20;

/// A run is freed in blocks of this size while it is merged.
const BLOCK_BYTES: usize = 32 << 10;

/// The number of runs that are merged at once.
const MERGE_WIDTH: usize = 8;

/// Values up to this size are never omitted.
const MAX_RETAINED_VALUE_BYTES: usize = 16;

#[derive(Serialize, Deserialize)]
struct PackedRow<'a> {
    key: &'a [u8],
    value: Option<&'a [u8]>,
    numbers: [i64; 4],
}

/// Encoded [`PackedRow`]s in the order of the reply.
#[derive(Default)]
struct SortedRun {
    blocks: VecDeque<Bytes>,
    open_block: Vec<u8>,
    rows: usize,
    bytes: usize,
}

impl SortedRun {
    fn push(&mut self, kv: &KeyValue, keys_only: bool) {
        let row = PackedRow {
            key: &kv.key,
            value: (!keys_only || kv.value.len() <= MAX_RETAINED_VALUE_BYTES).then_some(&kv.value[..]),
            numbers: [kv.create_revision, kv.mod_revision, kv.version, kv.lease],
        };
        let block = std::mem::take(&mut self.open_block);
        self.open_block = encoding::append(block, &row);
        self.rows += 1;
        if self.open_block.len() >= BLOCK_BYTES {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        if !self.open_block.is_empty() {
            self.bytes += self.open_block.len();
            self.blocks.push_back(Bytes::copy_from_slice(&self.open_block));
            self.open_block.clear();
        }
    }

    fn finish(mut self) -> SortedRun {
        self.end_block();
        self.open_block = Vec::new();
        self
    }

    fn pop<T: Tables>(&mut self, view: &ReadView<'_, T>) -> Result<Option<KeyValue>, TablesError> {
        let Some(block) = self.blocks.pop_front() else {
            return Ok(None);
        };
        let (row, rest) = postcard::take_from_bytes::<PackedRow<'_>>(&block).expect("the row was encoded here");
        if !rest.is_empty() {
            self.blocks.push_front(block.slice_ref(rest));
        }
        let [create_revision, mod_revision, version, lease] = row.numbers;
        let value = match row.value {
            Some(value) => block.slice_ref(value),
            // The version is missing only after a compaction, which the reader detects when the read has ended.
            None => view.find(row.key, mod_revision)?.map(|kv| kv.value).unwrap_or_default(),
        };
        Ok(Some(KeyValue {
            key: block.slice_ref(row.key),
            create_revision,
            mod_revision,
            version,
            value,
            lease,
        }))
    }
}

/// Finds the first `limit` rows in the order of a range. Equal rows stay in the order in which they were added.
pub(super) struct RangeSorter<'r, 'v, T> {
    range: &'r Range,
    view: &'r ReadView<'v, T>,
    limit: usize,
    buffer: Vec<KeyValue>,
    buffer_bytes: usize,
    /// The buffer size at which rows that cannot be in the reply are dropped.
    prune_at_bytes: usize,
    runs: Vec<SortedRun>,
    run_bytes: usize,
    longest_value: usize,
}

impl<'r, 'v, T: Tables> RangeSorter<'r, 'v, T> {
    pub(super) fn new(range: &'r Range, view: &'r ReadView<'v, T>, limit: usize) -> RangeSorter<'r, 'v, T> {
        RangeSorter {
            range,
            view,
            limit,
            buffer: Vec::new(),
            buffer_bytes: 0,
            prune_at_bytes: MAX_UNSORTED_BYTES,
            runs: Vec::new(),
            run_bytes: 0,
            longest_value: 0,
        }
    }

    /// Returns the memory for the rows so far, and for merging them.
    pub(super) fn bytes(&self) -> usize {
        self.buffer_bytes + self.run_bytes + self.runs.len().min(MERGE_WIDTH) * self.longest_value
    }

    pub(super) fn add(&mut self, found: &KeyValueRef<'_>) -> Result<(), TablesError> {
        let kv = found.to_key_value(!self.range.keys_only || self.range.sort_target == SortTarget::Value);
        self.buffer_bytes += size(&kv);
        self.longest_value = self.longest_value.max(kv.value.len());
        self.buffer.push(kv);
        // A small limit on a large range needs little memory: rows that cannot be in the reply are dropped early.
        if self.buffer.len() >= self.limit.saturating_mul(2).max(1024)
            || self.buffer.len() > self.limit && self.buffer_bytes >= self.prune_at_bytes
        {
            self.sort_buffer();
        }
        if self.buffer_bytes >= RUN_BYTES {
            self.pack_buffer();
            if self.runs.iter().map(|run| run.rows).sum::<usize>() >= self.limit.saturating_mul(2) {
                self.reduce_runs(1)?;
            }
            self.run_bytes = self.runs.iter().map(|run| run.bytes).sum();
        }
        Ok(())
    }

    /// Passes the rows to `take` in order, until that fails.
    pub(super) fn finish(mut self, take: impl FnMut(&KeyValue) -> Result<(), TablesError>) -> Result<(), TablesError> {
        if self.runs.is_empty() {
            self.sort_buffer();
            return self.buffer.iter().try_for_each(take);
        }
        self.pack_buffer();
        self.reduce_runs(MERGE_WIDTH)?;
        let mut runs = std::mem::take(&mut self.runs);
        self.merge(&mut runs, take)
    }

    fn sort_buffer(&mut self) {
        self.buffer.sort_by(|a, b| compare(self.range, a, b));
        self.buffer.truncate(self.limit);
        self.buffer_bytes = self.buffer.iter().map(size).sum();
        self.prune_at_bytes = MAX_UNSORTED_BYTES.max(2 * self.buffer_bytes);
    }

    fn pack_buffer(&mut self) {
        self.sort_buffer();
        let mut run = SortedRun::default();
        self.buffer.drain(..).for_each(|kv| run.push(&kv, self.range.keys_only));
        self.runs.push(run.finish());
        self.buffer_bytes = 0;
    }

    /// Merges neighbouring runs until at most `most` are left.
    fn reduce_runs(&mut self, most: usize) -> Result<(), TablesError> {
        while self.runs.len() > most {
            for runs in std::mem::take(&mut self.runs).chunks_mut(MERGE_WIDTH) {
                let mut merged = SortedRun::default();
                self.merge(runs, |kv| {
                    merged.push(kv, self.range.keys_only);
                    Ok(())
                })?;
                self.runs.push(merged.finish());
            }
        }
        Ok(())
    }

    fn merge(
        &self,
        runs: &mut [SortedRun],
        mut take: impl FnMut(&KeyValue) -> Result<(), TablesError>,
    ) -> Result<(), TablesError> {
        let heads = runs.iter_mut().map(|run| run.pop(self.view));
        let mut heads = heads.collect::<Result<Vec<_>, _>>()?;
        for _ in 0..self.limit {
            let present = heads.iter().enumerate().filter_map(|(at, kv)| Some((at, kv.as_ref()?)));
            // Of equal rows, `min_by` returns the first.
            let Some((at, next)) = present.min_by(|(_, a), (_, b)| compare(self.range, a, b)) else {
                break;
            };
            take(next)?;
            heads[at] = runs[at].pop(self.view)?;
        }
        Ok(())
    }
}

fn compare(range: &Range, a: &KeyValue, b: &KeyValue) -> Ordering {
    let ascending = match range.sort_target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    };
    if range.sort_order == SortOrder::Descend {
        ascending.reverse()
    } else {
        ascending
    }
}

fn size(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + size_of::<KeyValue>()
}
