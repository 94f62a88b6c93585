//! Checks that no watcher misses or repeats an event, or receives one out of order.
//!
//! A store's revisions have no gaps, so a watcher of all keys detects every missed event. The other watchers must have
//! received the same events for their keys.

use std::collections::BTreeMap;

use super::{KeyState, WatchEvent};
use crate::key_history::Violation;
use crate::wire::{StoredEntry, WatchSpec, WatchUpdate};

const EVENT_ORDER: &str = "no event is repeated or out of order";
const NO_MISSED_EVENT: &str = "no event is missed";
const SAME_EVENTS: &str = "all watchers receive the same events";
const EVENTS_MATCH_WRITES: &str = "events agree with the writers' answers";

/// The revision of an empty store.
const INITIAL_REVISION: i64 = 1;

/// The new content of each changed key, by revision and key.
pub(super) type EventLog = BTreeMap<(i64, String), Option<KeyState>>;

#[derive(Default)]
pub(super) struct WatcherSet {
    watchers: Vec<WatcherState>,
    /// The events that any watcher has received.
    pub(super) events: EventLog,
}

struct WatcherState {
    interest: WatchSpec,
    /// The revision up to which the watcher has received everything, according to the node.
    known: i64,
    /// The revisions of the received events.
    received: Vec<i64>,
    /// The watched keys after the last event.
    store: BTreeMap<String, KeyState>,
    /// For each progress notification, the number of events received before it, and its revision.
    progress: Vec<(usize, i64)>,
}

impl WatcherSet {
    pub(super) fn add(&mut self, interest: WatchSpec) -> usize {
        self.watchers.push(WatcherState {
            interest,
            known: INITIAL_REVISION,
            received: Vec::new(),
            store: BTreeMap::new(),
            progress: Vec::new(),
        });
        self.watchers.len() - 1
    }

    pub(super) fn known(&self, watcher: usize) -> i64 {
        self.watchers[watcher].known
    }

    pub(super) fn receive(&mut self, watcher: usize, node: u64, heard: &WatchUpdate) -> Result<(), Violation> {
        let one = &mut self.watchers[watcher];
        let who = format!("watcher {watcher} of {:?} at node {node}", one.interest.prefix);
        match heard {
            WatchUpdate::Compacted(reason) => {
                let text = format!("{who} is cancelled although nothing was compacted: {reason}");
                Err(Violation::new(NO_MISSED_EVENT, text))
            }
            WatchUpdate::Progress(revision) => {
                if one.interest.prefix.is_empty() && one.known < *revision {
                    let text = format!(
                        "{who} gets a progress notification for revision {revision}, but has events only up to {}",
                        one.known
                    );
                    return Err(Violation::new(NO_MISSED_EVENT, text));
                }
                one.progress.push((one.received.len(), *revision));
                one.known = one.known.max(*revision);
                Ok(())
            }
            WatchUpdate::Events(events) => {
                one.receive(&who, events)?;
                for event in events {
                    let place = (event.revision, event.key.clone());
                    let known = self.events.entry(place).or_insert_with(|| event.put.clone());
                    if *known != event.put {
                        let text = format!("{who} received {event:?}, but others received {known:?}");
                        return Err(Violation::new(SAME_EVENTS, text));
                    }
                }
                Ok(())
            }
        }
    }

    /// Runs the final checks, after all watchers have received all events.
    pub(super) fn check(
        &self,
        content: &[(String, StoredEntry)],
        acknowledged: &BTreeMap<i64, (String, u64)>,
    ) -> Result<(), Violation> {
        for (number, watcher) in self.watchers.iter().enumerate() {
            watcher.check(number, &self.events)?;
        }
        for (revision, (key, value)) in acknowledged {
            let event = self.events.get(&(*revision, key.clone()));
            let told = event.map(|put| put.as_ref().and_then(|kept| kept.values.last()).copied().unwrap_or(0));
            if told != Some(*value) {
                let text = format!("revision {revision} wrote {value} to {key}, but its event is {event:?}");
                return Err(Violation::new(EVENTS_MATCH_WRITES, text));
            }
        }
        let mut store = BTreeMap::new();
        for ((_, key), put) in &self.events {
            store.insert(
                key,
                put.as_ref().map(|kept| (kept.modified, kept.version, &kept.values)),
            );
        }
        store.retain(|_, put| put.is_some());
        let held: BTreeMap<_, _> = content
            .iter()
            .map(|(key, entry)| (key, Some((entry.modified, entry.version, &entry.values))))
            .collect();
        if store != held {
            let difference = store.iter().zip(&held).find(|(one, other)| one != other);
            let text = format!("the store differs from the events, first in {difference:?}");
            return Err(Violation::new(NO_MISSED_EVENT, text));
        }
        Ok(())
    }
}

impl WatcherState {
    fn receive(&mut self, who: &str, events: &[WatchEvent]) -> Result<(), Violation> {
        let order = |text: String| Err(Violation::new(EVENT_ORDER, format!("{who} {text}")));
        let complete = |text: String| Err(Violation::new(NO_MISSED_EVENT, format!("{who} {text}")));
        let mut last = self.known;
        for event in events {
            let (revision, key) = (event.revision, &event.key);
            if revision <= self.known || revision < last {
                return order(format!(
                    "has all events up to {last}, and then received {key} at {revision}"
                ));
            }
            if self.interest.prefix.is_empty() && revision > last + 1 {
                return complete(format!(
                    "has all events up to {last}, but the next one has revision {revision}"
                ));
            }
            last = revision;
            let before = self.store.get(key);
            if self.interest.previous && event.previous.as_ref() != before {
                return complete(format!(
                    "last saw {key} as {before:?}, but the next event's previous value is {:?}",
                    event.previous
                ));
            }
            let follows = match (&event.put, before) {
                (None, before) => before.is_some(),
                (Some(kept), Some(before)) => (kept.created, kept.version) == (before.created, before.version + 1),
                (Some(kept), None) => (kept.created, kept.version) == (revision, 1),
            };
            if !follows {
                return complete(format!("last saw {key} as {before:?}, and then received {event:?}"));
            }
            match &event.put {
                Some(kept) => self.store.insert(key.clone(), kept.clone()),
                None => self.store.remove(key),
            };
            self.received.push(revision);
        }
        self.known = last;
        Ok(())
    }

    /// Checks that the watcher received exactly the events of its keys, and that no progress notification came too
    /// early.
    fn check(&self, number: usize, events: &EventLog) -> Result<(), Violation> {
        let missed = |text: String| Err(Violation::new(NO_MISSED_EVENT, format!("watcher {number}: {text}")));
        let own = events.keys().filter(|(_, key)| key.starts_with(self.interest.prefix));
        let own: Vec<i64> = own.map(|(revision, _)| *revision).collect();
        if own != self.received {
            let place = own
                .iter()
                .zip(&self.received)
                .take_while(|(one, other)| one == other)
                .count();
            let (due, received) = (own.get(place), self.received.get(place));
            return missed(format!(
                "event {place} of {:?} should have revision {due:?}, but has {received:?}",
                self.interest
            ));
        }
        for (received, revision) in &self.progress {
            let due = own.partition_point(|event| event <= revision);
            if *received < due {
                return missed(format!(
                    "got a progress notification for revision {revision} after only {received} of {due} events"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: WatchSpec = WatchSpec {
        prefix: "",
        previous: false,
    };
    const SOME: WatchSpec = WatchSpec { prefix: "a", ..ALL };

    fn put(revision: i64, key: &str, created: i64, version: i64) -> WatchEvent {
        let kept = KeyState {
            values: vec![revision as u64],
            created,
            modified: revision,
            version,
        };
        WatchEvent {
            revision,
            key: key.to_owned(),
            put: Some(kept),
            previous: None,
        }
    }

    fn delete(revision: i64, key: &str) -> WatchEvent {
        WatchEvent {
            put: None,
            ..put(revision, key, 0, 0)
        }
    }

    fn history() -> Vec<WatchEvent> {
        vec![
            put(2, "a", 2, 1),
            put(3, "b", 3, 1),
            delete(4, "a"),
            put(5, "a", 5, 1),
            put(6, "a", 5, 2),
        ]
    }

    /// Checks the events of two watchers: one of all keys, and one of `a`.
    fn check(all: &[WatchEvent], some: &[WatchEvent]) -> Result<(), Violation> {
        let mut audience = WatcherSet::default();
        let (first, second) = (audience.add(ALL), audience.add(SOME));
        audience.receive(first, 1, &WatchUpdate::Events(all.to_vec()))?;
        audience.receive(second, 2, &WatchUpdate::Events(some.to_vec()))?;
        audience.receive(second, 2, &WatchUpdate::Progress(6))?;
        let entry = |modified, version| StoredEntry {
            values: vec![modified as u64],
            version,
            modified,
        };
        let content = [("a".to_owned(), entry(6, 2)), ("b".to_owned(), entry(3, 1))];
        audience.check(
            &content,
            &BTreeMap::from([(3, ("b".to_owned(), 3)), (4, ("a".to_owned(), 0))]),
        )
    }

    fn without(place: usize) -> Vec<WatchEvent> {
        let mut events = history();
        events.remove(place);
        events
    }

    #[test]
    fn complete_events_in_order_are_accepted() {
        assert_eq!(check(&history(), &without(1)), Ok(()));
    }

    #[test]
    fn missed_repeated_and_reordered_events_are_detected() {
        let own = without(1);
        for place in 0..history().len() {
            let violation = check(&without(place), &own).expect_err("an event is missing");
            assert_eq!(violation.property, NO_MISSED_EVENT, "{violation}");
        }
        for place in 0..own.len() {
            let mut some = own.clone();
            some.remove(place);
            assert_eq!(
                check(&history(), &some).expect_err("one is missing").property,
                NO_MISSED_EVENT
            );
        }
        // The put and the deletion of the key cancel out in the store, so only the comparison with other watchers shows
        // that both events are missing.
        assert_eq!(
            check(&history(), &own[2..]).expect_err("two are missing").property,
            NO_MISSED_EVENT
        );
        let mut swapped = history();
        swapped.swap(0, 1);
        assert!(check(&swapped, &own).is_err());
        swapped = own.clone();
        swapped.swap(2, 3);
        // The later event arrives first, which looks like a missed event.
        assert_eq!(
            check(&history(), &swapped).expect_err("out of order").property,
            NO_MISSED_EVENT
        );
        let mut repeated = own.clone();
        repeated.push(own[0].clone());
        assert_eq!(
            check(&history(), &repeated).expect_err("repeated").property,
            EVENT_ORDER
        );
        let mut other = own;
        other[0] = WatchEvent {
            put: other[3].put.clone(),
            ..other[0].clone()
        };
        assert!(check(&history(), &other).is_err());
    }

    #[test]
    fn progress_that_runs_ahead_is_found() {
        let mut audience = WatcherSet::default();
        let (first, second) = (audience.add(ALL), audience.add(SOME));
        assert!(audience.receive(first, 1, &WatchUpdate::Progress(2)).is_err());
        assert_eq!(audience.receive(first, 1, &WatchUpdate::Events(history())), Ok(()));
        assert_eq!(audience.receive(second, 1, &WatchUpdate::Progress(2)), Ok(()));
        let known = audience.watchers[second].check(second, &audience.events);
        assert!(known.is_err(), "the watcher did not receive revision 2");
    }
}
