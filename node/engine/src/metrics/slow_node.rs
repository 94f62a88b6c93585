//! Metrics for the detection of a slow node.

use std::time::Duration;

use prometheus::{GaugeVec, IntCounter, IntGauge, Opts, Registry};

use super::{gauge, registered};

/// This node's delays, and whether it avoids leadership because of them.
pub(crate) struct SlowNodeMetrics {
    slow: IntGauge,
    delay: GaugeVec,
    transfers: IntCounter,
}

impl SlowNodeMetrics {
    pub(crate) fn new(registry: &Registry) -> SlowNodeMetrics {
        let delay = Opts::new(
            "synod_node_delay_seconds",
            "The delay in at least five of the last six seconds, by cause: sync (of the journal), or cpu (pauses or throttling, per 100 ms).",
        );
        let transfers = IntCounter::new(
            "synod_slow_leader_transfers_total",
            "Leadership transfers, in all keyspaces, that this node made because it was slow.",
        );
        let metrics = SlowNodeMetrics {
            slow: gauge(
                registry,
                "synod_node_slow",
                "1 while this node avoids leadership because it is, or recently was, much slower than a peer.",
            ),
            delay: registered(registry, GaugeVec::new(delay, &["cause"])),
            transfers: registered(registry, transfers),
        };
        metrics.update(false, Duration::ZERO, Duration::ZERO);
        metrics
    }

    pub(crate) fn update(&self, is_slow: bool, sync: Duration, cpu: Duration) {
        self.slow.set(is_slow.into());
        self.delay.with_label_values(&["sync"]).set(sync.as_secs_f64());
        self.delay.with_label_values(&["cpu"]).set(cpu.as_secs_f64());
    }

    pub(crate) fn count_transfer(&self) {
        self.transfers.inc();
    }
}
