//! Serves past events to lagging watches. A watch lags if it begins in the past, if its client reads too slowly, or if
//! the change feed did not collect its events.
//!
//! The watches are served round-robin, one chunk each, from the recent events. Older events are read from the tables by
//! history scans. No watch therefore blocks another, and the total memory is bounded.

use std::sync::Arc;

use super::event::EventBatch;
use super::group::WatchTopic;
use super::history_scan::HistoryScan;
use super::hub::{QueuedScan, WatchHub};
use super::mailbox::MailboxItem;
use super::memory::WatchMemory;
use super::mutant::{StorageMutant, mutated};
use super::recent::{Chunk, ChunkLimits};
use crate::tables::{Tables, TablesError};

/// The maximum number of events that are examined for one chunk.
const MAX_CHUNK_EVENTS: usize = 4096;

/// The maximum number of change lists that are kept for later scans.
const MAX_CHANGE_LISTS: usize = 256;

/// The maximum number of windows in memory. A window is the result of a history scan, and is kept for the lagging
/// watches of one group.
const MAX_WINDOWS: usize = 8;

impl<T: Tables> WatchHub<T> {
    /// Notifies the hub that a client's mailbox has free space again.
    pub fn on_mailbox_space(&mut self, stream: u64) {
        if let Some(client) = self.streams.get_mut(&stream) {
            self.lagging.extend(client.blocked.drain(..));
        }
    }

    /// Serves one chunk to one lagging watch. Returns whether there was such a watch.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn catch_up(&mut self) -> Result<bool, TablesError> {
        let Some(number) = self.lagging.pop_front() else {
            return Ok(false);
        };
        self.serve(number);
        self.wake();
        Ok(true)
    }

    fn serve(&mut self, number: u64) {
        let Some(watch) = self.watches.get_mut(&number) else {
            return;
        };
        let Some(group) = self.groups.all.get_mut(&watch.group) else {
            return;
        };
        let next = watch.next;
        let floor = self.shared.oldest_watchable_revision();
        if next < floor && !mutated(StorageMutant::CompactionMissed) {
            self.cancel_compacted(number, floor);
            return;
        }
        if next > self.position {
            self.go_live(number);
            return;
        }
        if !watch.mailbox.has_space(1, self.memory.mailbox_bytes()) {
            if let Some(client) = self.streams.get_mut(&watch.stream) {
                client.blocked.push_back(number);
            }
            return;
        }
        let previous = group.topic.wants.previous;
        let portion = ChunkLimits {
            bytes: self.memory.chunk_bytes(),
            events: MAX_CHUNK_EVENTS,
        };
        let window = group.window.as_ref().filter(|window| window.contains(next));
        let chunk = if group.collected_from <= next && self.recent.contains(next) {
            self.recent.chunk(&group.topic, next, self.position, portion)
        } else if let Some(window) = window {
            window.chunk(&group.topic, next, portion)
        } else {
            group.waiting.push_back(number);
            if !std::mem::replace(&mut group.reading, true) {
                self.scans.push_back(QueuedScan::New(watch.group));
            }
            return;
        };
        let through = match fit_chunk(chunk, &group.topic, &self.memory) {
            Chunk::Events(events, through) if events.is_empty() => through,
            Chunk::Events(events, through) => {
                let events = Arc::new(EventBatch::new(events));
                watch.send_events(events, previous, through, &mut self.counts, &mut self.wakes);
                through
            }
            Chunk::Deferred(keys, revision) => {
                let deferred = self
                    .deferred
                    .defer(&self.shared, keys, revision, watch.id, watch.fragment);
                let item = MailboxItem::Deferred(Box::new(deferred));
                watch
                    .mailbox
                    .put_item(item, self.memory.limits.portion_bytes, &mut self.wakes);
                watch.has_new_events = true;
                revision
            }
        };
        watch.next = through + i64::from(!mutated(StorageMutant::PortionRepeated));
        if watch.next > self.position {
            self.go_live(number);
        } else {
            self.lagging.push_back(number);
        }
    }

    /// Returns the next history scan to run on a blocking thread. Returns `None` if no scan is queued, or if the
    /// maximum number of scans is already running. The caller must pass the scan to
    /// [`return_scan`](WatchHub::return_scan) after running a step.
    pub fn next_scan(&mut self) -> Option<Box<HistoryScan<T>>> {
        while self.running < self.memory.limits.passes {
            let scan = match self.scans.pop_front()? {
                QueuedScan::Started(scan) => {
                    self.paused -= 1;
                    Some(scan)
                }
                QueuedScan::New(group) => self.start_scan(group),
            };
            if let Some(mut scan) = scan {
                scan.set_concurrency(self.paused + 1);
                self.running += 1;
                return Some(scan);
            }
        }
        None
    }

    /// Starts a scan at the next revision of the watch that has waited longest in this group. The result may serve
    /// other watches of the group too.
    fn start_scan(&mut self, number: u64) -> Option<Box<HistoryScan<T>>> {
        let group = self.groups.all.get_mut(&number)?;
        while let Some(first) = group.waiting.front() {
            if let Some(watch) = self.watches.get(first) {
                self.counts.passes += 1;
                let shared = Arc::clone(&self.shared);
                let mut lists = self.change_lists.iter();
                let known = lists.find(|(group, list)| *group == number && list.contains(watch.next));
                let known = known.map(|(_, list)| Arc::clone(list));
                let scan = HistoryScan::new(
                    shared,
                    self.memory.clone(),
                    number,
                    group.topic.clone(),
                    watch.next,
                    known,
                );
                return Some(Box::new(scan));
            }
            group.waiting.pop_front();
        }
        group.reading = false;
        None
    }

    /// Takes back a history scan after one of its steps.
    pub fn return_scan(&mut self, scan: Box<HistoryScan<T>>) {
        self.running -= 1;
        let number = scan.group();
        let Some(group) = self.groups.all.get_mut(&number) else {
            return;
        };
        if !scan.is_done() {
            // Queue the scan behind the others, so that they take turns.
            self.scans.push_back(QueuedScan::Started(scan));
            self.paused += 1;
            return;
        }
        group.reading = false;
        // The scan has no result if the store was compacted while it ran, which `serve` then detects.
        if let Some((list, window)) = scan.finish() {
            self.change_lists.retain(|(_, other)| !Arc::ptr_eq(other, &list));
            if list.through > window.through {
                self.change_lists.push_back((number, list));
            }
            group.window = Some(window);
            self.windows.retain(|other| *other != number);
            self.windows.push_back(number);
        }
        // The watches are served before the window can be dropped. Those that it does not cover request the next scan.
        for watch in std::mem::take(&mut group.waiting) {
            self.serve(watch);
        }
        self.prune_group(number);
        self.trim_history();
        self.wake();
    }

    /// Drops the oldest windows and change lists that exceed their limits.
    pub(super) fn trim_history(&mut self) {
        while (self.windows.len() > MAX_WINDOWS || self.memory.account.is_over_limit())
            && let Some(oldest) = self.windows.pop_front()
        {
            if let Some(group) = self.groups.all.get_mut(&oldest) {
                group.window = None;
            }
        }
        let mut bytes: usize = self.change_lists.iter().map(|(_, list)| list.size()).sum();
        while (self.change_lists.len() > MAX_CHANGE_LISTS || bytes > self.memory.change_list_bytes())
            && let Some((_, oldest)) = self.change_lists.pop_front()
        {
            bytes -= oldest.size();
        }
    }

    /// Frees the results of a group's scans if none of its watches is lagging, and the group if it has no watches.
    pub(super) fn prune_group(&mut self, number: u64) {
        if self.groups.all.get(&number).is_some_and(|group| group.lagging == 0) {
            self.change_lists.retain(|(group, _)| *group != number);
        }
        self.groups.prune(number);
    }
}

/// Shortens a chunk that a client may not keep in memory. Only its last revision can be large, so that revision is left
/// for the next chunk, or deferred if it is the only one.
fn fit_chunk(chunk: Chunk, topic: &WatchTopic, memory: &WatchMemory) -> Chunk {
    match chunk {
        Chunk::Events(mut events, _) if !memory.may_keep(events.iter().map(|event| event.size()).sum()) => {
            let last = events.last().expect("an empty chunk always fits").revision();
            let earlier = events.partition_point(|event| event.revision() < last);
            if earlier == 0 {
                return Chunk::Deferred(topic.narrow_to(events.iter().map(|event| &event.kv.key[..])), last);
            }
            events.truncate(earlier);
            Chunk::Events(events, last - 1)
        }
        chunk => chunk,
    }
}
