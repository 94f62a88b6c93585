//! Shows the comparator the messages that copy log entries between replicas, and stores its record before the journal
//! stores those entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use paxos::Value;
use paxos::effect::Write;
use paxos::message::Promise;
use paxos::wire::{Envelope, Message};
use storage::journal::Journal;
use tracing::warn;

use super::LogComparison;

impl LogComparison {
    /// C16, C18: makes `journal` store the origin of entries first, so that no crash can separate the two.
    pub fn attach_to(self: &Arc<Self>, journal: &Journal) {
        let comparison = self.clone();
        journal.set_pre_commit_hook(move || {
            // The log must not stop for this file, and each round of the comparison tries again.
            if comparison.is_save_due.swap(false, Ordering::SeqCst)
                && let Err(error) = comparison.save()
            {
                warn!(%error, "failed to store the origin of log entries, will retry");
            }
        });
    }

    /// Records the origin of the entries in a peer's message. Returns `false` for a request that the core must not
    /// answer (C14), whose sender then tries its next peer. `alpha` is the log's window.
    pub(crate) fn admit(&self, envelope: &Envelope, alpha: u64) -> bool {
        let peer = envelope.from.node;
        match &envelope.message {
            Message::Fetch(fetch) => return !self.comparator().withholds_entry(peer, fetch.from.0),
            Message::Chosen(page) if page.values.iter().any(has_content) => {
                let slots = page.from.0..=page.from.0.saturating_add(page.values.len() as u64 - 1);
                let must_save = self.comparator().on_fetched(peer, slots, page.chosen.0);
                self.is_save_due.fetch_or(must_save, Ordering::SeqCst);
            }
            Message::Promise(promise) => self.record_promise(promise, alpha),
            _ => {}
        }
        true
    }

    /// Records the promises that are sent after these writes, which the journal has yet to get.
    pub(crate) fn record_writes(&self, writes: &[Write], alpha: u64) {
        for envelope in writes.iter().flat_map(|write| &write.then) {
            if let Message::Promise(promise) = &envelope.message {
                self.record_promise(promise, alpha);
            }
        }
    }

    fn record_promise(&self, promise: &Promise, alpha: u64) {
        let last_vote = promise.votes.iter().rfind(|vote| has_content(&vote.value));
        let chosen = promise.chosen.0.max(promise.from.0.saturating_sub(1));
        let must_save = self
            .comparator()
            .on_promise(last_vote.map(|vote| vote.slot.0), chosen.saturating_add(alpha));
        self.is_save_due.fetch_or(must_save, Ordering::SeqCst);
    }
}

/// Returns whether `value` has anything that could be wrong.
fn has_content(value: &Value) -> bool {
    *value != Value::Noop
}
