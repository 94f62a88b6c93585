//! Metrics for the scrub.

use prometheus::{IntCounterVec, IntGauge, Registry};

use super::{counters, gauge};

/// Counts the bytes that the scrub has verified and the faults that it has found.
#[derive(Clone)]
pub struct ScrubMetrics {
    /// Bytes that were read and verified.
    pub bytes: IntCounterVec,
    /// The number of faults found.
    pub faults: IntCounterVec,
    /// When the last pass ended.
    pub last_pass: IntGauge,
}

impl ScrubMetrics {
    /// Registers the metrics. The counters are exported with the value 0 from the start, so that Prometheus sees their
    /// first increase.
    #[must_use]
    pub fn new(registry: &Registry) -> ScrubMetrics {
        let metrics = ScrubMetrics {
            bytes: counters(
                registry,
                "synod_scrub_bytes_total",
                "Bytes on the disk that were read and verified in the background.",
                &["store"],
            ),
            faults: counters(
                registry,
                "synod_scrub_faults_total",
                "Corruption found by the scrub, including corruption that made the previous process exit.",
                &["store"],
            ),
            last_pass: gauge(
                registry,
                "synod_scrub_last_pass_timestamp_seconds",
                "When the last scrub pass completed without finding damage; 0 if none has since the start.",
            ),
        };
        for store in ["journal", "state"] {
            metrics.bytes.with_label_values(&[store]);
            metrics.faults.with_label_values(&[store]);
        }
        metrics
    }
}
