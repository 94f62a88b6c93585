//! Watches, grouped by keys.
//!
//! Watches of the same keys with the same filter form one group, whose events are collected only once.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::event::WatchEvent;
use super::ranges::IntervalTree;
use super::recent::HistoryWindow;
use crate::machine::span::KeySpan;

/// The events that a watch selects.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct EventFilter {
    /// Whether to deliver puts.
    pub puts: bool,
    /// Whether to deliver deletions.
    pub deletions: bool,
    /// Whether to include the previous version of each key.
    pub previous: bool,
}

impl EventFilter {
    /// The filter for puts and deletions, without previous versions.
    pub const CHANGES: EventFilter = EventFilter {
        puts: true,
        deletions: true,
        previous: false,
    };

    pub(super) fn selects(&self, deleted: bool) -> bool {
        if deleted { self.deletions } else { self.puts }
    }
}

/// A group of watches that receive the same events.
pub(super) struct WatchGroup {
    pub(super) topic: WatchTopic,
    /// The watches that are up to date, and receive new events immediately.
    pub(super) live: Vec<u64>,
    /// The number of lagging watches.
    pub(super) lagging: usize,
    /// The first revision whose events were added to the recent events for this group.
    pub(super) collected_from: i64,
    /// The group's events in the batch that is being distributed.
    pub(super) batch_events: Vec<Arc<WatchEvent>>,
    /// Watches that wait for events from the tables.
    pub(super) waiting: VecDeque<u64>,
    /// Whether a history scan for the waiting watches is running or queued.
    pub(super) reading: bool,
    /// The events that the last history scan found.
    pub(super) window: Option<HistoryWindow>,
}

/// The key range and filter of a watch group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct WatchTopic {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
    pub(super) wants: EventFilter,
}

impl WatchTopic {
    pub(super) fn span(&self) -> KeySpan<'_> {
        KeySpan::new(&self.key, &self.range_end)
    }

    pub(super) fn matches(&self, event: &WatchEvent) -> bool {
        self.wants.selects(event.deleted) && self.span().contains(&event.kv.key)
    }

    /// Returns the topic with the smallest range that contains `keys`, which must belong to this topic.
    pub(super) fn narrow_to<'k>(&self, keys: impl Iterator<Item = &'k [u8]> + Clone) -> WatchTopic {
        let Some((first, last)) = keys.clone().min().zip(keys.max()) else {
            return self.clone();
        };
        WatchTopic {
            key: Bytes::copy_from_slice(first),
            range_end: if first == last {
                Bytes::new()
            } else {
                [last, &[0]].concat().into()
            },
            wants: self.wants,
        }
    }
}

/// All watch groups, indexed by number, by topic and by key.
#[derive(Default)]
pub(super) struct WatchGroups {
    pub(super) all: BTreeMap<u64, WatchGroup>,
    numbers: HashMap<WatchTopic, u64>,
    keys: HashMap<Bytes, Vec<u64>>,
    ranges: IntervalTree,
    last: u64,
}

impl WatchGroups {
    /// Returns the number of the group for a topic, and creates the group if necessary. `position` is the last
    /// revision that the hub has distributed.
    pub(super) fn get_or_create(&mut self, topic: WatchTopic, position: i64) -> u64 {
        if let Some(number) = self.numbers.get(&topic) {
            return *number;
        }
        self.last += 1;
        let number = self.last;
        let end = topic.range_end.clone();
        match topic.span() {
            KeySpan::One(_) => self.keys.entry(topic.key.clone()).or_default().push(number),
            KeySpan::Between(..) => self.ranges.insert(topic.key.clone(), Some(end), number),
            KeySpan::From(_) => self.ranges.insert(topic.key.clone(), None, number),
        }
        self.numbers.insert(topic.clone(), number);
        let group = WatchGroup {
            topic,
            live: Vec::new(),
            lagging: 0,
            collected_from: position + 1,
            batch_events: Vec::new(),
            waiting: VecDeque::new(),
            reading: false,
            window: None,
        };
        self.all.insert(number, group);
        number
    }

    /// Removes a group if it has no watches. If none of its watches is lagging, frees the result of its last history
    /// scan.
    pub(super) fn prune(&mut self, number: u64) {
        let Some(group) = self.all.get_mut(&number) else {
            return;
        };
        if group.lagging == 0 {
            group.window = None;
            group.waiting.clear();
        }
        if group.lagging > 0 || !group.live.is_empty() {
            return;
        }
        let topic = group.topic.clone();
        self.all.remove(&number);
        self.numbers.remove(&topic);
        if !matches!(topic.span(), KeySpan::One(_)) {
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
        self.ranges.find_containing(key, numbers);
    }
}
