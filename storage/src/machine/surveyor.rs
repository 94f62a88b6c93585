//! Counts stretches that the census does not know, and divides those that are too long.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::census::{Errand, STRETCH, Survey};
use super::progress::Shared;
use super::span::Span;
use super::view::{Values, View, Wanted};
use crate::tables::{Tables, TablesError};

/// Number of keys in one step: changes during a step must be stored.
const PORTION: usize = if cfg!(test) { 4 } else { 64 } * STRETCH as usize;

/// Surveys the store for the census, beside the applier and the readers. Each call of [`step`](Surveyor::step) is short.
pub struct Surveyor<T: Tables> {
    shared: Arc<Shared<T>>,
}

impl<T: Tables> Surveyor<T> {
    pub(super) fn new(shared: Arc<Shared<T>>) -> Surveyor<T> {
        Surveyor { shared }
    }

    /// Surveys some keys, with cancellation; returns whether there was anything to survey.
    ///
    /// # Errors
    /// [`TablesError`]: the node must stop, unless the result is [not wanted](TablesError::Unwanted) any more.
    pub fn step(&mut self, wanted: Wanted<'_>) -> Result<bool, TablesError> {
        // A copy gets keys in revisions that are past, and is counted when it is open.
        if self.shared.copied().is_some_and(|copied| !copied.open) {
            return Ok(false);
        }
        let Some(errand) = self.shared.census.errand() else {
            return Ok(false);
        };
        let at = self.shared.progress().revision.0;
        let survey = self.survey(&errand, at, wanted)?;
        // A sweep may have removed versions, so this part is surveyed again.
        if self.shared.progress().compacted <= at {
            self.shared.census.take(&errand, survey);
        }
        Ok(true)
    }

    fn survey(&self, (from, to): &Errand, at: i64, wanted: Wanted<'_>) -> Result<Survey, TablesError> {
        let view = View::new(&self.shared.tables, None, at).once().while_wanted(wanted);
        let span = to.as_ref().map_or(Span::From(from), |to| Span::Between(from, to));
        let mut survey = Survey {
            revision: at,
            stretches: Vec::new(),
            rest: None,
        };
        let (mut keys, mut fence, mut last) = (0, from.clone(), Vec::new());
        view.walk(span, at, Values::Unneeded, &mut |found| {
            if keys == STRETCH {
                survey.stretches.push((std::mem::take(&mut fence), keys));
                fence = between(&last, found.key).into();
                keys = 0;
                if survey.stretches.len() * STRETCH as usize >= PORTION {
                    survey.rest = Some(std::mem::take(&mut fence));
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
        if survey.rest.is_none() {
            survey.stretches.push((fence, keys));
        }
        Ok(survey)
    }
}

/// The shortest key that is after the first of two neighbours and not after the second.
fn between<'k>(last: &[u8], next: &'k [u8]) -> &'k [u8] {
    let common = last.iter().zip(next).take_while(|(last, next)| last == next).count();
    &next[..=common]
}

#[cfg(test)]
mod tests;
