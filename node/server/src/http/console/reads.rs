//! The trade-off of local reads for each keyspace and region: how much faster reads get, and how much slower writes.

use quorum::everywhere::ReadModeComparison;
use quorum::latency::RoundTrips;
use serde::Serialize;
use settings::keyspace::DEFAULT;

use crate::http::Pages;

/// The read mode of a keyspace, and its predicted latencies.
#[derive(Serialize)]
pub(super) struct Reads {
    keyspace: String,
    /// Whether local reads are enabled.
    everywhere: bool,
    /// The write rate of all clients, for which the latencies are predicted.
    writes_per_second: f64,
    /// The latencies by region in microseconds; empty without a leader.
    regions: Vec<ReadModeComparison>,
}

/// Returns the predictions for all keyspaces that this node serves, `default` first.
pub(super) fn list(pages: &Pages, round_trips: &RoundTrips) -> Vec<Reads> {
    let others = pages.others.as_ref().map(|others| others.list()).unwrap_or_default();
    let others = others
        .into_iter()
        .filter_map(|other| Some(Reads::of(&other.name, &other.entry.ok()?.shown, round_trips)));
    std::iter::once(Reads::of(DEFAULT, pages, round_trips))
        .chain(others)
        .collect()
}

impl Reads {
    fn of(keyspace: &str, pages: &Pages, round_trips: &RoundTrips) -> Reads {
        let (status, writes_per_second) = (pages.requests.status(), pages.recent.summary().writes_per_second);
        let planned = status.reads.planned(writes_per_second, None);
        Reads {
            keyspace: keyspace.to_owned(),
            everywhere: status.reads.everywhere,
            writes_per_second,
            regions: client::survey::reads::trade_offs(&status, &planned, round_trips).unwrap_or_default(),
        }
    }
}
