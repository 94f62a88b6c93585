//! Calls with streams that clients keep open.

use prometheus::{IntCounter, Registry};

use crate::metrics::counters;

/// Counts streams as they open and close. Cheap to clone.
#[derive(Clone)]
pub struct StreamMetrics {
    watches: [IntCounter; 2],
    keep_alives: [IntCounter; 2],
}

/// A stream that is open until this is dropped.
pub struct OpenStream {
    closed: IntCounter,
}

impl StreamMetrics {
    /// Registers the metric.
    #[must_use]
    pub fn new(registry: &Registry) -> StreamMetrics {
        let streams = counters(
            registry,
            "synod_client_streams_total",
            "Streams of clients that opened and that closed, by call; the difference is open.",
            &["call", "change"],
        );
        let both = |call| ["opened", "closed"].map(|change| streams.with_label_values(&[call, change]));
        StreamMetrics {
            watches: both("watch"),
            keep_alives: both("keep_alive"),
        }
    }

    /// A client watches.
    #[must_use]
    pub fn watch(&self) -> OpenStream {
        open(&self.watches)
    }

    /// A client keeps leases alive.
    #[must_use]
    pub fn keep_alive(&self) -> OpenStream {
        open(&self.keep_alives)
    }
}

fn open([opened, closed]: &[IntCounter; 2]) -> OpenStream {
    opened.inc();
    OpenStream { closed: closed.clone() }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.closed.inc();
    }
}
