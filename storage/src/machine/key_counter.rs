//! Fills the key count index: counts the segments that are unknown, and splits those that are too long.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::key_count_index::{SEGMENT_KEYS, SegmentCountTask, SegmentCounts};
use super::progress::SharedState;
use super::span::KeySpan;
use super::view::{ReadView, StillWanted, ValueRequirement};
use crate::tables::{Tables, TablesError};

/// The number of keys counted in one step. Steps are short, because the changes during a step must be kept in memory.
const KEYS_PER_STEP: usize = if cfg!(test) { 4 } else { 64 } * SEGMENT_KEYS as usize;

/// Counts keys for the key count index, concurrently with the applier and readers. Each call of
/// [`step`](KeyCounter::step) is short.
pub struct KeyCounter<T: Tables> {
    shared: Arc<SharedState<T>>,
}

impl<T: Tables> KeyCounter<T> {
    pub(super) fn new(shared: Arc<SharedState<T>>) -> KeyCounter<T> {
        KeyCounter { shared }
    }

    /// Returns whether a [`step`](KeyCounter::step) may find something to count. Reads nothing from the tables.
    #[must_use]
    pub fn has_work(&self) -> bool {
        // An import adds keys at past revisions without updating the index, so the keys are counted only once the
        // import is complete.
        self.shared.copy_progress().is_none_or(|copied| copied.open) && self.shared.key_counts.needs_work()
    }

    /// Counts the next few segments, unless `wanted` cancels the step. Returns whether there was anything to count.
    ///
    /// # Errors
    /// Returns [`TablesError::Unwanted`] if the step was cancelled. After any other error, the node must stop.
    pub fn step(&mut self, wanted: StillWanted<'_>) -> Result<bool, TablesError> {
        if !self.has_work() {
            return Ok(false);
        }
        let Some(task) = self.shared.key_counts.next_task() else {
            return Ok(false);
        };
        let at = self.shared.progress().revision.0;
        let result = self.count_keys(&task, at, wanted)?;
        // If the store was compacted meanwhile, garbage collection may have removed versions, so the range is counted
        // again later.
        if self.shared.progress().compacted <= at {
            self.shared.key_counts.store_result(&task, result);
        }
        Ok(true)
    }

    fn count_keys(
        &self,
        (from, to): &SegmentCountTask,
        at: i64,
        wanted: StillWanted<'_>,
    ) -> Result<SegmentCounts, TablesError> {
        let view = ReadView::new(&self.shared.tables, None, at)
            .with_key_counts(&self.shared.key_counts)
            .without_caching()
            .with_cancellation(wanted);
        let span = to.as_ref().map_or(KeySpan::From(from), |to| KeySpan::Between(from, to));
        let mut result = SegmentCounts {
            revision: at,
            segments: Vec::new(),
            rest: None,
        };
        let (mut keys, mut start, mut last) = (0, from.clone(), Vec::new());
        view.walk(span, at, ValueRequirement::Unneeded, &mut |found| {
            if keys == SEGMENT_KEYS {
                result.segments.push((std::mem::take(&mut start), keys));
                start = shortest_separator(&last, found.key).into();
                keys = 0;
                if result.segments.len() * SEGMENT_KEYS as usize >= KEYS_PER_STEP {
                    result.rest = Some(std::mem::take(&mut start));
                    return ControlFlow::Break(());
                }
            }
            keys += 1;
            if keys == SEGMENT_KEYS {
                last.clear();
                last.extend_from_slice(found.key);
            }
            ControlFlow::Continue(())
        })?;
        if self.shared.progress().compacted <= at {
            view.publish_hints();
        }
        if result.rest.is_none() {
            result.segments.push((start, keys));
        }
        Ok(result)
    }
}

/// Returns the shortest key that sorts after `last` and not after `next`.
fn shortest_separator<'k>(last: &[u8], next: &'k [u8]) -> &'k [u8] {
    let common = last.iter().zip(next).take_while(|(last, next)| last == next).count();
    &next[..=common]
}

#[cfg(test)]
mod tests;
