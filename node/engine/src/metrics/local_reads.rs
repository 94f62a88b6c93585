//! Metrics for local reads under read leases.

use std::time::Duration;

use paxos::ReadSource;
use prometheus::{Gauge, IntCounter, Registry};
use status::ReadsStatus;

use super::{counters, registered};

/// Counts the linearizable reads of a log while local reads are enabled.
pub(super) struct LocalReadMetrics {
    itself: IntCounter,
    itself_later: IntCounter,
    leader: IntCounter,
    length: Gauge,
}

impl LocalReadMetrics {
    pub(super) fn new(registry: &Registry) -> LocalReadMetrics {
        let reads = counters(
            registry,
            "synod_linearizable_reads_total",
            "Linearizable reads while local reads are enabled: served locally at once (itself), locally after waiting for a write (itself_later), or through the leader (leader).",
            &["by"],
        );
        let length = Gauge::new(
            "synod_read_lease_seconds",
            "Duration of a read lease, which a write may have to wait out. Reported by the leader while local reads are enabled; otherwise 0.",
        );
        LocalReadMetrics {
            itself: reads.with_label_values(&["itself"]),
            itself_later: reads.with_label_values(&["itself_later"]),
            leader: reads.with_label_values(&["leader"]),
            length: registered(registry, length),
        }
    }

    pub(super) fn count(&self, reads: usize, by: ReadSource) {
        let counter = match by {
            ReadSource::Itself => &self.itself,
            ReadSource::ItselfLater => &self.itself_later,
            ReadSource::Leader => &self.leader,
        };
        counter.inc_by(reads as u64);
    }

    pub(super) fn update(&self, reads: &ReadsStatus) {
        let length = Duration::from_millis(reads.lent_ms.unwrap_or(0));
        self.length.set(length.as_secs_f64());
    }
}
