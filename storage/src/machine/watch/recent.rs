//! Events in memory: the most recent ones of all watched keys, and those that a history scan read for a watch group.

use std::collections::VecDeque;
use std::sync::Arc;

use super::event::WatchEvent;
use super::group::WatchTopic;
use super::mutant::{StorageMutant, mutated};
use crate::machine::reply::KeyValue;

/// The number of events of one revision among which a previous version is searched.
const MAX_SEARCHED_EVENTS: usize = 16;

/// The most recent events, up to a size limit.
pub(super) struct RecentEvents {
    events: VecDeque<Arc<WatchEvent>>,
    /// The buffer contains every watched event from this revision on.
    from: i64,
    bytes: usize,
}

/// The result of a history scan: all events of a watch group in a range of revisions.
pub(super) struct HistoryWindow {
    pub(super) from: i64,
    pub(super) through: i64,
    pub(super) events: Vec<Arc<WatchEvent>>,
    /// The changed keys of revision `through`, if its events did not fit into memory.
    pub(super) deferred: Option<WatchTopic>,
}

/// The next events of a lagging watch.
pub(super) enum Chunk {
    /// Possibly no events, and the revision up to which they are complete.
    Events(Vec<Arc<WatchEvent>>, i64),
    /// The changed keys of a revision that must be read while it is sent.
    Deferred(WatchTopic, i64),
}

/// The limits of one chunk of events.
#[derive(Copy, Clone, Debug)]
pub(super) struct ChunkLimits {
    /// The size of events after which the chunk ends, once the current revision is complete.
    pub(super) bytes: usize,
    /// The number of events to examine.
    pub(super) events: usize,
}

impl RecentEvents {
    pub(super) fn new(from: i64) -> RecentEvents {
        RecentEvents {
            events: VecDeque::new(),
            from,
            bytes: 0,
        }
    }

    /// Drops all events, and starts again at a revision.
    pub(super) fn restart(&mut self, from: i64) {
        *self = RecentEvents::new(from);
    }

    /// Adds the next event, and drops whole revisions while there are more than `most` bytes.
    pub(super) fn push(&mut self, event: Arc<WatchEvent>, most: usize) {
        self.bytes += event.size();
        self.events.push_back(event);
        self.trim(most);
    }

    /// Drops whole revisions while there are more than `most` bytes.
    pub(super) fn trim(&mut self, most: usize) {
        while self.bytes > most
            && let Some(oldest) = self.events.front().map(|event| event.revision())
        {
            while let Some(event) = self.events.pop_front_if(|event| event.revision() == oldest) {
                self.bytes = self.bytes.saturating_sub(event.size());
            }
            self.from = oldest + 1;
        }
    }

    /// Returns the put of `key` in `revision`, if it is found quickly.
    pub(super) fn find_put(&self, key: &[u8], revision: i64) -> Option<&KeyValue> {
        if !self.contains(revision) {
            return None;
        }
        let begin = self.events.partition_point(|event| event.revision() < revision);
        let events = self.events.range(begin..).take(MAX_SEARCHED_EVENTS);
        let mut events = events.take_while(|event| event.revision() == revision);
        Some(&events.find(|event| !event.deleted && event.kv.key == key)?.kv)
    }

    pub(super) fn contains(&self, revision: i64) -> bool {
        self.from <= revision
    }

    /// Returns the events of `topic` from `next` on, up to revision `through`.
    pub(super) fn chunk(&self, topic: &WatchTopic, next: i64, through: i64, chunk: ChunkLimits) -> Chunk {
        let begin = self.events.partition_point(|event| event.revision() < next);
        gather(self.events.range(begin..), topic, through, chunk)
    }
}

impl HistoryWindow {
    pub(super) fn contains(&self, revision: i64) -> bool {
        self.from <= revision && revision <= self.through
    }

    pub(super) fn chunk(&self, topic: &WatchTopic, next: i64, chunk: ChunkLimits) -> Chunk {
        let begin = self.events.partition_point(|event| event.revision() < next);
        match (&self.events[begin..], &self.deferred) {
            ([], Some(keys)) => Chunk::Deferred(keys.clone(), self.through),
            (events, Some(_)) => gather(events.iter(), topic, self.through - 1, chunk),
            (events, None) => gather(events.iter(), topic, self.through, chunk),
        }
    }
}

/// Returns the selected events, and the revision up to which they are complete.
fn gather<'e>(
    events: impl Iterator<Item = &'e Arc<WatchEvent>>,
    topic: &WatchTopic,
    through: i64,
    chunk: ChunkLimits,
) -> Chunk {
    let mut found = Vec::new();
    let (mut bytes, mut last) = (0, 0);
    for (seen, event) in events.enumerate() {
        let between = event.revision() != last || mutated(StorageMutant::RevisionCut);
        if between && (bytes >= chunk.bytes || seen >= chunk.events) {
            return Chunk::Events(found, last);
        }
        last = event.revision();
        if topic.matches(event) {
            bytes += event.size();
            found.push(event.clone());
        }
    }
    Chunk::Events(found, through)
}
