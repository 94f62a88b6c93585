//! Serves past events to lagging watches. A watch lags if it begins in the past, if its client reads too slowly, or if
//! the change feed did not collect its events.
//!
//! The watches are served round-robin, one chunk each, from the recent events. Older events are read from the tables by
//! history scans. No watch therefore blocks another, and the total memory is bounded.

use std::sync::Arc;

use super::event::EventBatch;
use super::history_scan::HistoryScan;
use super::hub::{QueuedScan, WatchHub};
use super::mutant::{StorageMutant, mutated};
use super::recent::ChunkLimits;
use crate::tables::{Tables, TablesError};

/// The maximum number of events in one chunk. `MAX_CHUNK_LOOKUPS` applies instead if the previous version of each key
/// must be read.
const MAX_CHUNK_EVENTS: usize = 4096;
const MAX_CHUNK_LOOKUPS: usize = 512;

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
        self.serve(number)?;
        self.wake();
        Ok(true)
    }

    fn serve(&mut self, number: u64) -> Result<(), TablesError> {
        let Some(watch) = self.watches.get_mut(&number) else {
            return Ok(());
        };
        let Some(group) = self.groups.all.get_mut(&watch.group) else {
            return Ok(());
        };
        let next = watch.next;
        let floor = self.shared.oldest_watchable_revision();
        if next < floor && !mutated(StorageMutant::CompactionMissed) {
            self.cancel_compacted(number, floor);
            return Ok(());
        }
        if next > self.position {
            self.go_live(number);
            return Ok(());
        }
        if !watch.mailbox.has_space(1, self.bounds.mailbox_bytes) {
            if let Some(client) = self.streams.get_mut(&watch.stream) {
                client.blocked.push_back(number);
            }
            return Ok(());
        }
        let previous = group.topic.wants.previous;
        let portion = ChunkLimits {
            bytes: self.bounds.portion_bytes,
            events: if previous { MAX_CHUNK_LOOKUPS } else { MAX_CHUNK_EVENTS },
        };
        let window = group.window.as_ref().filter(|window| window.contains(next));
        let (events, through) = if self.recent.contains(next) {
            self.recent.chunk(&group.topic, next, self.position, portion)
        } else if let Some(window) = window {
            window.chunk(&group.topic, next, portion)
        } else {
            group.waiting.push_back(number);
            if !std::mem::replace(&mut group.reading, true) {
                self.scans.push_back(QueuedScan::New(watch.group));
            }
            return Ok(());
        };
        if previous && !events.is_empty() {
            let compacted = self.shared.progress().compacted;
            let mut finder = self.shared.tables.finder();
            for event in &events {
                event.load_previous(&self.shared, &mut finder, compacted)?;
            }
        }
        let floor = self.shared.oldest_watchable_revision();
        if next < floor && !mutated(StorageMutant::CompactionMissed) {
            // The store was compacted during the read, so garbage collection may have removed the previous versions.
            drop(events);
            self.cancel_compacted(number, floor);
            return Ok(());
        }
        if !events.is_empty() {
            let events = Arc::new(EventBatch::new(events));
            watch.send_events(events, previous, through, &mut self.counts, &mut self.wakes);
        }
        watch.next = through + i64::from(!mutated(StorageMutant::PortionRepeated));
        if watch.next > self.position {
            self.go_live(number);
        } else {
            self.lagging.push_back(number);
        }
        Ok(())
    }

    /// Returns the next history scan to run on a blocking thread. Returns `None` if no scan is queued, or if the
    /// maximum number of scans is already running. The caller must pass the scan to
    /// [`return_scan`](WatchHub::return_scan) after running a step.
    pub fn next_scan(&mut self) -> Option<Box<HistoryScan<T>>> {
        while self.running < self.bounds.passes {
            let scan = match self.scans.pop_front()? {
                QueuedScan::Started(scan) => Some(scan),
                QueuedScan::New(group) => self.start_scan(group),
            };
            if let Some(scan) = scan {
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
                let scan = HistoryScan::new(shared, number, group.topic.clone(), watch.next, self.bounds.pass_bytes);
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
            return;
        }
        let from = scan.from();
        let window = scan.finish();
        // The scan has no result if the store was compacted while it ran. All waiting watches are then requeued, and
        // each is checked for compaction when it is next served.
        let served = |next| {
            window
                .as_ref()
                .is_none_or(|window| from <= next && next <= window.through)
        };
        let watches = &self.watches;
        let (ready, waiting) = group
            .waiting
            .drain(..)
            .filter_map(|number| Some((number, watches.get(&number)?.next)))
            .partition::<Vec<_>, _>(|(_, next)| served(*next));
        // Put the watches that this window covers at the front of the queue, so that they are served before another
        // scan replaces the window. The other watches request a new scan when they are served.
        for (number, _) in ready.into_iter().rev() {
            self.lagging.push_front(number);
        }
        self.lagging.extend(waiting.into_iter().map(|(number, _)| number));
        group.reading = false;
        if window.is_some() {
            group.window = window;
            self.keep_window(number);
        }
    }

    /// Records that a group has a window, and drops the oldest window if there are too many.
    fn keep_window(&mut self, number: u64) {
        self.windows.retain(|other| *other != number);
        self.windows.push_back(number);
        if self.windows.len() > MAX_WINDOWS
            && let Some(oldest) = self.windows.pop_front()
            && let Some(group) = self.groups.all.get_mut(&oldest)
        {
            group.window = None;
        }
    }
}
