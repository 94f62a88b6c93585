//! The history of watches, leases and locks, and its checks.
//!
//! Together the watchers see every event of the store, so each is compared with the others, and all with the responses
//! to writers. When any client detects the end of a lease, its full TTL must have passed on its holder's clock. A lock
//! is held for a range of revisions: from its acquisition to the deletion of its key.

mod audience;
mod leases;
mod locks;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::key_history::{KeyHistory, Violation};
use crate::wire::lease::Held;
use crate::wire::{Entry, Heard, Interest};
use audience::Audience;
use leases::Leases;
use locks::Locks;

/// The prefix of the keys that are attached to a lease.
pub(crate) const LEASED: &str = "leased/";

/// One change, as a watcher receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) revision: i64,
    pub(crate) key: String,
    /// The new content, or `None` if the key was deleted.
    pub(crate) put: Option<Kept>,
    /// The previous content, if the watcher requested it.
    pub(crate) previous: Option<Kept>,
}

/// The content of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Kept {
    pub(crate) values: Vec<u64>,
    pub(crate) created: i64,
    pub(crate) modified: i64,
    pub(crate) version: i64,
}

/// The recorded watch events, leases and lock acquisitions of a round.
pub(crate) struct WatchHistory {
    history: Arc<KeyHistory>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    audience: Audience,
    leases: Leases,
    locks: Locks,
    /// The final revision. Watchers stop once they have all events up to it.
    end: Option<i64>,
    counts: BTreeMap<&'static str, u64>,
}

impl WatchHistory {
    pub(crate) fn new(history: Arc<KeyHistory>) -> WatchHistory {
        WatchHistory {
            history,
            inner: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a normal event, because a run in which nothing happens proves nothing.
    pub(crate) fn count(&self, what: &'static str) {
        *self.lock().counts.entry(what).or_default() += 1;
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.lock().counts.clone()
    }

    fn accuse(&self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict {
            self.history.accuse(violation);
        }
    }

    /// Adds a watcher and returns its number.
    pub(crate) fn joins(&self, interest: Interest) -> usize {
        self.lock().audience.joins(interest)
    }

    /// Returns the revision from which a watcher must continue, or `None` if it has all events.
    pub(crate) fn next(&self, watcher: usize) -> Option<i64> {
        let inner = self.lock();
        let known = inner.audience.known(watcher);
        inner.end.is_none_or(|end| known < end).then_some(known + 1)
    }

    /// Records and checks a response that a watcher has received from a node.
    pub(crate) fn hears(&self, watcher: usize, node: u64, heard: &Heard) {
        let now = Instant::now();
        let mut inner = self.lock();
        let mut verdict = inner.audience.hears(watcher, node, heard);
        if let Heard::Events(events) = heard {
            *inner.counts.entry("events told").or_default() += events.len() as u64;
            let gone = events.iter().filter(|event| event.put.is_none());
            for lease in gone.filter_map(|event| event.key.strip_prefix(LEASED)?.parse().ok()) {
                verdict = verdict.and(inner.leases.ended(lease, now, "its key was deleted"));
            }
        }
        drop(inner);
        self.accuse(verdict);
    }

    /// Records that a lease was confirmed for `seconds`, counted from `asked`.
    pub(crate) fn promised(&self, lease: i64, asked: Instant, seconds: i64) {
        let verdict = self.lock().leases.promised(lease, asked, seconds);
        self.accuse(verdict);
    }

    /// Records that a client is about to revoke its lease, which may then end at any time.
    pub(crate) fn revokes(&self, lease: i64) {
        self.lock().leases.revokes(lease);
    }

    /// Records that a client has learned that its lease no longer exists.
    pub(crate) fn ended(&self, lease: i64, sign: &str) {
        let verdict = self.lock().leases.ended(lease, Instant::now(), sign);
        self.accuse(verdict);
    }

    /// Checks whether the key of an ended lease was still found.
    pub(crate) fn finds_key(&self, lease: i64, found: bool) {
        self.accuse(leases::without_key(lease, found));
    }

    /// Records that a client has acquired the lock.
    pub(crate) fn holds(&self, held: Held) {
        self.lock().locks.holds(held);
    }

    /// Sets the last revision for which there are events.
    pub(crate) fn ends_at(&self, revision: i64) {
        self.lock().end = Some(revision);
    }

    /// Runs the final checks against the store's `content`, after all watchers have received all events.
    pub(crate) fn judge(&self, content: &[(String, Entry)]) {
        let inner = self.lock();
        let verdicts = [
            inner.audience.judge(content, &self.history.acknowledged()),
            inner.locks.judge(&inner.audience.events),
        ];
        drop(inner);
        verdicts.into_iter().for_each(|verdict| self.accuse(verdict));
    }
}
