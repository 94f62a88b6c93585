//! Distributes new events to the live watches.

use std::sync::Arc;

use super::event::{Event, Events};
use super::feed::{Change, News};
use super::hub::{Hub, leave};
use super::mutant::{StorageMutant, mutated};
use crate::tables::{Finder, Tables, TablesError};

/// The factor by which the buffer of recent events grows while a watch is lagging, because a history scan covers only
/// the events up to its start.
const PATIENCE: usize = 4;

impl<T: Tables> Hub<T> {
    /// Takes the changes since the last call from the feed, and sends them to every live watch.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn hear(&mut self) -> Result<(), TablesError> {
        if !self.listening {
            return Ok(());
        }
        for news in self.shared.feed.take() {
            self.take(news)?;
        }
        if self.watches.is_empty() && self.unheard > self.bounds.recent_bytes {
            self.rest();
        } else {
            self.shared.feed.note_heard(self.position);
        }
        self.answer_all();
        self.wake();
        Ok(())
    }

    fn take(&mut self, news: News) -> Result<(), TablesError> {
        if news.revision <= self.position {
            return Ok(());
        }
        let Some(mut changes) = news.changes else {
            self.skip(news.revision);
            return Ok(());
        };
        if news.after > self.position {
            self.skip(news.after);
        }
        changes.retain(|change| change.revision > self.position);
        changes.sort_unstable_by_key(|change| (change.revision, change.order));
        let touched = self.sort(changes)?;
        self.position = news.revision;
        touched.into_iter().for_each(|audience| self.tell(audience));
        Ok(())
    }

    /// Distributes the changes to the watch groups. Returns the groups that received events.
    fn sort(&mut self, changes: Vec<Change>) -> Result<Vec<u64>, TablesError> {
        let shared = Arc::clone(&self.shared);
        let mut finder: Option<Finder<'_>> = None;
        let (mut touched, mut watching) = (Vec::new(), Vec::new());
        // A lagging watch needs the recent events once its client has read the older ones.
        let patience = if self.counts.behind > 0 { PATIENCE } else { 1 };
        for change in changes {
            let event = Arc::new(Event::new(change)?);
            self.audiences.watching(&event.kv.key, &mut watching);
            for number in watching.drain(..) {
                let Some(audience) = self.audiences.all.get_mut(&number) else {
                    continue;
                };
                if audience.live.is_empty() || !audience.topic.wants.takes(&event) {
                    continue;
                }
                if audience.topic.wants.previous {
                    // The previous version still exists even if it is compacted, because garbage collection waits until
                    // the events are sent.
                    event.look_up(&shared, finder.get_or_insert_with(|| shared.tables.finder()), 0)?;
                }
                if audience.caught.is_empty() {
                    touched.push(number);
                }
                audience.caught.push(event.clone());
            }
            if self.watches.is_empty() {
                self.unheard += event.size();
            }
            self.recent.push(event, self.bounds.recent_bytes * patience);
        }
        Ok(touched)
    }

    /// Sends a group's collected events to its live watches.
    fn tell(&mut self, number: u64) {
        let Some(audience) = self.audiences.all.get_mut(&number) else {
            return;
        };
        let events = Arc::new(Events::new(std::mem::take(&mut audience.caught)));
        // Iterate backwards, because removing a watch moves the last one into its position.
        for place in (0..audience.live.len()).rev() {
            let number = audience.live[place];
            let Some(watch) = self.watches.get_mut(&number) else {
                continue;
            };
            let events = if watch.next <= events.first() || mutated(StorageMutant::FutureIgnored) {
                events.clone()
            } else {
                let later = events.list.iter().filter(|event| event.revision() >= watch.next);
                let later: Vec<_> = later.cloned().collect();
                if later.is_empty() {
                    continue;
                }
                Arc::new(Events::new(later))
            };
            if watch.mailbox.has_room(events.size, self.bounds.mailbox_bytes) {
                let previous = audience.topic.wants.previous;
                watch.tell(events, previous, self.position, &mut self.counts, &mut self.wakes);
                continue;
            }
            if mutated(StorageMutant::RefusedForgotten) {
                continue;
            }
            watch.next = events.first();
            watch.place = None;
            if let Some(client) = self.streams.get_mut(&watch.stream) {
                client.hungry.push_back(number);
            }
            leave(&mut audience.live, place, &mut self.watches);
            audience.behind += 1;
            self.counts.behind += 1;
        }
    }

    /// Skips to `revision` because the changes up to it are not available. All watches that need those changes become
    /// lagging.
    fn skip(&mut self, revision: i64) {
        for audience in self.audiences.all.values_mut() {
            for place in (0..audience.live.len()).rev() {
                let number = audience.live[place];
                let Some(watch) = self.watches.get_mut(&number) else {
                    continue;
                };
                watch.next = watch.next.max(self.position + 1);
                if watch.next > revision || mutated(StorageMutant::UnheardSkipped) {
                    continue;
                }
                watch.place = None;
                leave(&mut audience.live, place, &mut self.watches);
                audience.behind += 1;
                self.counts.behind += 1;
                self.behind.push_back(number);
            }
        }
        self.position = revision;
        self.recent.restart(revision + 1);
    }
}
