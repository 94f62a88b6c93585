//! History scans, which read past events from the tables.
//!
//! The tables are sorted by key, but events are sent in revision order. A scan therefore reads every version of the
//! watched keys, and keeps the oldest changes that fit into its memory limit. The next scan begins after those. A scan
//! runs in steps, so that many scans can share a few threads.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::audience::Topic;
use super::event::Event;
use super::mutant::{StorageMutant, mutated};
use super::recent::Window;
use crate::machine::keys;
use crate::machine::progress::Shared;
use crate::machine::span::Span;
use crate::tables::{Caching, Step, Tables, TablesError};

/// Number of versions that a scan skips before it seeks the next relevant one.
const STEPS: u32 = 4;

/// One scan over the versions of a key range, which collects past events.
pub struct Pass<T: Tables> {
    shared: Arc<Shared<T>>,
    audience: u64,
    topic: Topic,
    from: i64,
    /// The last revision whose changes are kept.
    through: i64,
    most_bytes: usize,
    /// The table key at which the next step starts.
    at: Vec<u8>,
    end: Vec<u8>,
    found: BTreeMap<i64, Vec<Event>>,
    bytes: usize,
    /// The events, once all versions were read. `known` counts those whose previous version is loaded.
    events: Option<Vec<Arc<Event>>>,
    known: usize,
}

impl<T: Tables> Pass<T> {
    pub(super) fn new(shared: Arc<Shared<T>>, audience: u64, topic: Topic, from: i64, most_bytes: usize) -> Pass<T> {
        let through = shared.progress().revision.0;
        let (at, end) = match topic.span() {
            Span::One(key) => {
                let (mut at, mut end) = (Vec::new(), Vec::new());
                keys::version_key(&mut at, key, through);
                keys::version_key(&mut end, key, from - 1);
                (at, end)
            }
            Span::Between(first, end) => (keys::floor(first), keys::floor(end)),
            Span::From(first) => (keys::floor(first), keys::END.to_vec()),
        };
        Pass {
            shared,
            audience,
            topic,
            from,
            through,
            most_bytes,
            at,
            end,
            found: BTreeMap::new(),
            bytes: 0,
            events: None,
            known: 0,
        }
    }

    pub(super) fn audience(&self) -> u64 {
        self.audience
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
            event.look_up(&self.shared, &mut finder, compacted)?;
        }
        self.known = known;
        Ok(())
    }

    /// Reads the next versions; returns whether they were the last.
    fn scan(&mut self, rows: usize) -> Result<bool, TablesError> {
        let (mut seen, mut steps, mut ended) = (0, 0, true);
        let mut damage = None;
        let (mut group, mut key) = (Vec::new(), Vec::new());
        let (at, end) = (std::mem::take(&mut self.at), self.end.clone());
        let shared = Arc::clone(&self.shared);
        shared
            .tables
            .skim(&at, Some(&end), Caching::Once, &mut |table_key, row| {
                if seen >= rows {
                    self.at = table_key.to_vec();
                    ended = false;
                    return Step::Stop;
                }
                seen += 1;
                let Some((this, revision)) = keys::split(table_key) else {
                    damage = Some(damaged(table_key));
                    return Step::Stop;
                };
                if group != this {
                    group.clear();
                    group.extend_from_slice(this);
                    steps = 0;
                }
                if revision < self.from || revision > self.through {
                    steps += 1;
                    return match (steps < STEPS, revision < self.from) {
                        (true, _) => Step::Next,
                        (false, true) => Step::Seek(keys::behind_group(table_key)),
                        (false, false) => Step::Seek(keys::at_revision(table_key, self.through)),
                    };
                }
                steps = 0;
                let event = match keys::parse(table_key, &mut key) {
                    Some(_) => row
                        .whole()
                        .and_then(|record| Event::read(&key, revision, Bytes::copy_from_slice(record))),
                    None => Err(damaged(table_key)),
                };
                match event {
                    Ok(event) if self.topic.wants.takes(&event) => self.keep(event),
                    Ok(_) => {}
                    Err(error) => {
                        damage = Some(error);
                        return Step::Stop;
                    }
                }
                Step::Next
            })?;
        damage.map_or(Ok(ended), Err)
    }

    /// Adds an event, and drops the newest revisions while the memory limit is exceeded.
    fn keep(&mut self, event: Event) {
        self.bytes += event.size();
        self.found.entry(event.revision()).or_default().push(event);
        while self.bytes > self.most_bytes
            && self.found.len() > 1
            && let Some((newest, dropped)) = self.found.pop_last()
        {
            self.bytes -= dropped.iter().map(Event::size).sum::<usize>();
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
    pub(super) fn finish(self) -> Option<Window> {
        let whole = self.shared.floor() <= self.from || mutated(StorageMutant::CompactionMissed);
        whole.then(|| Window {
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
