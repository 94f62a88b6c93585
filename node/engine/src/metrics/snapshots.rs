//! Snapshots sent to peers and received from them.

use prometheus::{IntCounter, IntGauge, Registry};

use super::{gauge, registered};

/// Counts sent and received snapshots.
#[derive(Clone)]
pub struct SnapshotMetrics {
    /// The number of snapshots being served.
    pub serving: IntGauge,
    /// The bytes of snapshot chunks read for peers.
    pub served_bytes: IntCounter,
    /// The bytes of snapshot chunks received from peers.
    pub received_bytes: IntCounter,
}

impl SnapshotMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> SnapshotMetrics {
        let counter = |name: &str, help: &str| registered(registry, IntCounter::new(name, help));
        SnapshotMetrics {
            serving: gauge(
                registry,
                "synod_snapshots_serving",
                "Snapshots currently being sent to peers.",
            ),
            served_bytes: counter("synod_snapshot_served_bytes_total", "Snapshot bytes sent to peers."),
            received_bytes: counter(
                "synod_snapshot_received_bytes_total",
                "Snapshot bytes received from peers.",
            ),
        }
    }
}
