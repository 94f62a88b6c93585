//! The trade-off of local reads for each keyspace and region: how much faster reads get, and how much slower writes.

use client::survey::cluster_status::ClusterStatus;
use client::survey::reads::trade_offs;
use quorum::NodeId;
use quorum::latency::RoundTrips;
use quorum::local_reads::ReadModeComparison;
use serde::Serialize;
use settings::keyspace::DEFAULT;

use super::prediction::INFINITE_ROUND_TRIP;
use crate::http::AdminState;

/// The read mode of a keyspace, and its predicted latencies.
#[derive(Serialize)]
pub(super) struct ReadLatencies {
    keyspace: String,
    /// Whether local reads are enabled.
    everywhere: bool,
    /// The write rate of all clients, for which the latencies are predicted.
    writes_per_second: f64,
    /// The latencies by region in microseconds; empty without a leader.
    regions: Vec<ReadModeComparison>,
}

/// Returns the predictions for all keyspaces that this node serves, `default` first, without the nodes in `down`.
pub(super) fn list(admin_state: &AdminState, live: &ClusterStatus, down: &[NodeId]) -> Vec<ReadLatencies> {
    // A member that is infinitely far away is in no quorum, and no write waits for it.
    let (mut round_trips, members) = (live.round_trips(), live.newest().members());
    for to in members.iter().filter(|member| down.contains(&member.node)) {
        for from in members.iter().filter(|member| member.node != to.node) {
            round_trips.record(from, to, INFINITE_ROUND_TRIP);
        }
    }
    let round_trips = &round_trips;

    let others = admin_state
        .others
        .as_ref()
        .map(|others| others.list())
        .unwrap_or_default();
    let others = others.into_iter().filter_map(|other| {
        Some(ReadLatencies::of(
            &other.name,
            &other.entry.ok()?.admin_state,
            round_trips,
        ))
    });
    std::iter::once(ReadLatencies::of(DEFAULT, admin_state, round_trips))
        .chain(others)
        .collect()
}

impl ReadLatencies {
    fn of(keyspace: &str, admin_state: &AdminState, round_trips: &RoundTrips) -> ReadLatencies {
        let (status, writes_per_second) = (
            admin_state.requests.status(),
            admin_state.recent.summary().writes_per_second,
        );
        let planned = status.reads.planned(writes_per_second, None);
        let mut regions = trade_offs(&status, &planned, round_trips).unwrap_or_default();
        for region in &mut regions {
            if region
                .at_leader
                .is_some_and(|latency| latency.write >= INFINITE_ROUND_TRIP / 2)
            {
                (region.at_leader, region.everywhere) = (None, None);
            }
        }
        ReadLatencies {
            keyspace: keyspace.to_owned(),
            everywhere: status.reads.everywhere,
            writes_per_second,
            regions,
        }
    }
}
