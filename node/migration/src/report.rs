//! How a migration reports to its caller.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Instant;

use parking_lot::Mutex;
use serde_json::{Value, json};
use storage::machine::Mirror;

use super::replicator::Replicator;

/// Receives the messages of a migration.
pub trait Reporter: Sync {
    /// Reports a status line. `fields` is a JSON object with the figures in `text`.
    fn line_with(&self, label: &str, text: &str, fields: Value);

    /// Reports a status line without figures.
    fn line(&self, label: &str, text: &str) {
        self.line_with(label, text, json!({}));
    }

    /// Reports a diagnostic message, which is not part of the result.
    fn note(&self, text: &str);

    /// Reports that a cutover has stopped the old etcd's writes.
    fn on_fenced(&self);

    /// Creates the display for the progress of the replication.
    fn start_progress(&self) -> Box<dyn ProgressDisplay>;

    /// Returns whether the messages have lost their reader. That ends a migration that only replicates.
    fn is_closed(&self) -> bool;
}

/// Shows the progress of the replication.
pub trait ProgressDisplay {
    /// Receives the progress after every step.
    fn show(&mut self, progress: &Progress<'_>);

    /// Clears the display, so that other output can follow.
    fn clear(&mut self);
}

/// The progress of the replication.
pub struct Progress<'a> {
    /// The name of the keyspace.
    pub keyspace: &'a str,
    /// The mirror's state.
    pub mirror: &'a Mirror,
    /// The mirror's revision.
    pub revision: i64,
    /// The old etcd's newest known revision.
    pub source_revision: i64,
    /// The number of keys in the old etcd.
    pub source_keys: u64,
    /// The error that blocks replication, and when it began.
    pub last_error: Option<&'a (String, Instant)>,
    /// The clients that have recently contacted the keyspace.
    pub clients: &'a BTreeSet<IpAddr>,
}

/// Passes a replicator's progress to a display.
pub(super) struct ProgressPublisher<'a> {
    pub(super) display: Box<dyn ProgressDisplay>,
    /// The recent clients of the keyspace. Another thread updates the set.
    pub(super) clients: &'a Mutex<BTreeSet<IpAddr>>,
}

impl ProgressPublisher<'_> {
    pub(super) fn show(&mut self, follower: &Replicator<'_>) {
        self.display.show(&Progress {
            keyspace: follower.sender.name,
            mirror: &follower.mirror,
            revision: follower.revision,
            source_revision: follower.source_revision,
            source_keys: follower.rounds.total,
            last_error: follower.last_error.as_ref(),
            clients: &self.clients.lock(),
        });
    }
}

/// The maximum number of clients to list.
const MAX_LISTED_CLIENTS: usize = 12;

/// Formats a list of clients, and abbreviates a long one.
#[must_use]
pub fn format_clients(clients: &BTreeSet<IpAddr>) -> String {
    let mut named: Vec<String> = clients
        .iter()
        .take(MAX_LISTED_CLIENTS)
        .map(ToString::to_string)
        .collect();
    named.extend(
        (clients.len() > MAX_LISTED_CLIENTS).then(|| format!("and {} more", clients.len() - MAX_LISTED_CLIENTS)),
    );
    named.join(", ")
}
