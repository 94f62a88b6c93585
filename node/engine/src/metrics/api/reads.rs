//! Long reads.

use prometheus::{IntGauge, Registry};

use crate::metrics::{gauge, gauges};

/// Counts long reads. Cheap to clone.
#[derive(Clone)]
pub struct ReadMetrics {
    waiting: IntGauge,
    running: IntGauge,
    answers: IntGauge,
}

/// A running long read, until this is dropped.
pub struct LongRead {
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
            "Reads of many keys, and transactions and hashes that read much: those that wait for a thread, and those that have one.",
            &["state"],
        );
        ReadMetrics {
            waiting: reads.with_label_values(&["waiting"]),
            running: reads.with_label_values(&["running"]),
            answers: gauge(
                registry,
                "synod_answers_bytes",
                "Bytes of answers to ranges that clients have not taken yet.",
            ),
        }
    }

    /// Bytes of outgoing answers.
    #[must_use]
    pub fn answers(&self) -> IntGauge {
        self.answers.clone()
    }

    /// A read waits for a thread.
    #[must_use]
    pub fn enter(&self) -> LongRead {
        self.waiting.inc();
        LongRead {
            metrics: self.clone(),
            begun: false,
        }
    }
}

impl LongRead {
    /// The read has got a thread.
    pub fn begin(&mut self) {
        self.metrics.waiting.dec();
        self.metrics.running.inc();
        self.begun = true;
    }
}

impl Drop for LongRead {
    fn drop(&mut self) {
        if self.begun {
            self.metrics.running.dec();
        } else {
            self.metrics.waiting.dec();
        }
    }
}
