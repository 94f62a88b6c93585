//! Reads at every node.

use std::time::Duration;

use paxos::ServedBy;
use prometheus::{Gauge, IntCounter, Registry};
use status::ReadsStatus;

use super::{counters, registered};

/// Counts the reads of a log while it is read everywhere.
pub(super) struct LendingMetrics {
    itself: IntCounter,
    itself_later: IntCounter,
    leader: IntCounter,
    length: Gauge,
}

impl LendingMetrics {
    pub(super) fn new(registry: &Registry) -> LendingMetrics {
        let reads = counters(
            registry,
            "synod_linearizable_reads_total",
            "Linearizable reads while the keyspace is read everywhere: served by this node at once (itself), after a write has shown \
             (itself_later), or by asking (leader).",
            &["by"],
        );
        let length = Gauge::new(
            "synod_read_lease_seconds",
            "At the leader of a keyspace that is read everywhere: the length of a read lease, for which a write may wait. Otherwise 0.",
        );
        LendingMetrics {
            itself: reads.with_label_values(&["itself"]),
            itself_later: reads.with_label_values(&["itself_later"]),
            leader: reads.with_label_values(&["leader"]),
            length: registered(registry, length),
        }
    }

    pub(super) fn count(&self, reads: usize, by: ServedBy) {
        let counter = match by {
            ServedBy::Itself => &self.itself,
            ServedBy::ItselfLater => &self.itself_later,
            ServedBy::Leader => &self.leader,
        };
        counter.inc_by(reads as u64);
    }

    pub(super) fn update(&self, reads: &ReadsStatus) {
        let length = Duration::from_millis(reads.lent_ms.unwrap_or(0));
        self.length.set(length.as_secs_f64());
    }
}
