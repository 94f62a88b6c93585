//! Metrics for client leases.

use prometheus::{IntCounter, IntGauge, Registry};

use super::{counters, gauge, registered};

/// Counts leases, expirations and keep-alives. Cheap to clone.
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
            "Keep-alives of this node's clients: renewed, unknown (no such lease), or failed (timed out).",
            &["result"],
        );
        LeaseMetrics {
            leases: gauge(registry, "synod_leases", "Client leases in this node's applied state."),
            expired: registered(
                registry,
                IntCounter::new(
                    "synod_leases_expired_total",
                    "Leases that expired; counted by the leader at the time.",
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

    /// Counts a keep-alive by its result: renewed, unknown lease, or failed.
    pub fn keep_alive<E>(&self, answer: &Result<Option<i64>, E>) {
        let counter = match answer {
            Ok(Some(_)) => &self.renewed,
            Ok(None) => &self.unknown,
            Err(_) => &self.failed,
        };
        counter.inc();
    }
}
