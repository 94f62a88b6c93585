//! Request statistics of the last minute.

use serde::{Deserialize, Serialize};

/// The request statistics that dashboards, `/v1/status` and the load generator have in common, plus the write rate of
/// the whole log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RequestSummary {
    /// Successful requests per second.
    pub throughput_rps: f64,
    /// The time from proposing a write until this node has applied it; null if there were no proposals.
    pub consensus_latency_ms: Option<LatencyQuantiles>,
    /// The fraction of proposals that were rejected, from 0 to 1.
    pub proposal_rejection_rate: f64,
    /// The percentage of requests without a service failure; 100 if there were no requests.
    pub availability_pct: f64,
    /// Revisions per second: the successful writes of all clients of the log, on any node.
    #[serde(default)]
    pub writes_per_second: f64,
}

/// Latency quantiles in milliseconds, interpolated within histogram buckets.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LatencyQuantiles {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
}
