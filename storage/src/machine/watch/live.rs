//! Distributes new events to the live watches.

use std::sync::Arc;

use super::event::{EventBatch, WatchEvent};
use super::feed::{ChangeBatch, FeedChange};
use super::hub::{WatchHub, remove_live};
use super::mutant::{StorageMutant, mutated};
use crate::tables::{RowFinder, Tables, TablesError};

/// The factor by which the buffer of recent events grows while a watch is lagging. A history scan finds only the events
/// from before it started, so the buffer must keep those that arrive while the watch catches up.
const LAGGING_BUFFER_FACTOR: usize = 4;

impl<T: Tables> WatchHub<T> {
    /// Takes the changes since the last call from the feed, and sends them to every live watch.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn process_changes(&mut self) -> Result<(), TablesError> {
        if !self.listening {
            return Ok(());
        }
        for batch in self.shared.feed.take() {
            self.process_batch(batch)?;
        }
        if self.watches.is_empty() && self.unwatched_bytes > self.bounds.recent_bytes {
            self.stop_listening();
        } else {
            self.shared.feed.set_processed(self.position);
        }
        if self.shared.watch_memory.is_over_limit() {
            self.recent.trim(self.max_recent_bytes());
        }
        self.shared.watch_memory.set_used(self.recent.bytes() as u64);
        self.send_all_requested_progress();
        self.wake();
        Ok(())
    }

    /// Returns the limit for the buffer of recent events. The limit is higher while a watch is lagging, even beyond the
    /// share of the memory budget, because the watch will need the events once its client has read the older ones.
    fn max_recent_bytes(&self) -> usize {
        let share = usize::try_from(self.shared.watch_memory.limit()).unwrap_or(usize::MAX);
        let factor = if self.counts.behind > 0 {
            LAGGING_BUFFER_FACTOR
        } else {
            1
        };
        self.bounds.recent_bytes.min(share) * factor
    }

    fn process_batch(&mut self, batch: ChangeBatch) -> Result<(), TablesError> {
        if batch.revision <= self.position {
            return Ok(());
        }
        let Some(mut changes) = batch.changes else {
            self.skip(batch.revision);
            return Ok(());
        };
        if batch.after > self.position {
            self.skip(batch.after);
        }
        changes.retain(|change| change.revision > self.position);
        changes.sort_unstable_by_key(|change| (change.revision, change.order));
        let touched = self.distribute(changes)?;
        self.position = batch.revision;
        touched.into_iter().for_each(|group| self.send_to_group(group));
        Ok(())
    }

    /// Distributes the changes to the watch groups. Returns the groups that received events.
    fn distribute(&mut self, changes: Vec<FeedChange>) -> Result<Vec<u64>, TablesError> {
        let shared = Arc::clone(&self.shared);
        let mut finder: Option<RowFinder<'_>> = None;
        let (mut touched, mut watching) = (Vec::new(), Vec::new());
        let max_recent_bytes = self.max_recent_bytes();
        for change in changes {
            let event = Arc::new(WatchEvent::new(change)?);
            self.groups.watching(&event.kv.key, &mut watching);
            for number in watching.drain(..) {
                let Some(group) = self.groups.all.get_mut(&number) else {
                    continue;
                };
                if group.live.is_empty() || !group.topic.wants.matches(&event) {
                    continue;
                }
                if group.topic.wants.previous {
                    // The previous version still exists even if it is compacted, because garbage collection waits until
                    // the events are sent.
                    event.load_previous(&shared, finder.get_or_insert_with(|| shared.tables.finder()), 0)?;
                }
                if group.batch_events.is_empty() {
                    touched.push(number);
                }
                group.batch_events.push(event.clone());
            }
            if self.watches.is_empty() {
                self.unwatched_bytes += event.size();
            }
            self.recent.push(event, max_recent_bytes);
        }
        Ok(touched)
    }

    /// Sends a group's collected events to its live watches.
    fn send_to_group(&mut self, number: u64) {
        let Some(group) = self.groups.all.get_mut(&number) else {
            return;
        };
        let events = Arc::new(EventBatch::new(std::mem::take(&mut group.batch_events)));
        // Iterate backwards, because removing a watch moves the last one into its position.
        for place in (0..group.live.len()).rev() {
            let number = group.live[place];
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
                Arc::new(EventBatch::new(later))
            };
            if watch.mailbox.has_space(events.size, self.bounds.mailbox_bytes) {
                let previous = group.topic.wants.previous;
                watch.send_events(events, previous, self.position, &mut self.counts, &mut self.wakes);
                continue;
            }
            if mutated(StorageMutant::RefusedForgotten) {
                continue;
            }
            watch.next = events.first();
            watch.live_index = None;
            if let Some(client) = self.streams.get_mut(&watch.stream) {
                client.blocked.push_back(number);
            }
            remove_live(&mut group.live, place, &mut self.watches);
            group.lagging += 1;
            self.counts.behind += 1;
        }
    }

    /// Skips to `revision` because the changes up to it are not available. All watches that need those changes become
    /// lagging.
    fn skip(&mut self, revision: i64) {
        for group in self.groups.all.values_mut() {
            for place in (0..group.live.len()).rev() {
                let number = group.live[place];
                let Some(watch) = self.watches.get_mut(&number) else {
                    continue;
                };
                watch.next = watch.next.max(self.position + 1);
                if watch.next > revision || mutated(StorageMutant::UnheardSkipped) {
                    continue;
                }
                watch.live_index = None;
                remove_live(&mut group.live, place, &mut self.watches);
                group.lagging += 1;
                self.counts.behind += 1;
                self.lagging.push_back(number);
            }
        }
        self.position = revision;
        self.recent.restart(revision + 1);
    }
}
