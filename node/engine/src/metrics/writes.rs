//! Writes to the store.

use prometheus::{Histogram, HistogramOpts, Registry, exponential_buckets};

use super::registered;

/// Measures the time in which the store accepts a batch of changes: under a millisecond, unless its disk is too slow.
#[must_use]
pub fn store_writes(registry: &Registry) -> Histogram {
    let buckets = exponential_buckets(0.000_1, 2.0, 16).expect("a valid series");
    let options = HistogramOpts::new(
        "synod_store_write_seconds",
        "How long the store takes to accept one batch of changes; long if its disk cannot keep up.",
    );
    registered(registry, Histogram::with_opts(options.buckets(buckets)))
}
