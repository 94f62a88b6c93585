//! A node's metrics, for Prometheus.
//!
//! Every module registers its metrics on a given registry. Nothing is global, so several nodes can run in one process.
//! Names, types and labels match `dashboards/` (prefix `synod_`, base units). No label has unbounded cardinality. The
//! scraper adds `cluster`, `region` and `node`.
//!
//! * [`ApiMetrics`]: client requests, and the outcomes of their proposals
//! * [`ConsensusMetrics`]: the core's events
//! * [`CommitTracker`]: the quorum of the last commit
//! * [`NodeGauges`]: the node's status, read at each scrape
//! * [`QuorumGauges`]: fault tolerance, and the expected commit latency
//! * [`LeaseMetrics`]: client leases
//! * [`BackupMetrics`]: continuous backup
//! * [`CanaryMetrics`]: the node's own no-op writes
//! * [`RenewalMetrics`]: certificate reloads
//! * [`openmetrics`]: the OpenMetrics format, for scrapers that request it
//! * [`etcd`]: the same metrics under etcd's names, on the client port
//! * [`keyspaces`]: the metrics of other keyspaces in the node's `/metrics`
//! * [`JournalSyncSum`]: the fsyncs of all keyspaces in one histogram
//! * [`placement`]: the moves of keyspaces to their regions
//! * [`verdict`]: whether each keyspace works, and what it survives
//! * [`GoalMetrics`]: changes of the quorum system for a survival goal
//! * [`GcMetrics`]: old versions removed after compactions
//! * [`store_writes`]: the latency of writes to the store
//! * [`ScrubMetrics`]: data verified in the background, and faults found
//! * [`ThrottleMetrics`]: requests delayed by throttling or a rate limit
//! * [`RecentStats`]: a summary of the last minute
//! * [`WatchMetrics`]: watches and their events
//! * [`SnapshotMetrics`]: snapshots sent and received

mod api;
mod audit;
mod backup;
mod canary;
mod commits;
mod comparison;
mod consensus;
pub mod etcd;
mod gauges;
mod gc;
mod goal;
mod journal_syncs;
pub mod keyspaces;
mod late_voters;
mod leases;
mod local_reads;
mod maintenance;
mod memory;
mod migration;
mod names;
pub mod openmetrics;
pub mod placement;
mod quorums;
mod recent;
mod renewals;
mod scrub;
mod slow_node;
mod snapshots;
mod sums;
mod throttle;
pub mod verdict;
mod watches;
mod writes;

pub use api::{ApiMetrics, ClientOperation, Consistency, ProposalGuard, RequestGuard, ResultCode, StreamGuard};
pub use audit::AuditMetrics;
pub use backup::BackupMetrics;
pub use canary::CanaryMetrics;
pub use commits::{CommitTracker, LastCommit};
pub use consensus::ConsensusMetrics;
pub use gauges::NodeGauges;
pub use gc::GcMetrics;
pub use goal::GoalMetrics;
pub use journal_syncs::JournalSyncSum;
pub use leases::LeaseMetrics;
pub use maintenance::MaintenanceMetrics;
pub(crate) use memory::MemoryMetrics;
pub use quorums::{QuorumAnalyzer, QuorumGauges, QuorumHealth, RoundTripFn};
pub use recent::RecentStats;
pub use renewals::RenewalMetrics;
pub use scrub::ScrubMetrics;
pub(crate) use slow_node::SlowNodeMetrics;
pub use snapshots::SnapshotMetrics;
pub(crate) use throttle::{DelayReason, ThrottleMetrics};
pub use watches::WatchMetrics;
pub use writes::store_writes;

use prometheus::core::Collector;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

/// Histogram bucket bounds in seconds. They are dense in the range of inter-region round trips: a factor of 1.25 apart
/// from 10 to 500 ms.
pub const GEO_BUCKETS: [f64; 28] = [
    0.0005, 0.001, 0.0016, 0.0025, 0.004, 0.0063, 0.01, 0.0125, 0.016, 0.02, 0.025, 0.032, 0.04, 0.05, 0.063, 0.08,
    0.1, 0.125, 0.16, 0.2, 0.25, 0.32, 0.4, 0.5, 0.8, 1.6, 3.2, 10.0,
];

/// Registers a metric and returns it.
///
/// # Panics
/// If a metric of this name is registered already: two modules use the same name.
fn registered<C: Collector + Clone + 'static>(registry: &Registry, collector: Result<C, prometheus::Error>) -> C {
    let collector = collector.expect("the names and labels of a metric are constants that are valid");
    registry
        .register(Box::new(collector.clone()))
        .unwrap_or_else(|error| panic!("cannot register a metric: {error}"));
    collector
}

fn counters(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    registered(registry, IntCounterVec::new(Opts::new(name, help), labels))
}

fn gauges(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    registered(registry, IntGaugeVec::new(Opts::new(name, help), labels))
}

fn gauge(registry: &Registry, name: &str, help: &str) -> IntGauge {
    registered(registry, IntGauge::new(name, help))
}

fn geo_histograms(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> HistogramVec {
    let options = HistogramOpts::new(name, help).buckets(GEO_BUCKETS.to_vec());
    registered(registry, HistogramVec::new(options, labels))
}
