//! The queue of messages for one client.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use super::deferred::DeferredRevision;
use super::event::EventBatch;

/// The ordered queue of messages for one client. The size of its events is bounded: a watch whose events do not fit
/// receives them later.
#[derive(Default)]
pub struct Mailbox {
    inner: Mutex<MailboxState>,
}

#[derive(Default)]
struct MailboxState {
    /// The items, each with its part of `bytes`.
    messages: VecDeque<(MailboxItem, usize)>,
    /// The total size of the queued events, in bytes.
    bytes: usize,
    /// The highest revision of any message so far.
    revision: i64,
    /// Whether some events did not fit, so that the hub must be notified when there is space again.
    more: bool,
    closed: Option<CloseReason>,
    waker: Option<Waker>,
}

/// An entry of a mailbox.
pub enum MailboxItem {
    /// A message that is in memory.
    Message(WatchMessage),
    /// A message whose events must be read while it is sent.
    Deferred(Box<DeferredRevision>),
}

/// One message to a client.
#[derive(Clone, Debug)]
pub struct WatchMessage {
    /// The revision that the message reports to the client. It is never lower than in an earlier message of the same
    /// stream.
    pub revision: i64,
    /// The content of the message.
    pub told: WatchPayload,
}

/// The content of a message to a client.
#[derive(Clone, Debug)]
pub enum WatchPayload {
    /// The watch with this id was created.
    Created(i64),
    /// A watch was rejected.
    Refused(WatchError),
    /// The watch with this id was cancelled by its client.
    Cancelled(i64),
    /// A watch has ended because its next events are compacted.
    Compacted {
        /// The watch id.
        watch: i64,
        /// The oldest revision at which a watch can begin.
        revision: i64,
    },
    /// Keys have changed.
    Events {
        /// The watch id.
        watch: i64,
        /// The changes.
        events: Arc<EventBatch>,
        /// Whether the watch requested the previous versions.
        previous: bool,
        /// Whether the client accepts fragments of a revision.
        fragment: bool,
    },
    /// A progress notification at the message's revision, for one watch or for all of the client's watches.
    Progress(Option<i64>),
}

/// The reason why a watch was rejected.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum WatchError {
    /// The key range is empty.
    EmptyRange,
    /// The client already has a watch with that id.
    Duplicate,
    /// The start revision is negative.
    Compacted,
    /// The client, or all clients together, have the maximum number of watches.
    TooMany,
    /// The client has no permission to read the keys.
    Denied,
}

/// The reason why a stream was closed.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum CloseReason {
    /// The node is shutting down.
    Stopping,
    /// The node knows no leader, and the client requires one.
    NoLeader,
}

/// A message taken from a mailbox.
#[derive(Clone, Debug)]
pub struct MailboxDelivery {
    /// The message.
    pub letter: WatchMessage,
    /// Whether the mailbox has space again for events that did not fit. If so, the caller must notify the hub.
    pub room: bool,
}

impl Mailbox {
    /// Adds a message, even beyond the size limit. Appends the waiting task, if any, to `wakes`.
    pub(super) fn put(&self, revision: i64, told: WatchPayload, wakes: &mut Vec<Waker>) {
        let bytes = match &told {
            WatchPayload::Events { events, .. } => events.size,
            _ => 0,
        };
        self.put_item(MailboxItem::Message(WatchMessage { revision, told }), bytes, wakes);
    }

    /// Like [`put`](Mailbox::put), for an item that takes up `bytes` of the size limit.
    pub(super) fn put_item(&self, mut item: MailboxItem, bytes: usize, wakes: &mut Vec<Waker>) {
        let revision = match &mut item {
            MailboxItem::Message(message) => &mut message.revision,
            MailboxItem::Deferred(deferred) => &mut deferred.header_revision,
        };
        let mut inner = self.inner();
        inner.revision = inner.revision.max(*revision);
        *revision = inner.revision;
        inner.bytes += bytes;
        inner.messages.push_back((item, bytes));
        wakes.extend(inner.waker.take());
    }

    /// Returns whether `bytes` of events fit. Any size fits into a mailbox without events. After a `false` result,
    /// `poll` tells the client's task when there is space again.
    pub(super) fn has_space(&self, bytes: usize, most: usize) -> bool {
        let mut inner = self.inner();
        let fits = inner.bytes == 0 || inner.bytes + bytes <= most;
        inner.more |= !fits;
        fits
    }

    /// Returns the highest revision sent.
    pub(super) fn revision(&self) -> i64 {
        self.inner().revision
    }

    pub(super) fn close(&self, why: CloseReason, wakes: &mut Vec<Waker>) {
        let mut inner = self.inner();
        inner.closed.get_or_insert(why);
        inner.messages.clear();
        wakes.extend(inner.waker.take());
    }

    /// Polls for the next message. A deferred revision is read at once, whatever its size, and the stream is closed if
    /// that fails. To stay within a memory budget, use [`poll_item`](Mailbox::poll_item).
    ///
    /// # Errors
    /// Returns the [`CloseReason`] once the stream is closed.
    pub fn poll(&self, context: &mut Context<'_>) -> Poll<Result<MailboxDelivery, CloseReason>> {
        let (item, room) = ready!(self.poll_item(context))?;
        let letter = match item {
            MailboxItem::Message(message) => message,
            MailboxItem::Deferred(deferred) => deferred
                .read_all()
                .map_err(|_| *self.inner().closed.get_or_insert(CloseReason::Stopping))?,
        };
        Poll::Ready(Ok(MailboxDelivery { letter, room }))
    }

    /// Polls for the next item. The flag has the meaning of [`MailboxDelivery::room`].
    ///
    /// # Errors
    /// Returns the [`CloseReason`] once the stream is closed.
    pub fn poll_item(&self, context: &mut Context<'_>) -> Poll<Result<(MailboxItem, bool), CloseReason>> {
        let mut inner = self.inner();
        if let Some(why) = inner.closed {
            return Poll::Ready(Err(why));
        }
        let Some((item, bytes)) = inner.messages.pop_front() else {
            inner.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        inner.bytes -= bytes;
        // Report space only when the mailbox is empty, so that the next events are fetched in large chunks.
        let room = inner.more && inner.bytes == 0;
        inner.more &= !room;
        Poll::Ready(Ok((item, room)))
    }

    /// Returns the queued events of the watches that ask for previous versions.
    #[cfg(test)]
    pub(super) fn events_with_previous(&self) -> Vec<Arc<super::WatchEvent>> {
        let mut found = Vec::new();
        for (item, _) in &self.inner().messages {
            if let MailboxItem::Message(message) = item
                && let WatchPayload::Events {
                    events, previous: true, ..
                } = &message.told
            {
                found.extend_from_slice(&events.list);
            }
        }
        found
    }

    fn inner(&self) -> MutexGuard<'_, MailboxState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
