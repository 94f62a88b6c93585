//! Fills the key count index: counts the segments that are unknown, and splits those that are too long.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::census::{Errand, STRETCH, Survey};
use super::progress::Shared;
use super::span::Span;
use super::view::{Values, View, Wanted};
use crate::tables::{Tables, TablesError};

/// The number of keys counted in one step. Steps are short, because the changes during a step must be kept in memory.
const PORTION: usize = if cfg!(test) { 4 } else { 64 } * STRETCH as usize;

/// Counts keys for the key count index, concurrently with the applier and readers. Each call of
/// [`step`](KeyCounter::step) is short.
pub struct Surveyor<T: Tables> {
    shared: Arc<Shared<T>>,
}

impl<T: Tables> Surveyor<T> {
    pub(super) fn new(shared: Arc<Shared<T>>) -> Surveyor<T> {
        Surveyor { shared }
    }

    /// Counts some keys, with cancellation. Returns whether there was anything to count.
    ///
    /// # Errors
    /// Returns [`TablesError::Unwanted`] if the step was cancelled. After any other error, the node must stop.
    pub fn step(&mut self, wanted: Wanted<'_>) -> Result<bool, TablesError> {
        // A copy receives keys in past revisions, so it is counted only once it is open.
        if self.shared.copied().is_some_and(|copied| !copied.open) {
            return Ok(false);
        }
        let Some(errand) = self.shared.census.next_task() else {
            return Ok(false);
        };
        let at = self.shared.progress().revision.0;
        let result = self.count_keys(&errand, at, wanted)?;
        // If the store was compacted meanwhile, garbage collection may have removed versions, so the range is counted
        // again later.
        if self.shared.progress().compacted <= at {
            self.shared.census.take(&errand, result);
        }
        Ok(true)
    }

    fn count_keys(&self, (from, to): &Errand, at: i64, wanted: Wanted<'_>) -> Result<Survey, TablesError> {
        let view = View::new(&self.shared.tables, None, at).once().while_wanted(wanted);
        let span = to.as_ref().map_or(Span::From(from), |to| Span::Between(from, to));
        let mut result = Survey {
            revision: at,
            stretches: Vec::new(),
            rest: None,
        };
        let (mut keys, mut fence, mut last) = (0, from.clone(), Vec::new());
        view.walk(span, at, Values::Unneeded, &mut |found| {
            if keys == STRETCH {
                result.stretches.push((std::mem::take(&mut fence), keys));
                fence = between(&last, found.key).into();
                keys = 0;
                if result.stretches.len() * STRETCH as usize >= PORTION {
                    result.rest = Some(std::mem::take(&mut fence));
                    return ControlFlow::Break(());
                }
            }
            keys += 1;
            if keys == STRETCH {
                last.clear();
                last.extend_from_slice(found.key);
            }
            ControlFlow::Continue(())
        })?;
        if result.rest.is_none() {
            result.stretches.push((fence, keys));
        }
        Ok(result)
    }
}

/// Returns the shortest key that sorts after `last` and not after `next`.
fn between<'k>(last: &[u8], next: &'k [u8]) -> &'k [u8] {
    let common = last.iter().zip(next).take_while(|(last, next)| last == next).count();
    &next[..=common]
}

#[cfg(test)]
mod tests;
