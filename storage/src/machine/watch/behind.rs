//! Serves past events to lagging watches: those that begin in the past, are too slow, or whose changes were not
//! collected.
//!
//! The watches are served round-robin, one chunk each, from the recent events. Older events are read from the tables by
//! history scans. No watch therefore blocks another, and the total memory is bounded.

use std::sync::Arc;

use super::event::Events;
use super::hub::{Hub, Pending};
use super::mutant::{StorageMutant, mutated};
use super::pass::Pass;
use super::recent::Portion;
use crate::tables::{Tables, TablesError};

/// The maximum number of events in one chunk. The lower limit applies if previous versions must be read.
const PORTION_EVENTS: usize = 4096;
const PORTION_LOOK_UPS: usize = 512;

/// The maximum number of windows that are kept for groups with lagging watches.
const WINDOWS: usize = 8;

impl<T: Tables> Hub<T> {
    /// Notifies the hub that a client's mailbox has free space again.
    pub fn on_room(&mut self, stream: u64) {
        if let Some(client) = self.streams.get_mut(&stream) {
            self.behind.extend(client.hungry.drain(..));
        }
    }

    /// Serves one chunk to one lagging watch. Returns whether there was such a watch.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn catch_up(&mut self) -> Result<bool, TablesError> {
        let Some(number) = self.behind.pop_front() else {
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
        let Some(audience) = self.audiences.all.get_mut(&watch.audience) else {
            return Ok(());
        };
        let next = watch.next;
        let floor = self.shared.floor();
        if next < floor && !mutated(StorageMutant::CompactionMissed) {
            self.outrun(number, floor);
            return Ok(());
        }
        if next > self.position {
            self.go_live(number);
            return Ok(());
        }
        if !watch.mailbox.has_room(1, self.bounds.mailbox_bytes) {
            if let Some(client) = self.streams.get_mut(&watch.stream) {
                client.hungry.push_back(number);
            }
            return Ok(());
        }
        let previous = audience.topic.wants.previous;
        let portion = Portion {
            bytes: self.bounds.portion_bytes,
            events: if previous { PORTION_LOOK_UPS } else { PORTION_EVENTS },
        };
        let window = audience.window.as_ref().filter(|window| window.reaches(next));
        let (events, through) = if self.recent.reaches(next) {
            self.recent.portion(&audience.topic, next, self.position, portion)
        } else if let Some(window) = window {
            window.portion(&audience.topic, next, portion)
        } else {
            audience.waiting.push_back(number);
            if !std::mem::replace(&mut audience.reading, true) {
                self.passes.push_back(Pending::New(watch.audience));
            }
            return Ok(());
        };
        if previous && !events.is_empty() {
            let compacted = self.shared.progress().compacted;
            let mut finder = self.shared.tables.finder();
            for event in &events {
                event.look_up(&self.shared, &mut finder, compacted)?;
            }
        }
        let floor = self.shared.floor();
        if next < floor && !mutated(StorageMutant::CompactionMissed) {
            // Garbage collection may have removed the previous versions.
            drop(events);
            self.outrun(number, floor);
            return Ok(());
        }
        if !events.is_empty() {
            let events = Arc::new(Events::new(events));
            watch.tell(events, previous, through, &mut self.counts, &mut self.wakes);
        }
        watch.next = through + i64::from(!mutated(StorageMutant::PortionRepeated));
        if watch.next > self.position {
            self.go_live(number);
        } else {
            self.behind.push_back(number);
        }
        Ok(())
    }

    /// Returns the next history scan to run on a blocking thread, or `None` if there is none or the maximum number is
    /// already running. The caller must hand it back with [`return_scan`](WatchHub::return_scan).
    pub fn next_pass(&mut self) -> Option<Box<Pass<T>>> {
        while self.running < self.bounds.passes {
            let pass = match self.passes.pop_front()? {
                Pending::Begun(pass) => Some(pass),
                Pending::New(audience) => self.begin(audience),
            };
            if let Some(pass) = pass {
                self.running += 1;
                return Some(pass);
            }
        }
        None
    }

    /// Starts a scan for the group's watch that has waited longest. The scan may serve other watches too.
    fn begin(&mut self, number: u64) -> Option<Box<Pass<T>>> {
        let audience = self.audiences.all.get_mut(&number)?;
        while let Some(first) = audience.waiting.front() {
            if let Some(watch) = self.watches.get(first) {
                self.counts.passes += 1;
                let shared = Arc::clone(&self.shared);
                let pass = Pass::new(
                    shared,
                    number,
                    audience.topic.clone(),
                    watch.next,
                    self.bounds.pass_bytes,
                );
                return Some(Box::new(pass));
            }
            audience.waiting.pop_front();
        }
        audience.reading = false;
        None
    }

    /// Takes back a history scan after one of its steps.
    pub fn passed(&mut self, pass: Box<Pass<T>>) {
        self.running -= 1;
        let number = pass.audience();
        let Some(audience) = self.audiences.all.get_mut(&number) else {
            return;
        };
        if !pass.is_done() {
            // Queue the scan behind the others, so that they take turns.
            self.passes.push_back(Pending::Begun(pass));
            return;
        }
        let from = pass.from();
        let window = pass.finish();
        // There is no window if the store was compacted during the scan. Each watch then checks at its next turn
        // whether it is affected.
        let served = |next| {
            window
                .as_ref()
                .is_none_or(|window| from <= next && next <= window.through)
        };
        let watches = &self.watches;
        let (ready, waiting) = audience
            .waiting
            .drain(..)
            .filter_map(|number| Some((number, watches.get(&number)?.next)))
            .partition::<Vec<_>, _>(|(_, next)| served(*next));
        // Serve the watches that this window covers next, before another scan replaces it. The others request a new
        // scan when they are served.
        for (number, _) in ready.into_iter().rev() {
            self.behind.push_front(number);
        }
        self.behind.extend(waiting.into_iter().map(|(number, _)| number));
        audience.reading = false;
        if window.is_some() {
            audience.window = window;
            self.keep_window(number);
        }
    }

    /// Records that a group has a window, and drops the oldest window if there are too many.
    fn keep_window(&mut self, number: u64) {
        self.windows.retain(|other| *other != number);
        self.windows.push_back(number);
        if self.windows.len() > WINDOWS
            && let Some(oldest) = self.windows.pop_front()
            && let Some(audience) = self.audiences.all.get_mut(&oldest)
        {
            audience.window = None;
        }
    }
}
