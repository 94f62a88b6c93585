//! History scans, which read past events from the tables.
//!
//! A scan first [lists the changes](super::discovery), and then loads the values of the oldest ones: a *window*. The
//! hub keeps the list for the scans of the next windows. A scan runs in steps, so that many scans can share a few
//! threads.

use std::sync::Arc;

use super::discovery::{ChangeList, Discovery};
use super::group::WatchTopic;
use super::loader::EventLoader;
use super::memory::WatchMemory;
use super::mutant::{StorageMutant, mutated};
use super::prefetch::Prefetcher;
use super::recent::HistoryWindow;
use crate::machine::progress::SharedState;
use crate::tables::{Tables, TablesError};

/// Reads the next past events of a key range.
pub struct HistoryScan<T: Tables> {
    shared: Arc<SharedState<T>>,
    memory: WatchMemory,
    group: u64,
    topic: WatchTopic,
    from: i64,
    /// The number of scans that share the memory for change lists.
    concurrency: usize,
    phase: ScanPhase,
}

enum ScanPhase {
    Discovering(Box<Discovery>),
    Loading(Arc<ChangeList>),
    Done(Arc<ChangeList>, HistoryWindow),
}

impl<T: Tables> HistoryScan<T> {
    /// Creates a scan. `known` is the list of an earlier scan, which must contain the revision `from`.
    pub(super) fn new(
        shared: Arc<SharedState<T>>,
        memory: WatchMemory,
        group: u64,
        topic: WatchTopic,
        from: i64,
        known: Option<Arc<ChangeList>>,
    ) -> HistoryScan<T> {
        let phase = match known {
            Some(list) => ScanPhase::Loading(list),
            None => ScanPhase::Discovering(Box::new(Discovery::new(&shared, &topic, from))),
        };
        HistoryScan {
            shared,
            memory,
            group,
            topic,
            from,
            concurrency: 1,
            phase,
        }
    }

    pub(super) fn group(&self) -> u64 {
        self.group
    }

    pub(super) fn set_concurrency(&mut self, scans: usize) {
        self.concurrency = scans;
    }

    /// Examines about `rows` more changes, and loads the events once all are known.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn step(&mut self, rows: usize) -> Result<(), TablesError> {
        if let ScanPhase::Discovering(discovery) = &mut self.phase {
            let max_bytes = (self.memory.change_list_bytes() / self.concurrency).max(self.memory.min_chunk_bytes());
            if let Some(list) = discovery.advance(&self.shared.tables, &self.topic, rows, max_bytes)? {
                self.phase = ScanPhase::Loading(Arc::new(list));
            }
        }
        if let ScanPhase::Loading(list) = &self.phase {
            self.phase = ScanPhase::Done(Arc::clone(list), self.load(list)?);
        }
        Ok(())
    }

    /// Loads whole revisions until the window is full.
    fn load(&self, list: &ChangeList) -> Result<HistoryWindow, TablesError> {
        let mut window = HistoryWindow {
            from: self.from,
            through: list.through,
            events: Vec::new(),
            deferred: None,
        };
        if !list.contains(self.from) {
            window.through = self.from;
            window.deferred = Some(self.topic.clone());
            return Ok(window);
        }
        let mut loader = EventLoader::new(&self.shared);
        let (max_bytes, mut bytes) = (self.memory.window_bytes(), 0);
        let with_previous = self.topic.wants.previous;
        let mut prefetcher = Prefetcher::new(list.since(self.from), with_previous, max_bytes);
        for changes in list.since(self.from).chunk_by(|a, b| a.revision == b.revision) {
            let (revision, complete) = (changes[0].revision, window.events.len());
            if bytes >= max_bytes {
                if !mutated(StorageMutant::DroppedUntold) {
                    window.through = revision - 1;
                }
                break;
            }
            for _ in changes {
                if !self.memory.may_keep(bytes) {
                    window.events.truncate(complete);
                    window.through = revision;
                    window.deferred = Some(self.topic.narrow_to(changes.iter().map(|change| &change.key[..])));
                    return Ok(window);
                }
                let (change, rows) = prefetcher.take(&self.shared.tables, &window.events, bytes)?;
                if let Some(event) = loader.load_past(change, rows, with_previous)? {
                    bytes += event.size();
                    window.events.push(event);
                }
            }
        }
        Ok(window)
    }

    /// Returns whether there is nothing left to do.
    #[must_use]
    pub fn is_done(&self) -> bool {
        matches!(self.phase, ScanPhase::Done(..))
    }

    /// Returns the result, or `None` if the store was compacted beyond the start of the scan, so that events may be
    /// missing.
    pub(super) fn finish(self) -> Option<(Arc<ChangeList>, HistoryWindow)> {
        let whole = self.shared.oldest_watchable_revision() <= self.from || mutated(StorageMutant::CompactionMissed);
        match self.phase {
            ScanPhase::Done(list, window) if whole => Some((list, window)),
            _ => None,
        }
    }
}
