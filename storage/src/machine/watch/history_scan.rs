//! History scans, which read past events from the tables.
//!
//! The tables are sorted by key, but events are sent in revision order. A scan therefore reads every version of the
//! watched keys, and keeps the oldest changes that fit into its memory limit. The next scan begins at the first
//! revision that did not fit. A scan runs in steps, so that many scans can share a few threads.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::event::WatchEvent;
use super::group::WatchTopic;
use super::mutant::{StorageMutant, mutated};
use super::recent::HistoryScanResult;
use crate::machine::keys;
use crate::machine::progress::SharedState;
use crate::machine::span::KeySpan;
use crate::tables::{CachePolicy, ScanStep, Tables, TablesError};

/// Number of versions that a scan skips before it seeks the next relevant one.
const MAX_SKIPS_BEFORE_SEEK: u32 = 4;

/// One scan over the versions of a key range, which collects past events.
pub struct HistoryScan<T: Tables> {
    shared: Arc<SharedState<T>>,
    group: u64,
    topic: WatchTopic,
    from: i64,
    /// The last revision whose changes are kept.
    through: i64,
    max_bytes: usize,
    /// The table key at which the next step starts.
    at: Vec<u8>,
    end: Vec<u8>,
    found: BTreeMap<i64, Vec<WatchEvent>>,
    bytes: usize,
    /// The events, or `None` until all versions were read. `known` is the number of these events whose previous version
    /// is already loaded.
    events: Option<Vec<Arc<WatchEvent>>>,
    known: usize,
}

impl<T: Tables> HistoryScan<T> {
    pub(super) fn new(
        shared: Arc<SharedState<T>>,
        group: u64,
        topic: WatchTopic,
        from: i64,
        max_bytes: usize,
    ) -> HistoryScan<T> {
        let through = shared.progress().revision.0;
        let (at, end) = match topic.span() {
            KeySpan::One(key) => {
                let (mut at, mut end) = (Vec::new(), Vec::new());
                keys::version_key(&mut at, key, through);
                keys::version_key(&mut end, key, from - 1);
                (at, end)
            }
            KeySpan::Between(first, end) => (keys::floor(first), keys::floor(end)),
            KeySpan::From(first) => (keys::floor(first), keys::END.to_vec()),
        };
        HistoryScan {
            shared,
            group,
            topic,
            from,
            through,
            max_bytes,
            at,
            end,
            found: BTreeMap::new(),
            bytes: 0,
            events: None,
            known: 0,
        }
    }

    pub(super) fn group(&self) -> u64 {
        self.group
    }

    pub(super) fn from(&self) -> i64 {
        self.from
    }

    /// Reads about `rows` more versions.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn step(&mut self, rows: usize) -> Result<(), TablesError> {
        if self.events.is_none() {
            if self.scan(rows)? {
                let found = std::mem::take(&mut self.found).into_values().flatten();
                self.events = Some(found.map(Arc::new).collect());
            }
            return Ok(());
        }
        let events = self.events.as_deref().unwrap_or_default();
        let known = (self.known + rows).min(events.len());
        let compacted = self.shared.progress().compacted;
        let mut finder = self.shared.tables.finder();
        for event in &events[self.known..known] {
            event.load_previous(&self.shared, &mut finder, compacted)?;
        }
        self.known = known;
        Ok(())
    }

    /// Reads up to `rows` more versions. Returns whether the end of the key range was reached.
    fn scan(&mut self, rows: usize) -> Result<bool, TablesError> {
        let (mut seen, mut steps, mut ended) = (0, 0, true);
        let mut damage = None;
        let (mut group, mut key) = (Vec::new(), Vec::new());
        let (at, end) = (std::mem::take(&mut self.at), self.end.clone());
        let shared = Arc::clone(&self.shared);
        shared
            .tables
            .skim(&at, Some(&end), CachePolicy::Once, &mut |table_key, row| {
                if seen >= rows {
                    self.at = table_key.to_vec();
                    ended = false;
                    return ScanStep::Stop;
                }
                seen += 1;
                let Some((this, revision)) = keys::split(table_key) else {
                    damage = Some(damaged(table_key));
                    return ScanStep::Stop;
                };
                if group != this {
                    group.clear();
                    group.extend_from_slice(this);
                    steps = 0;
                }
                if revision < self.from || revision > self.through {
                    steps += 1;
                    return match (steps < MAX_SKIPS_BEFORE_SEEK, revision < self.from) {
                        (true, _) => ScanStep::Next,
                        (false, true) => ScanStep::Seek(keys::after_group(table_key)),
                        (false, false) => ScanStep::Seek(keys::at_revision(table_key, self.through)),
                    };
                }
                steps = 0;
                let event = match keys::parse(table_key, &mut key) {
                    Some(_) => row
                        .whole()
                        .and_then(|record| WatchEvent::read(&key, revision, Bytes::copy_from_slice(record))),
                    None => Err(damaged(table_key)),
                };
                match event {
                    Ok(event) if self.topic.wants.matches(&event) => self.keep(event),
                    Ok(_) => {}
                    Err(error) => {
                        damage = Some(error);
                        return ScanStep::Stop;
                    }
                }
                ScanStep::Next
            })?;
        damage.map_or(Ok(ended), Err)
    }

    /// Adds an event, and drops the newest revisions while the memory limit is exceeded.
    fn keep(&mut self, event: WatchEvent) {
        self.bytes += event.size();
        self.found.entry(event.revision()).or_default().push(event);
        while self.bytes > self.max_bytes
            && self.found.len() > 1
            && let Some((newest, dropped)) = self.found.pop_last()
        {
            self.bytes -= dropped.iter().map(WatchEvent::size).sum::<usize>();
            if !mutated(StorageMutant::DroppedUntold) {
                self.through = newest - 1;
            }
        }
    }

    /// Returns whether there is nothing left to do.
    #[must_use]
    pub fn is_done(&self) -> bool {
        let events = self.events.as_ref();
        events.is_some_and(|events| !self.topic.wants.previous || self.known == events.len())
    }

    /// Returns the events, or `None` if the store was compacted beyond the start of the scan, so that events may be
    /// missing.
    pub(super) fn finish(self) -> Option<HistoryScanResult> {
        let whole = self.shared.oldest_watchable_revision() <= self.from || mutated(StorageMutant::CompactionMissed);
        whole.then(|| HistoryScanResult {
            from: self.from,
            through: self.through,
            events: self.events.unwrap_or_default(),
        })
    }
}

fn damaged(table_key: &[u8]) -> TablesError {
    TablesError::Damaged {
        what: format!("invalid key version at \"{}\"", table_key.escape_ascii()),
    }
}
