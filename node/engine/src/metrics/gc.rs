//! Metrics for the garbage collection of old versions after compactions.

use std::time::Duration;

use prometheus::{Histogram, HistogramOpts, IntCounter, Registry};

use super::registered;

/// Bucket bounds in seconds. A collection takes milliseconds in a small store, and minutes in a large one because it
/// pauses often.
const BUCKETS: [f64; 10] = [0.01, 0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 180.0, 600.0, 1800.0];

/// Counts removed versions. Cheap to clone.
#[derive(Clone)]
pub struct GcMetrics {
    removed: IntCounter,
    durations: Histogram,
}

impl GcMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> GcMetrics {
        GcMetrics {
            removed: registered(
                registry,
                IntCounter::new(
                    "synod_swept_versions_total",
                    "Old versions of keys removed after compactions.",
                ),
            ),
            durations: registered(
                registry,
                Histogram::with_opts(
                    HistogramOpts::new(
                        "synod_sweep_duration_seconds",
                        "Duration of the garbage collection after a compaction, including pauses.",
                    )
                    .buckets(BUCKETS.to_vec()),
                ),
            ),
        }
    }

    /// Counts the versions removed in one step.
    pub fn removed(&self, versions: u64) {
        self.removed.inc_by(versions);
    }

    /// Records the duration of a completed collection.
    pub fn finished(&self, took: Duration) {
        self.durations.observe(took.as_secs_f64());
    }
}
