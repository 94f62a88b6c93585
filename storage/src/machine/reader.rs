//! Handles for reading and flushing the store from threads other than the applier.

use std::sync::Arc;

use paxos::Slot;
use thiserror::Error;

use super::command::{Op, Range, Txn};
use super::deferred_reads::ReplyPages;
use super::error::KvError;
use super::hash::{StoreHash, hash};
use super::progress::{ApplyProgress, SharedState};
use super::range::{Page, RangeSummary};
use super::reply::{KeyValue, OpReply, OpResult, RangeReply, Revision, TxnReply};
use super::view::{ReadView, StillWanted};
use super::write::{check_ranges, next};
use crate::tables::{Tables, TablesError};

/// Reads the store. Every read sees one consistent state, at or after the slot that was applied when the read began. It needs no snapshot for
/// that, because versions in the tables never change, and are removed only after a compaction. Clones are cheap.
pub struct Reader<T: Tables> {
    shared: Arc<SharedState<T>>,
}

impl<T: Tables> Clone for Reader<T> {
    fn clone(&self) -> Reader<T> {
        Reader {
            shared: Arc::clone(&self.shared),
        }
    }
}

/// Why a read failed. A cancelled read also [fails](TablesError::Unwanted), but the node need not stop in that case.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ReadError {
    /// The request is invalid; its client gets the error.
    #[error(transparent)]
    Refused(#[from] KvError),
    /// The tables failed; the node must stop.
    #[error(transparent)]
    Failed(#[from] TablesError),
}

impl<T: Tables> Reader<T> {
    pub(super) fn new(shared: Arc<SharedState<T>>) -> Reader<T> {
        Reader { shared }
    }

    pub(super) fn shared(&self) -> &SharedState<T> {
        &self.shared
    }

    /// Reads a range; also returns the store's revision at the read.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] if the request is invalid, and [`ReadError::Failed`] if the tables fail.
    pub fn range(&self, range: &Range) -> Result<(RangeReply, Revision), ReadError> {
        quick_then_unlimited(|wanted| self.range_while(range, wanted))
    }

    /// Like [`range`](Reader::range), with cancellation.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] if the request is invalid, and [`ReadError::Failed`] if the tables fail.
    pub fn range_while(&self, range: &Range, wanted: StillWanted<'_>) -> Result<(RangeReply, Revision), ReadError> {
        let mut kvs: Vec<KeyValue> = Vec::new();
        let (RangeSummary { more, count }, revision) = self.page_while(range, &mut kvs, wanted)?;
        Ok((RangeReply { kvs, more, count }, revision))
    }

    /// Reads a range into `page`. Fails if `wanted` cancels the read, or if the keys do not fit into the page.
    ///
    /// # Errors
    /// Returns a [`ReadError`]; the content of the page is invalid then.
    pub fn page_while(
        &self,
        range: &Range,
        page: &mut dyn Page,
        wanted: StillWanted<'_>,
    ) -> Result<(RangeSummary, Revision), ReadError> {
        self.read_consistent(wanted, |view, compacted| {
            page.clear();
            let at = range.read_revision(view.now, compacted)?;
            Ok((range.read_into(view, at, page)?, at))
        })
    }

    /// Evaluates a transaction that only reads; also returns the store's revision at the read.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] if the request is invalid, and [`ReadError::Failed`] if the tables fail.
    ///
    /// # Panics
    /// Panics if the transaction could write: those go through the log.
    pub fn txn(&self, txn: &Txn) -> Result<(TxnReply, Revision), ReadError> {
        quick_then_unlimited(|wanted| self.txn_while(txn, wanted))
    }

    /// Like [`txn`](Reader::txn), with cancellation.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] if the request is invalid, and [`ReadError::Failed`] if the tables fail.
    ///
    /// # Panics
    /// Panics if the transaction could write.
    pub fn txn_while(&self, txn: &Txn, wanted: StillWanted<'_>) -> Result<(TxnReply, Revision), ReadError> {
        self.read_consistent(wanted, |view, compacted| {
            evaluate(view, txn, compacted, &mut |range, at| range.read(view, at))
        })
    }

    /// Like [`txn_while`](Reader::txn_while), but passes all keys to `pages`. The ranges of the reply are empty.
    ///
    /// # Errors
    /// Fails as [`page_while`](Reader::page_while) does.
    ///
    /// # Panics
    /// Panics if the transaction could write.
    pub fn txn_pages_while(
        &self,
        txn: &Txn,
        pages: &mut dyn ReplyPages,
        wanted: StillWanted<'_>,
    ) -> Result<(TxnReply, Revision), ReadError> {
        self.read_consistent(wanted, |view, compacted| {
            pages.clear();
            let mut operation = 0;
            evaluate(view, txn, compacted, &mut |range, at| {
                pages.begin(operation, false);
                operation += 1;
                let summary = range.read_into(view, at, pages)?;
                pages.end(summary);
                Ok(RangeReply::default())
            })
        })
    }

    /// Returns the view at the published revision `now`.
    pub(super) fn view<'a>(&'a self, now: i64, wanted: StillWanted<'a>) -> ReadView<'a, T> {
        let view = ReadView::new(&self.shared.tables, None, now)
            .with_key_counts(&self.shared.key_counts)
            .with_cancellation(wanted);
        // Only quick reads, which run on normal threads, use the cache. Long reads run on low-priority threads, and must
        // not hold the cache's locks, because the applier needs them too.
        if wanted() {
            view
        } else {
            view.with_read_cache(&self.shared.read_cache)
        }
    }

    /// Runs `read` on the current state. `read` also returns the oldest revision that it used. If the store was
    /// compacted beyond that revision in the meantime, garbage collection may have removed versions, so the read is
    /// retried.
    fn read_consistent<R>(
        &self,
        wanted: StillWanted<'_>,
        mut read: impl FnMut(&ReadView<'_, T>, i64) -> Result<(R, i64), ReadError>,
    ) -> Result<(R, Revision), ReadError> {
        loop {
            let progress = self.shared.progress();
            let view = self.view(progress.revision.0, wanted);
            let (found, oldest) = read(&view, progress.compacted)?;
            if oldest >= self.shared.progress().compacted {
                view.publish_hints();
                return Ok((found, progress.revision));
            }
        }
    }

    /// Returns a hash over all versions that compaction keeps, up to `revision`, or up to the current revision if
    /// `revision` is 0 or less. This reads all of those versions.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] if the request is invalid, and [`ReadError::Failed`] if the tables fail.
    pub fn hash(&self, revision: i64) -> Result<StoreHash, ReadError> {
        self.hash_while(revision, &|| true)
    }

    /// Like [`hash`](Reader::hash), with cancellation.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] if the request is invalid, and [`ReadError::Failed`] if the tables fail.
    pub fn hash_while(&self, revision: i64, wanted: StillWanted<'_>) -> Result<StoreHash, ReadError> {
        hash(&self.shared.tables, revision, wanted)
    }

    /// Returns whether any watch receives the applied changes.
    #[must_use]
    pub fn has_watches(&self) -> bool {
        self.shared.feed.collect().is_some()
    }

    /// Returns whether the key count index is complete, so that every range can be counted quickly.
    #[must_use]
    pub fn is_key_count_complete(&self) -> bool {
        self.shared.key_counts.is_complete()
    }

    /// Returns the last applied slot. It and all earlier slots are visible to later reads.
    #[must_use]
    pub fn applied(&self) -> Slot {
        self.progress().applied
    }

    /// Returns the store's revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.progress().revision
    }

    /// Returns the progress of the state machine, with matching slot, revision and digest.
    #[must_use]
    pub fn progress(&self) -> ApplyProgress {
        self.shared.progress()
    }

    /// Returns the compacted revision up to which this node has removed old versions, or -1 if it has removed none yet.
    #[must_use]
    pub fn collected_revision(&self) -> i64 {
        self.shared.collected()
    }

    /// Returns a snapshot of the current state, which is valid until it is dropped.
    #[must_use]
    pub fn freeze(&self) -> T::Frozen<'_> {
        self.shared.tables.freeze()
    }

    /// Returns the approximate number of rows in the tables.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.shared.tables.rows()
    }

    /// Releases the space of removed data at once; see [`Tables::reclaim`].
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn reclaim(&self) -> Result<(), TablesError> {
        self.shared.tables.reclaim()
    }

    /// Returns the approximate part of [`size`](Reader::size) that is taken up by live data.
    #[must_use]
    pub fn live_size(&self) -> u64 {
        self.shared.tables.live_size()
    }

    /// Interrupts long operations of other threads; see [`Tables::interrupt`].
    pub fn interrupt(&self) {
        self.shared.tables.interrupt();
    }

    /// Returns whether this is the only reader of the tables, so that dropping it closes them.
    #[must_use]
    pub fn is_last(&self) -> bool {
        Arc::strong_count(&self.shared) == 1
    }

    /// Checks that all background writes of the tables have succeeded; see [`Tables::sound`].
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn check_health(&self) -> Result<(), TablesError> {
        self.shared.tables.sound()
    }

    /// Returns the underlying tables.
    #[must_use]
    pub fn tables(&self) -> &T {
        &self.shared.tables
    }

    /// Returns the approximate size of the tables.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.shared.tables.size()
    }
}

/// Tries `read` as a quick read, which may use the read cache but is cancelled after a small amount of work. If it is
/// cancelled, runs it again without a limit.
fn quick_then_unlimited<R>(read: impl Fn(StillWanted<'_>) -> Result<R, ReadError>) -> Result<R, ReadError> {
    match read(&|| false) {
        Err(ReadError::Failed(TablesError::Unwanted)) => read(&|| true),
        found => found,
    }
}

/// Reads a range at a revision.
type ReadRange<'a> = dyn FnMut(&Range, i64) -> Result<RangeReply, TablesError> + 'a;

/// Evaluates a read-only transaction. Also returns the oldest revision that it has read.
fn evaluate<T: Tables>(
    view: &ReadView<'_, T>,
    txn: &Txn,
    compacted: i64,
    read: &mut ReadRange<'_>,
) -> Result<(TxnReply, i64), ReadError> {
    assert!(
        txn.is_read_only(),
        "a transaction that could write must not be evaluated as a read"
    );
    let mut path = Vec::new();
    view.path(txn, &mut path)?;
    let oldest = check_ranges(txn, view.now, compacted, &mut path.clone().into_iter())?;
    Ok((
        evaluate_branch(view, txn, compacted, &mut path.into_iter(), read)?,
        oldest,
    ))
}

fn evaluate_branch<T: Tables>(
    view: &ReadView<'_, T>,
    txn: &Txn,
    compacted: i64,
    path: &mut std::vec::IntoIter<bool>,
    read: &mut ReadRange<'_>,
) -> Result<TxnReply, ReadError> {
    let succeeded = next(path);
    let mut responses = Vec::new();
    for op in txn.branch(succeeded) {
        let result = match op {
            Op::Range(range) => OpResult::Range(read(range, range.read_revision(view.now, compacted)?)?),
            Op::Txn(nested) => OpResult::Txn(evaluate_branch(view, nested, compacted, path, read)?),
            Op::Put(_) | Op::DeleteRange(_) => unreachable!("the transaction only reads"),
        };
        responses.push(OpReply {
            revision: Revision(view.now),
            result,
        });
    }
    Ok(TxnReply { succeeded, responses })
}

/// Makes changes durable while others are applied. Clones are cheap.
pub struct Flusher<T: Tables> {
    shared: Arc<SharedState<T>>,
}

impl<T: Tables> Clone for Flusher<T> {
    fn clone(&self) -> Flusher<T> {
        Flusher {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<T: Tables> Flusher<T> {
    pub(super) fn new(shared: Arc<SharedState<T>>) -> Flusher<T> {
        Flusher { shared }
    }

    /// Makes everything durable that was applied before the call. Returns the last durable slot.
    ///
    /// # Errors
    /// Returns a [`TablesError`], after which the node must stop.
    pub fn flush(&self) -> Result<Slot, TablesError> {
        self.shared.flush()
    }

    /// Returns the last slot that an explicit flush has made durable.
    #[must_use]
    pub fn flushed(&self) -> Slot {
        self.shared.flushed()
    }

    /// Returns whether to flush now, because the unflushed changes use more than their share of the [memory
    /// budget](crate::memory).
    #[must_use]
    pub fn is_over_budget(&self) -> bool {
        self.shared.tables.is_over_budget()
    }

    /// Returns the approximate size of changes since the last flush.
    #[must_use]
    pub fn unflushed_bytes(&self) -> u64 {
        self.shared.unflushed()
    }
}
