//! Distributes new events to the live watches.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::event::EventBatch;
use super::feed::{ChangeBatch, FeedChange};
use super::hub::{WatchHub, remove_live};
use super::loader::EventLoader;
use super::mutant::{StorageMutant, mutated};
use crate::machine::change_index::{self, ChangePosition};
use crate::machine::record::VersionRecord;
use crate::tables::{Tables, TablesError};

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
        if self.watches.is_empty() {
            self.stop_listening();
        } else {
            self.shared.feed.set_processed(self.position);
        }
        self.recent.trim(self.memory.recent_bytes());
        self.trim_history();
        self.send_all_requested_progress();
        self.wake();
        Ok(())
    }

    fn process_batch(&mut self, batch: ChangeBatch) -> Result<(), TablesError> {
        if batch.revision <= self.position {
            return Ok(());
        }
        let Some(mut changes) = batch.changes else {
            return self.skip(batch.revision);
        };
        if batch.after > self.position {
            self.skip(batch.after)?;
        }
        if batch.is_partial {
            self.skip_affected_groups(batch.revision, &changes)?;
        }
        changes.retain(|change| change.revision > self.position);
        changes.sort_unstable_by_key(|change| (change.revision, change.order));
        let touched = self.distribute(changes, batch.revision)?;
        self.position = batch.revision;
        touched.into_iter().for_each(|group| self.send_to_group(group));
        Ok(())
    }

    /// Distributes the changes of a batch that ends at revision `last` to the watch groups. Returns the groups that
    /// received events. Changes that nobody watches are dropped.
    fn distribute(&mut self, changes: Vec<FeedChange>, last: i64) -> Result<Vec<u64>, TablesError> {
        let shared = Arc::clone(&self.shared);
        let mut loader = EventLoader::new(&shared);
        let (mut touched, mut watching) = (Vec::new(), Vec::new());
        let (max_recent_bytes, mut bytes) = (self.memory.recent_bytes(), 0);
        for change in changes {
            let (deleted, mut with_previous) = (VersionRecord::is_deletion(&change.record), false);
            self.groups.watching(&change.key, &mut watching);
            watching.retain(|number| {
                let group = &self.groups.all[number];
                let is_selected = group.collected_from <= last && group.topic.wants.selects(deleted);
                with_previous |= is_selected && group.topic.wants.previous;
                is_selected
            });
            if watching.is_empty() {
                continue;
            }
            // Up to the size of the recent events, new events only replace older ones.
            if bytes > max_recent_bytes && !self.memory.may_keep(bytes) {
                watching.drain(..).for_each(|group| self.skip_group(group, last));
                continue;
            }
            let event = loader.load_new(change, with_previous, &self.recent)?;
            bytes += event.size();
            for number in watching.drain(..) {
                if let Some(group) = self.groups.all.get_mut(&number).filter(|group| !group.live.is_empty()) {
                    if group.batch_events.is_empty() {
                        touched.push(number);
                    }
                    group.batch_events.push(event.clone());
                }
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
        if group.batch_events.is_empty() {
            return;
        }
        let mailbox_bytes = self.memory.mailbox_bytes();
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
            let has_space = watch.mailbox.has_space(events.size, mailbox_bytes);
            if has_space && self.memory.may_keep(events.size) {
                let previous = group.topic.wants.previous;
                watch.send_events(events, previous, self.position, &mut self.counts, &mut self.wakes);
                continue;
            }
            if mutated(StorageMutant::RefusedForgotten) {
                continue;
            }
            watch.next = events.first();
            watch.live_index = None;
            if has_space {
                self.lagging.push_back(number);
            } else if let Some(client) = self.streams.get_mut(&watch.stream) {
                client.blocked.push_back(number);
            }
            remove_live(&mut group.live, place, &mut self.watches);
            group.lagging += 1;
            self.counts.behind += 1;
        }
    }

    /// Skips to `revision` because the changes up to it are not available. All watches that need those changes become
    /// lagging.
    fn skip(&mut self, revision: i64) -> Result<(), TablesError> {
        self.skip_affected_groups(revision, &[])?;
        self.position = revision;
        Ok(())
    }

    /// Skips the groups that watch a change up to `revision` that is not `available`. W2: all other groups stay live,
    /// because a compaction cancels a lagging watch even if it has missed nothing.
    fn skip_affected_groups(&mut self, revision: i64, available: &[FeedChange]) -> Result<(), TablesError> {
        let affected = if self.shared.changes.covers(self.position + 1) {
            self.find_affected_groups(revision, available)?
        } else {
            self.recent.restart(revision + 1);
            self.groups.all.keys().copied().collect()
        };
        affected.into_iter().for_each(|group| self.skip_group(group, revision));
        Ok(())
    }

    /// Searches the change index, whose rows after the hub's position are safe from garbage collection.
    fn find_affected_groups(&self, revision: i64, available: &[FeedChange]) -> Result<BTreeSet<u64>, TablesError> {
        let available: BTreeSet<_> = available
            .iter()
            .map(|change| (change.revision, &change.key[..]))
            .collect();
        let (mut affected, mut watching) = (BTreeSet::new(), Vec::new());
        let from = ChangePosition::start_of(self.position + 1);
        change_index::scan(&self.shared.tables, from, &mut |change| {
            if change.position.revision > revision || affected.len() == self.groups.all.len() {
                return ControlFlow::Break(());
            }
            watching.clear();
            self.groups.watching(change.key, &mut watching);
            watching.retain(|group| {
                !affected.contains(group) && self.groups.all[group].topic.wants.selects(change.deleted)
            });
            if !watching.is_empty() && !available.contains(&(change.position.revision, change.key)) {
                affected.extend(watching.iter().copied());
            }
            ControlFlow::Continue(())
        })?;
        Ok(affected)
    }

    /// Makes the watches of one group read their events up to `revision` from the tables.
    fn skip_group(&mut self, number: u64, revision: i64) {
        let Some(group) = self.groups.all.get_mut(&number) else {
            return;
        };
        group.collected_from = revision + 1;
        group.batch_events = Vec::new();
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
}
