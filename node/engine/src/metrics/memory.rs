//! The node's memory budget and its use.

use prometheus::{IntGauge, IntGaugeVec, Registry};
use storage::memory::MemoryUsage;

use super::{gauge, gauges};

/// The gauges of the memory budget, which exist once per node.
pub(crate) struct MemoryMetrics {
    limit: IntGauge,
    budget: IntGauge,
    used: IntGaugeVec,
}

impl MemoryMetrics {
    pub(crate) fn new(registry: &Registry) -> MemoryMetrics {
        MemoryMetrics {
            limit: gauge(
                registry,
                "synod_memory_limit_bytes",
                "Memory that the process may use: the limit of its cgroup, or the physical memory.",
            ),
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

    pub(crate) fn update(&self, usage: &MemoryUsage, limit: u64) {
        self.limit.set(limit.cast_signed());
        self.budget.set(usage.budget.cast_signed());
        for (kind, bytes) in [
            ("block_cache", usage.block_cache),
            ("write_buffer", usage.write_buffers),
            ("key_cache", usage.key_caches),
            ("watch_history", usage.watch_history),
            ("log_cache", usage.log_caches),
            ("in_flight", usage.in_flight),
            ("overhead", usage.overhead),
        ] {
            self.used.with_label_values(&[kind]).set(bytes.cast_signed());
        }
    }
}
