//! Estimates the effect of local reads on a running keyspace: how much faster its reads and how much slower its writes
//! would be.

use std::time::Duration;

use quorum::Configuration;
use quorum::latency::RoundTrips;
use quorum::local_reads::{LocalReadModel, ReadModeComparison};
use status::{NodeStatus, RequestSummary};

use super::cluster_status::ClusterStatus;
use crate::admin_http::get;

/// Compares both read modes for clients in each region, given the current members and leader. Returns `None` if there
/// is no leader.
#[must_use]
pub fn trade_offs(
    status: &NodeStatus,
    planned: &LocalReadModel,
    round_trips: &RoundTrips,
) -> Option<Vec<ReadModeComparison>> {
    let configuration = Configuration::new(status.newest()?.configuration.clone()).ok()?;
    let leader = configuration.member(status.leader?)?;
    Some(planned.compare_read_modes(&configuration, leader, round_trips, status.reads.leases))
}

/// Returns the write rate of all clients over the last minute, as counted by the first node that responds.
#[must_use]
pub fn writes_per_second(live: &ClusterStatus, timeout: Duration) -> Option<f64> {
    live.nodes.iter().find_map(|(endpoint, _)| {
        let summary: RequestSummary = serde_json::from_str(&get(endpoint, "/v1/status", timeout).ok()?).ok()?;
        Some(summary.writes_per_second)
    })
}
