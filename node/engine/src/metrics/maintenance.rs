//! Metrics for maintenance permits.

use std::time::Duration;

use prometheus::{IntGauge, IntGaugeVec, Registry};
use storage::machine::{MaintenancePermits, PermitKind};

use super::{gauge, gauges};

/// Gauges for the cluster's maintenance permits, and for the longest time that this node has kept a permit request
/// waiting.
pub struct MaintenanceMetrics {
    permits: IntGaugeVec,
    wait: IntGauge,
}

impl MaintenanceMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> MaintenanceMetrics {
        MaintenanceMetrics {
            permits: gauges(
                registry,
                "synod_leaves",
                "Maintenance permits by kind: granted, taken (the node is stopping), or forced (without a quorum check).",
                &["kind"],
            ),
            wait: gauge(
                registry,
                "synod_leave_wait_seconds",
                "How long this node has been rejecting a node's requests for a maintenance permit; 0 if none is waiting.",
            ),
        }
    }

    /// Updates the gauges from the current permits and the longest wait.
    pub fn update(&self, permits: &MaintenancePermits, wait: Duration) {
        for kind in PermitKind::ALL {
            let count = permits.nodes.values().filter(|permit| permit.kind == kind).count();
            let gauge = self.permits.with_label_values(&[kind.name()]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        self.wait.set(i64::try_from(wait.as_secs()).unwrap_or(i64::MAX));
    }
}
