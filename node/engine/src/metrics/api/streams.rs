//! Metrics for long-lived client streams.

use prometheus::{IntCounter, Registry};

use crate::metrics::counters;

/// Counts streams as they open and close. Cheap to clone.
#[derive(Clone)]
pub struct StreamMetrics {
    watches: [IntCounter; 2],
    keep_alives: [IntCounter; 2],
}

/// A guard that counts a stream as open until it is dropped.
pub struct StreamGuard {
    closed: IntCounter,
}

impl StreamMetrics {
    /// Registers the metric.
    #[must_use]
    pub fn new(registry: &Registry) -> StreamMetrics {
        let streams = counters(
            registry,
            "synod_client_streams_total",
            "Client streams opened and closed, by call; the difference is the number of open streams.",
            &["call", "change"],
        );
        let both = |call| ["opened", "closed"].map(|change| streams.with_label_values(&[call, change]));
        StreamMetrics {
            watches: both("watch"),
            keep_alives: both("keep_alive"),
        }
    }

    /// Counts a new watch stream.
    #[must_use]
    pub fn watch(&self) -> StreamGuard {
        open(&self.watches)
    }

    /// Counts a new lease keep-alive stream.
    #[must_use]
    pub fn keep_alive(&self) -> StreamGuard {
        open(&self.keep_alives)
    }
}

fn open([opened, closed]: &[IntCounter; 2]) -> StreamGuard {
    opened.inc();
    StreamGuard { closed: closed.clone() }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.closed.inc();
    }
}
