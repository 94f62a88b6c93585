//! The leases of clients.

use prometheus::{IntCounter, IntGauge, Registry};

use super::{counters, gauge, registered};

/// Counts leases, their ends and their keep-alives. Cheap to clone.
#[derive(Clone)]
pub struct LeaseMetrics {
    leases: IntGauge,
    expired: IntCounter,
    renewed: IntCounter,
    unknown: IntCounter,
    failed: IntCounter,
}

impl LeaseMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> LeaseMetrics {
        let keep_alives = counters(
            registry,
            "synod_lease_keepalives_total",
            "Keep-alives of this node's clients: renewed, unknown (there is no such lease), or failed (no answer in time).",
            &["result"],
        );
        LeaseMetrics {
            leases: gauge(
                registry,
                "synod_leases",
                "Leases of clients that exist, as this node has applied it.",
            ),
            expired: registered(
                registry,
                IntCounter::new(
                    "synod_leases_expired_total",
                    "Leases that ended without a keep-alive in time; counted by the node that led.",
                ),
            ),
            renewed: keep_alives.with_label_values(&["renewed"]),
            unknown: keep_alives.with_label_values(&["unknown"]),
            failed: keep_alives.with_label_values(&["failed"]),
        }
    }

    /// Sets the number of leases.
    pub fn leases(&self, count: usize) {
        self.leases.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Counts expired leases.
    pub fn expired(&self, count: u64) {
        self.expired.inc_by(count);
    }

    /// Counts a keep-alive of this node's clients by its answer: a time, no lease, or an error.
    pub fn keep_alive<E>(&self, answer: &Result<Option<i64>, E>) {
        let counter = match answer {
            Ok(Some(_)) => &self.renewed,
            Ok(None) => &self.unknown,
            Err(_) => &self.failed,
        };
        counter.inc();
    }
}
