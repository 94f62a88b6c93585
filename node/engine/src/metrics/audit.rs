//! The metrics of the audit log.

use prometheus::{IntCounter, IntGauge, Registry};

use super::{gauge, registered};

/// The failures of the audit log.
#[derive(Clone)]
pub struct AuditMetrics {
    /// The events that were written nowhere.
    pub dropped: IntCounter,
    /// 1 if the last write to the audit file failed.
    pub file_failing: IntGauge,
}

impl AuditMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> AuditMetrics {
        let dropped = IntCounter::new(
            "synod_audit_events_dropped_total",
            "Audit events that were lost, because the queue was full or no log could be written.",
        );
        AuditMetrics {
            dropped: registered(registry, dropped),
            file_failing: gauge(
                registry,
                "synod_audit_file_failing",
                "Whether the last write to audit.file failed.",
            ),
        }
    }
}
