//! Watches, grouped by keys.
//!
//! Watches of the same keys with the same filter form one group, whose events are collected only once.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::event::Event;
use super::ranges::Ranges;
use super::recent::Window;
use crate::machine::span::Span;

/// The events that a watch selects.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Wants {
    /// Whether to deliver puts.
    pub puts: bool,
    /// Whether to deliver deletions.
    pub deletions: bool,
    /// Whether to include the previous version of each key.
    pub previous: bool,
}

impl Wants {
    /// The filter for puts and deletions, without previous versions.
    pub const CHANGES: Wants = Wants {
        puts: true,
        deletions: true,
        previous: false,
    };

    pub(super) fn takes(&self, event: &Event) -> bool {
        if event.deleted { self.deletions } else { self.puts }
    }
}

/// A group of watches that receive the same events.
pub(super) struct Audience {
    pub(super) topic: Topic,
    /// The watches that are up to date, and receive new events immediately.
    pub(super) live: Vec<u64>,
    /// The number of lagging watches.
    pub(super) behind: usize,
    /// The group's events in the batch that is being distributed.
    pub(super) caught: Vec<Arc<Event>>,
    /// Watches that wait for events from the tables.
    pub(super) waiting: VecDeque<u64>,
    /// Whether a history scan for the waiting watches is running or queued.
    pub(super) reading: bool,
    /// The events that the last history scan found.
    pub(super) window: Option<Window>,
}

/// The key range and filter of a watch group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Topic {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
    pub(super) wants: Wants,
}

impl Topic {
    pub(super) fn span(&self) -> Span<'_> {
        Span::new(&self.key, &self.range_end)
    }

    pub(super) fn takes(&self, event: &Event) -> bool {
        self.wants.takes(event) && self.span().contains(&event.kv.key)
    }
}

/// All watch groups, indexed by number, by topic and by key.
#[derive(Default)]
pub(super) struct Audiences {
    pub(super) all: BTreeMap<u64, Audience>,
    numbers: HashMap<Topic, u64>,
    keys: HashMap<Bytes, Vec<u64>>,
    ranges: Ranges,
    last: u64,
}

impl Audiences {
    /// Returns the number of the group for a topic, and creates the group if necessary.
    pub(super) fn of(&mut self, topic: Topic) -> u64 {
        if let Some(number) = self.numbers.get(&topic) {
            return *number;
        }
        self.last += 1;
        let number = self.last;
        let end = topic.range_end.clone();
        match topic.span() {
            Span::One(_) => self.keys.entry(topic.key.clone()).or_default().push(number),
            Span::Between(..) => self.ranges.insert(topic.key.clone(), Some(end), number),
            Span::From(_) => self.ranges.insert(topic.key.clone(), None, number),
        }
        self.numbers.insert(topic.clone(), number);
        let audience = Audience {
            topic,
            live: Vec::new(),
            behind: 0,
            caught: Vec::new(),
            waiting: VecDeque::new(),
            reading: false,
            window: None,
        };
        self.all.insert(number, audience);
        number
    }

    /// Removes a group if it has no watches, and frees its window if none of them is lagging.
    pub(super) fn tidy(&mut self, number: u64) {
        let Some(audience) = self.all.get_mut(&number) else {
            return;
        };
        if audience.behind == 0 {
            audience.window = None;
            audience.waiting.clear();
        }
        if audience.behind > 0 || !audience.live.is_empty() {
            return;
        }
        let topic = audience.topic.clone();
        self.all.remove(&number);
        self.numbers.remove(&topic);
        if !matches!(topic.span(), Span::One(_)) {
            self.ranges.remove(&topic.key, number);
        } else if let Some(numbers) = self.keys.get_mut(&topic.key) {
            numbers.retain(|other| *other != number);
            if numbers.is_empty() {
                self.keys.remove(&topic.key);
            }
        }
    }

    /// Appends the numbers of the groups that watch `key`.
    pub(super) fn watching(&self, key: &[u8], numbers: &mut Vec<u64>) {
        numbers.extend(self.keys.get(key).into_iter().flatten());
        self.ranges.holding(key, numbers);
    }
}
