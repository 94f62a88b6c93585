//! Figures of the last minute.

use serde::{Deserialize, Serialize};

/// The four figures in dashboards, `/v1/status` and the load generator, and the writes of all clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// Successful requests per second.
    pub throughput_rps: f64,
    /// From proposal to application at this node; null without proposals.
    pub consensus_latency_ms: Option<Quantiles>,
    /// Refused proposals as a share of all, 0 to 1.
    pub proposal_rejection_rate: f64,
    /// Requests without a failure of the service, in percent; 100 without requests.
    pub availability_pct: f64,
    /// Revisions per second: successful writes of all clients of the log, whichever node they asked.
    #[serde(default)]
    pub writes_per_second: f64,
}

/// Quantiles in milliseconds, as upper bounds of histogram buckets.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Quantiles {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
}
