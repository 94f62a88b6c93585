//! The latency metric for writes to the store.

use prometheus::{Histogram, HistogramOpts, Registry, exponential_buckets};

use super::registered;

/// Registers the histogram of how long the store takes to write a batch of changes. A write takes less than a
/// millisecond unless the disk is too slow.
#[must_use]
pub fn store_writes(registry: &Registry) -> Histogram {
    let buckets = exponential_buckets(0.000_1, 2.0, 16).expect("a valid series");
    let options = HistogramOpts::new(
        "synod_store_write_seconds",
        "Latency of writing one batch of changes to the store; high if the disk cannot keep up.",
    );
    registered(registry, Histogram::with_opts(options.buckets(buckets)))
}
