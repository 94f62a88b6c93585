//! What reads at every node would save a running log, and what its writes would pay.

use std::time::Duration;

use quorum::everywhere::{Everywhere, Trade};
use quorum::latency::RoundTrips;
use quorum::{Configuration, NodeId};
use status::{NodeStatus, Summary};

use super::get::get;
use super::live::Live;

/// For each region, with the present members and leader; `None` without a leader.
#[must_use]
pub fn trades(status: &NodeStatus, planned: &Everywhere, round_trips: &RoundTrips) -> Option<Vec<Trade>> {
    let configuration = Configuration::new(status.newest()?.configuration.clone()).ok()?;
    let leader = configuration.member(NodeId(status.leader?))?;
    Some(planned.trades(&configuration, leader, round_trips, status.reads.leases))
}

/// The writes of all clients in the last minute, as the first node that answers has counted them.
#[must_use]
pub fn writes_per_second(live: &Live, timeout: Duration) -> Option<f64> {
    live.nodes.iter().find_map(|(endpoint, _)| {
        let summary: Summary = serde_json::from_str(&get(endpoint, "/v1/status", timeout).ok()?).ok()?;
        Some(summary.writes_per_second)
    })
}
