//! Metrics for large reads.

use prometheus::{IntGauge, Registry};

use crate::metrics::{gauge, gauges};

/// Counts large reads. Cheap to clone.
#[derive(Clone)]
pub struct ReadMetrics {
    waiting: IntGauge,
    running: IntGauge,
    answers: IntGauge,
}

/// A guard that counts a large read as waiting or running until it is dropped.
pub struct LargeReadGuard {
    metrics: ReadMetrics,
    begun: bool,
}

impl ReadMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> ReadMetrics {
        let reads = gauges(
            registry,
            "synod_large_reads",
            "Large ranges, transactions and hashes, by state: waiting for a thread, or running.",
            &["state"],
        );
        ReadMetrics {
            waiting: reads.with_label_values(&["waiting"]),
            running: reads.with_label_values(&["running"]),
            answers: gauge(
                registry,
                "synod_answers_bytes",
                "Bytes of KV responses that are being built, or that clients have not received yet.",
            ),
        }
    }

    /// Returns the gauge of response bytes that clients have not received yet.
    #[must_use]
    pub fn answers(&self) -> IntGauge {
        self.answers.clone()
    }

    /// Counts a read that waits for a thread.
    #[must_use]
    pub fn enter(&self) -> LargeReadGuard {
        self.waiting.inc();
        LargeReadGuard {
            metrics: self.clone(),
            begun: false,
        }
    }
}

impl LargeReadGuard {
    /// Counts the read as running, because it now has a thread.
    pub fn begin(&mut self) {
        self.metrics.waiting.dec();
        self.metrics.running.inc();
        self.begun = true;
    }
}

impl Drop for LargeReadGuard {
    fn drop(&mut self) {
        if self.begun {
            self.metrics.running.dec();
        } else {
            self.metrics.waiting.dec();
        }
    }
}
