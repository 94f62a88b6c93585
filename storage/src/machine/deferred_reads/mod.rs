//! The reads of a write, which are executed after the write has been applied.
//!
//! A small command can have a huge reply: the ranges of a transaction, and previous versions. The applier can neither
//! wait for memory nor reject the command, so it only records what to read. Versions never change, so any thread can
//! read the same keys later, once it has memory for them.
//!
//! X5: garbage collection keeps the versions that a deferred read needs, even if the store is compacted meanwhile.

mod pins;
#[cfg(test)]
mod tests;

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use paxos::CommandId;

use self::pins::CompactionPin;
pub(super) use self::pins::CompactionPins;
use super::apply::StateMachine;
use super::command::Range;
use super::error::KvError;
use super::range::{Page, RangeSummary};
use super::reader::{ReadError, Reader};
use super::reply::Revision;
use super::span::KeySpan;
use super::view::{ReadView, StillWanted};
use crate::tables::{Tables, TablesError};

/// Takes over the reads of commands whose replies are wanted.
pub trait ReadDelegate: Send + Sync {
    /// Returns whether to defer the reads of this command, which must then have passed [`validate`](super::validate()).
    /// Its reply has empty ranges and no previous versions.
    fn defers(&self, id: CommandId) -> bool;

    /// Receives the reads of a command. They can be executed once the command has been answered.
    fn accept(&self, id: CommandId, reads: DeferredReads);
}

/// Receives the keys of all operations of one reply. [`Page::clear`] discards all of them.
pub trait ReplyPages: Page {
    /// Starts the keys of an operation. Ranges, puts and deletions are numbered from 0, in the order of execution.
    fn begin(&mut self, operation: usize, is_deletion: bool);

    /// Ends the keys of the operation.
    fn end(&mut self, summary: RangeSummary);
}

/// Keeps the revisions that exist at its [first use](Reader::page_pinned) readable, even if the store is compacted.
/// Garbage collection waits until this is dropped.
#[derive(Debug, Default)]
pub struct ReadPin(OnceLock<CompactionPin>);

/// What one command has left to read. Garbage collection waits until this is dropped.
#[derive(Debug)]
pub struct DeferredReads {
    /// The store's revision before the command.
    before: i64,
    reads: Vec<DeferredRead>,
    writes: Vec<WrittenSpan>,
    pin: CompactionPin,
}

#[derive(Debug)]
struct DeferredRead {
    operation: usize,
    is_deletion: bool,
    range: Range,
    /// The number of the command's writes that the read sees.
    earlier_writes: usize,
}

/// The keys of a put or a deletion that has changed something. No key of a valid command changes twice.
#[derive(Debug)]
struct WrittenSpan {
    key: Bytes,
    range_end: Bytes,
}

/// Records the operations of the command that is being applied.
#[derive(Default)]
pub(super) struct ReadRecorder {
    /// The wrapper keeps the state machine unwind safe, which is part of the public API.
    delegate: Option<AssertUnwindSafe<Arc<dyn ReadDelegate>>>,
    /// The command, if its reply is wanted, and the store's revision before it.
    command: Option<(CommandId, i64)>,
    operation: usize,
    reads: Vec<DeferredRead>,
    writes: Vec<WrittenSpan>,
    pin: pins::CachedPin,
}

impl ReadRecorder {
    pub(super) fn begin_command(&mut self, id: CommandId, revision: i64) {
        (self.command, self.operation) = (Some((id, revision)), 0);
    }

    /// Returns whether the reads of the current command are deferred.
    pub(super) fn defers(&self) -> bool {
        let asked = self.delegate.as_ref().zip(self.command);
        asked.is_some_and(|(delegate, (id, _))| delegate.defers(id))
    }

    pub(super) fn record_read(&mut self, range: Range, is_deletion: bool) {
        self.reads.push(DeferredRead {
            operation: self.operation,
            is_deletion,
            range,
            earlier_writes: self.writes.len(),
        });
    }

    /// Ends an operation of a transaction. `written` is its key and range end, if it has changed something.
    pub(super) fn end_operation(&mut self, written: Option<(Bytes, Bytes)>) {
        self.operation += 1;
        self.writes
            .extend(written.map(|(key, range_end)| WrittenSpan { key, range_end }));
    }

    pub(super) fn end_command(&mut self, pins: &CompactionPins, compacted: i64) {
        if let (Some((id, before)), Some(delegate)) = (self.command.take(), &self.delegate)
            && !self.reads.is_empty()
        {
            let reads = DeferredReads {
                before,
                reads: std::mem::take(&mut self.reads),
                writes: std::mem::take(&mut self.writes),
                pin: pins.pin(compacted, &mut self.pin),
            };
            delegate.accept(id, reads);
        }
        self.writes.clear();
    }
}

impl<T: Tables> StateMachine<T> {
    /// Lets `delegate` take over the reads of commands. This affects only replies, never the state.
    pub fn defer_reads(&mut self, delegate: Arc<dyn ReadDelegate>) {
        self.recorder.delegate = Some(AssertUnwindSafe(delegate));
    }
}

impl<T: Tables> Reader<T> {
    /// Like [`Reader::page_while`], but ignores the compactions after the first read with `pin`. A pin that another
    /// state has used first has no effect.
    ///
    /// # Errors
    /// Fails as [`Reader::page_while`] does.
    pub fn page_pinned(
        &self,
        range: &Range,
        pin: &ReadPin,
        page: &mut dyn Page,
        wanted: StillWanted<'_>,
    ) -> Result<(RangeSummary, Revision), ReadError> {
        let pins = &self.shared().pins;
        let pin = pin.0.get_or_init(|| pins.pin_published(|| self.progress().compacted));
        if !pins.has_issued(pin) {
            return self.page_while(range, page, wanted);
        }

        let now = self.revision();
        let revision = range.read_revision(now.0, **pin)?;
        let view = self.view(now.0, wanted);
        page.clear();
        let summary = range.read_into(&view, revision, page)?;

        // Without the hints, each later page may have to count the rest of the range.
        view.publish_hints();
        Ok((summary, now))
    }

    /// Reads the keys that the reply of a command lacks. Fails as [`Reader::page_while`] does.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] only if another state has applied the command, and this one lacks the revision.
    pub fn read_deferred(
        &self,
        reads: &DeferredReads,
        pages: &mut dyn ReplyPages,
        wanted: StillWanted<'_>,
    ) -> Result<(), ReadError> {
        let now = self.revision().0;
        if now < reads.before + i64::from(!reads.writes.is_empty()) {
            return Err(KvError::FutureRevision.into());
        }
        let (view, mut oldest) = (self.view(now, wanted), reads.before);
        pages.clear();
        for read in &reads.reads {
            pages.begin(read.operation, read.is_deletion);
            let summary = if read.range.revision > 0 {
                oldest = oldest.min(read.range.revision);
                read.range.read_into(&view, read.range.revision, pages)?
            } else {
                reads.read_between_writes(read, &view, pages)?
            };
            pages.end(summary);
        }
        if oldest < self.progress().compacted && !self.shared().pins.has_issued(&reads.pin) {
            return Err(KvError::Compacted.into());
        }
        Ok(())
    }
}

impl DeferredReads {
    /// Reads the keys of earlier writes at the command's revision, and all others at the revision before it.
    fn read_between_writes<T: Tables>(
        &self,
        read: &DeferredRead,
        view: &ReadView<'_, T>,
        page: &mut dyn Page,
    ) -> Result<RangeSummary, TablesError> {
        let (range, before, after) = (&read.range, self.before, self.before + 1);
        let overlap = |write: &WrittenSpan| {
            let from = (&write.key).max(&range.key);
            let end = SpanEnd::of(&write.key, &write.range_end).min(SpanEnd::of(&range.key, &range.range_end));
            (SpanEnd::Before(from.clone()) < end).then(|| (from.clone(), end))
        };
        let (earlier, later) = self.writes.split_at(read.earlier_writes);
        let mut written: Vec<_> = earlier.iter().filter_map(overlap).collect();
        if written.is_empty() {
            return range.read_into(view, before, page);
        }
        if later.iter().all(|write| overlap(write).is_none()) {
            return range.read_into(view, after, page);
        }
        written.sort();
        let ends = written
            .into_iter()
            .flat_map(|(from, end)| [(SpanEnd::Before(from), before), (end, after)]);
        let ends: Vec<_> = ends
            .chain([(SpanEnd::of(&range.key, &range.range_end), before)])
            .collect();
        let (mut parts, mut from) = (Vec::new(), &range.key);
        for (end, revision) in &ends {
            let SpanEnd::Before(end) = end else {
                parts.push((KeySpan::From(from), *revision));
                break;
            };
            if from < end {
                parts.push((KeySpan::Between(from, end), *revision));
                from = end;
            }
        }
        range.read_parts_into(view, &parts, page)
    }
}

/// The exclusive end of a span. Later ends compare as greater.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SpanEnd {
    Before(Bytes),
    Unbounded,
}

impl SpanEnd {
    fn of(key: &Bytes, range_end: &Bytes) -> SpanEnd {
        match KeySpan::new(key, range_end) {
            KeySpan::One(key) => SpanEnd::Before([key, &[0]].concat().into()),
            KeySpan::Between(..) => SpanEnd::Before(range_end.clone()),
            KeySpan::From(_) => SpanEnd::Unbounded,
        }
    }
}
