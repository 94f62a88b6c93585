//! Shows the comparator the messages with which replicas fetch log entries from each other.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use paxos::Value;
use paxos::wire::{Envelope, Message};
use tracing::debug;

use super::LogComparison;

impl LogComparison {
    /// Records the source of fetched entries (C16). Returns `false` for a request that the core must not answer (C14),
    /// whose sender then tries its next peer. Must be called within the tokio runtime.
    pub(crate) fn admit(self: &Arc<Self>, envelope: &Envelope) -> bool {
        let peer = envelope.from.node;
        match &envelope.message {
            Message::Fetch(fetch) => !self.comparator().withholds_entry(peer, fetch.from.0),
            // No-ops have no content that could be wrong.
            Message::Chosen(page) if page.values.iter().any(|value| *value != Value::Noop) => {
                // The range includes the following pages, so that each does not change the record again.
                if self.comparator().on_fetched(peer, page.from.0, page.chosen.0) {
                    self.save_in_background();
                }
                true
            }
            _ => true,
        }
    }

    /// An election may be waiting for the entries, so the driver does not wait for this write.
    fn save_in_background(self: &Arc<Self>) {
        if self.is_save_queued.swap(true, Ordering::SeqCst) {
            return;
        }
        let comparison = self.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(error) = comparison.save() {
                debug!(%error, "failed to store the source of fetched entries, will retry");
            }
        });
    }
}
