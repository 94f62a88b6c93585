//! The node's memory budget and its use.

use prometheus::{IntGauge, IntGaugeVec, Registry};
use resources::client_memory::CLIENT_MEMORY;
use storage::memory::MemoryUsage;

use super::{gauge, gauges};

/// The gauges of the memory budget, which exist once per node.
pub(crate) struct MemoryMetrics {
    limit: IntGauge,
    budget: IntGauge,
    used: IntGaugeVec,
    client_limit: IntGauge,
    client_used: IntGauge,
    client_buffered: IntGauge,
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
            client_limit: gauge(
                registry,
                "synod_client_memory_limit_bytes",
                "Memory for connections and watches. Watches are rejected at seven eighths of it.",
            ),
            client_used: gauge(
                registry,
                "synod_client_memory_used_bytes",
                "Estimated memory of the open connections and watches.",
            ),
            client_buffered: gauge(
                registry,
                "synod_client_memory_buffered_bytes",
                "Memory of encoded watch events that wait for their clients to read.",
            ),
        }
    }

    pub(crate) fn update(&self, usage: &MemoryUsage, limit: u64) {
        self.limit.set(limit.cast_signed());
        self.budget.set(usage.budget.cast_signed());
        self.client_limit.set(CLIENT_MEMORY.limit().cast_signed());
        self.client_used.set(CLIENT_MEMORY.used().cast_signed());
        self.client_buffered.set(CLIENT_MEMORY.buffered().cast_signed());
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
