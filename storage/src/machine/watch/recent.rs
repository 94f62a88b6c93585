//! Events in memory: the most recent ones of the whole store, and those that a history scan read for a watch group.

use std::collections::VecDeque;
use std::sync::Arc;

use super::audience::Topic;
use super::event::Event;
use super::mutant::{StorageMutant, mutated};

/// The most recent events, up to a size limit.
pub(super) struct Recent {
    events: VecDeque<Arc<Event>>,
    /// The buffer contains every event from this revision on.
    from: i64,
    bytes: usize,
}

/// All events of a watch group in a range of revisions.
pub(super) struct Window {
    pub(super) from: i64,
    pub(super) through: i64,
    pub(super) events: Vec<Arc<Event>>,
}

/// The limits of one chunk of events.
#[derive(Copy, Clone, Debug)]
pub(super) struct Portion {
    /// The size of events after which the chunk ends, once the current revision is complete.
    pub(super) bytes: usize,
    /// The number of events to examine.
    pub(super) events: usize,
}

impl Recent {
    pub(super) fn new(from: i64) -> Recent {
        Recent {
            events: VecDeque::new(),
            from,
            bytes: 0,
        }
    }

    /// Drops all events, and starts again at a revision.
    pub(super) fn restart(&mut self, from: i64) {
        *self = Recent::new(from);
    }

    /// Adds the next event, and drops whole revisions while there are more than `most` bytes.
    pub(super) fn push(&mut self, event: Arc<Event>, most: usize) {
        self.bytes += event.size();
        self.events.push_back(event);
        while self.bytes > most
            && let Some(oldest) = self.events.front().map(|event| event.revision())
        {
            while let Some(event) = self.events.pop_front_if(|event| event.revision() == oldest) {
                self.bytes = self.bytes.saturating_sub(event.size());
            }
            self.from = oldest + 1;
        }
    }

    pub(super) fn reaches(&self, revision: i64) -> bool {
        self.from <= revision
    }

    /// Returns the events of `topic` from `next` on, up to revision `through`.
    pub(super) fn portion(&self, topic: &Topic, next: i64, through: i64, portion: Portion) -> (Vec<Arc<Event>>, i64) {
        let begin = self.events.partition_point(|event| event.revision() < next);
        gather(self.events.range(begin..), topic, through, portion)
    }
}

impl Window {
    pub(super) fn reaches(&self, revision: i64) -> bool {
        self.from <= revision && revision <= self.through
    }

    pub(super) fn portion(&self, topic: &Topic, next: i64, portion: Portion) -> (Vec<Arc<Event>>, i64) {
        let begin = self.events.partition_point(|event| event.revision() < next);
        gather(self.events[begin..].iter(), topic, self.through, portion)
    }
}

/// Returns the selected events, and the revision up to which they are complete.
fn gather<'e>(
    events: impl Iterator<Item = &'e Arc<Event>>,
    topic: &Topic,
    through: i64,
    portion: Portion,
) -> (Vec<Arc<Event>>, i64) {
    let mut found = Vec::new();
    let (mut bytes, mut last) = (0, 0);
    for (seen, event) in events.enumerate() {
        let between = event.revision() != last || mutated(StorageMutant::RevisionCut);
        if between && (bytes >= portion.bytes || seen >= portion.events) {
            return (found, last);
        }
        last = event.revision();
        if topic.takes(event) {
            bytes += event.size();
            found.push(event.clone());
        }
    }
    (found, through)
}
