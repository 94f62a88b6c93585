//! The history of watches, leases and locks, and its checks.
//!
//! Together, the watchers see every event of the store. Each watcher's events are compared with those of the other
//! watchers, and with the responses that the writers received. When any client detects that a lease has ended, the
//! lease's full TTL must have passed on its holder's clock. A lock is held for a range of revisions: from its
//! acquisition to the deletion of its key.

mod leases;
mod locks;
mod watchers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use crate::key_history::{KeyHistory, Violation};
use crate::wire::lease::HeldLock;
use crate::wire::{StoredEntry, WatchSpec, WatchUpdate};
use leases::LeaseHistory;
use locks::LockHistory;
use parking_lot::Mutex;
use watchers::WatcherSet;

/// The prefix of the keys that are attached to a lease.
pub(crate) const LEASED_PREFIX: &str = "leased/";

pub(crate) const LOCK_RETENTION: &str = "a lock is held until it is unlocked or its lease ends";

/// One change, as a watcher receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WatchEvent {
    pub(crate) revision: i64,
    pub(crate) key: String,
    /// The new content, or `None` if the key was deleted.
    pub(crate) put: Option<KeyState>,
    /// The previous content, if the watcher requested it.
    pub(crate) previous: Option<KeyState>,
}

/// The content of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyState {
    pub(crate) values: Vec<u64>,
    pub(crate) created: i64,
    pub(crate) modified: i64,
    pub(crate) version: i64,
}

/// The recorded watch events, leases and lock acquisitions of a round.
pub(crate) struct WatchHistory {
    history: Arc<KeyHistory>,
    inner: Mutex<HistoryState>,
}

#[derive(Default)]
struct HistoryState {
    watchers: WatcherSet,
    leases: LeaseHistory,
    locks: LockHistory,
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

    /// Counts an ordinary occurrence, such as a granted lease. The counts show that the run has actually exercised each
    /// feature.
    pub(crate) fn count(&self, what: &'static str) {
        *self.inner.lock().counts.entry(what).or_default() += 1;
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.inner.lock().counts.clone()
    }

    fn report(&self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict {
            self.history.report_violation(violation);
        }
    }

    /// Adds a watcher and returns its number.
    pub(crate) fn add_watcher(&self, interest: WatchSpec) -> usize {
        self.inner.lock().watchers.add(interest)
    }

    /// Returns the revision from which a watcher must continue, or `None` if it has all events.
    pub(crate) fn next_revision(&self, watcher: usize) -> Option<i64> {
        let inner = self.inner.lock();
        let known = inner.watchers.known(watcher);
        inner.end.is_none_or(|end| known < end).then_some(known + 1)
    }

    /// Records and checks a response that a watcher has received from a node.
    pub(crate) fn on_response(&self, watcher: usize, node: u64, heard: &WatchUpdate) {
        let now = Instant::now();
        let mut inner = self.inner.lock();
        let mut verdict = inner.watchers.receive(watcher, node, heard);
        if let WatchUpdate::Events(events) = heard {
            *inner.counts.entry("events told").or_default() += events.len() as u64;
            let gone = events.iter().filter(|event| event.put.is_none());
            for lease in gone.filter_map(|event| event.key.strip_prefix(LEASED_PREFIX)?.parse().ok()) {
                verdict = verdict.and(inner.leases.ended(lease, now, "its key was deleted"));
            }
        }
        drop(inner);
        self.report(verdict);
    }

    /// Records that a lease was confirmed for `seconds`, counted from `asked`.
    pub(crate) fn on_renewed(&self, lease: i64, asked: Instant, seconds: i64) {
        let verdict = self.inner.lock().leases.on_renewed(lease, asked, seconds);
        self.report(verdict);
    }

    /// Records that a client is about to revoke its lease, which may then end at any time.
    pub(crate) fn on_revoking(&self, lease: i64) {
        self.inner.lock().leases.on_revoking(lease);
    }

    /// Records that a client has learned that its lease no longer exists.
    pub(crate) fn ended(&self, lease: i64, sign: &str) {
        let verdict = self.inner.lock().leases.ended(lease, Instant::now(), sign);
        self.report(verdict);
    }

    /// Reports a violation if a lease's key was `found` after the lease had ended.
    pub(crate) fn on_key_read(&self, lease: i64, found: bool) {
        self.report(leases::check_key_deleted(lease, found));
    }

    /// Records that a client has acquired the lock.
    pub(crate) fn on_acquired(&self, held: HeldLock) {
        self.inner.lock().locks.on_acquired(held);
    }

    /// Reports that the key of a lock has vanished, although its holder has not unlocked it and its lease is alive.
    pub(crate) fn on_lock_lost(&self, held: &HeldLock) {
        let text = format!(
            "{} was acquired at revision {}, and then deleted",
            held.key, held.revision
        );
        self.report(Err(Violation::new(LOCK_RETENTION, text)));
    }

    /// Sets the last revision for which there are events.
    pub(crate) fn set_final_revision(&self, revision: i64) {
        self.inner.lock().end = Some(revision);
    }

    /// Runs the final checks against the store's `content`, after all watchers have received all events.
    pub(crate) fn check(&self, content: &[(String, StoredEntry)]) {
        let inner = self.inner.lock();
        let verdicts = [
            inner.watchers.check(content, &self.history.acknowledged()),
            inner.locks.check(&inner.watchers.events),
        ];
        drop(inner);
        verdicts.into_iter().for_each(|verdict| self.report(verdict));
    }
}
