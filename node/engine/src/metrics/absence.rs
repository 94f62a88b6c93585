//! Leaves of absence.

use std::time::Duration;

use prometheus::{IntGauge, IntGaugeVec, Registry};
use storage::machine::{LeaveKind, Leaves};

use super::{gauge, gauges};

/// The leaves of the cluster, and the nodes that wait for one here.
pub struct AbsenceMetrics {
    leaves: IntGaugeVec,
    wait: IntGauge,
}

impl AbsenceMetrics {
    /// Registers them.
    #[must_use]
    pub fn new(registry: &Registry) -> AbsenceMetrics {
        AbsenceMetrics {
            leaves: gauges(
                registry,
                "synod_leaves",
                "Nodes on leave of absence: granted, taken by a node that stops, or forced without regard to the quorums.",
                &["kind"],
            ),
            wait: gauge(
                registry,
                "synod_leave_wait_seconds",
                "How long a node has been asking this one for leave in vain; 0 if none is.",
            ),
        }
    }

    /// Sets them from the list, and from the longest wait.
    pub fn update(&self, leaves: &Leaves, wait: Duration) {
        for kind in LeaveKind::ALL {
            let count = leaves.nodes.values().filter(|leave| leave.kind == kind).count();
            let gauge = self.leaves.with_label_values(&[kind.name()]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        self.wait.set(i64::try_from(wait.as_secs()).unwrap_or(i64::MAX));
    }
}
