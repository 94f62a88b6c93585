//! The node's memory budget and its use.

use prometheus::{IntGauge, IntGaugeVec, Registry};
use storage::memory::MemoryUsage;

use super::{gauge, gauges};

/// The gauges of the memory budget, which exist once per node.
pub(crate) struct MemoryMetrics {
    budget: IntGauge,
    used: IntGaugeVec,
}

impl MemoryMetrics {
    pub(crate) fn new(registry: &Registry) -> MemoryMetrics {
        MemoryMetrics {
            budget: gauge(
                registry,
                "synod_memory_budget_bytes",
                "Memory budget that all keyspaces of the node share.",
            ),
            used: gauges(
                registry,
                "synod_memory_used_bytes",
                "Used part of the node's memory budget, by kind.",
                &["kind"],
            ),
        }
    }

    pub(crate) fn update(&self, usage: &MemoryUsage) {
        self.budget.set(usage.budget.cast_signed());
        for (kind, bytes) in [
            ("block_cache", usage.block_cache),
            ("write_buffer", usage.write_buffers),
            ("key_cache", usage.key_caches),
            ("watch_history", usage.watch_history),
            ("log_cache", usage.log_caches),
            ("overhead", usage.overhead),
        ] {
            self.used.with_label_values(&[kind]).set(bytes.cast_signed());
        }
    }
}
