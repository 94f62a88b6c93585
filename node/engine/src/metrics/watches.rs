//! Metrics for watches and their events.

use prometheus::{IntCounter, IntGauge, Registry};
use storage::machine::watch::WatchStats;

use super::{gauge, registered};

/// Counts the watches of this node's clients. Cheap to clone.
#[derive(Clone)]
pub struct WatchMetrics {
    streams: IntGauge,
    watches: IntGauge,
    behind: IntGauge,
    events: IntCounter,
    passes: IntCounter,
    compacted: IntCounter,
}

impl WatchMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> WatchMetrics {
        let counter = |name: &str, help: &str| registered(registry, IntCounter::new(name, help));
        WatchMetrics {
            streams: gauge(registry, "synod_watch_streams", "Open watch streams."),
            watches: gauge(registry, "synod_watches", "Active watches."),
            behind: gauge(
                registry,
                "synod_watches_behind",
                "Watches that lag behind, because they started at an old revision or their clients read slowly.",
            ),
            events: counter(
                "synod_watch_events_total",
                "Events sent to watches; an event counts for each watch that gets it.",
            ),
            passes: counter(
                "synod_watch_passes_total",
                "Reads of old events from the store for lagging watches.",
            ),
            compacted: counter(
                "synod_watches_compacted_total",
                "Watches cancelled because their next revision was compacted.",
            ),
        }
    }

    /// Updates the metrics from the watch hub's counts, which are totals since the hub started.
    pub fn set(&self, counts: WatchStats) {
        let signed = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        self.streams.set(signed(counts.streams));
        self.watches.set(signed(counts.watches));
        self.behind.set(signed(counts.behind));
        for (counter, total) in [
            (&self.events, counts.events),
            (&self.passes, counts.passes),
            (&self.compacted, counts.compacted),
        ] {
            counter.inc_by(total.saturating_sub(counter.get()));
        }
    }
}
