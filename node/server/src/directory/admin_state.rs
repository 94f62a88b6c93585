//! The handles through which administrators observe and change one log.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::MethodRouter;
use engine::comparison::LogComparison;
use engine::drain::DrainHandle;
use engine::metrics::{CommitTracker, NodeGauges, QuorumAnalyzer, QuorumGauges, RecentStats};
use engine::requests::RequestHandle;
use engine::throttle::KeyspaceThrottle;
use prometheus::Registry;
use settings::ListenAddresses;

use super::{DrillRecord, OtherKeyspaces, SlowWriteSurvey};
use crate::calls::CallClient;
use crate::node_secrets::NodeSecrets;

/// The shared state of the admin routes of one log.
pub struct AdminState {
    /// Provides the status, and submits requests to the core.
    pub requests: RequestHandle,
    /// The registry of the log's metrics.
    pub registry: Registry,
    /// Updated from the status at every scrape.
    pub gauges: NodeGauges,
    /// Updated from the status and the reachable peers at every scrape.
    pub quorum_gauges: QuorumGauges,
    /// Computes the health of the quorums.
    pub quorums: Arc<QuorumAnalyzer>,
    /// Drains the node.
    pub drain: DrainHandle,
    /// The request statistics of the last minute.
    pub recent: RecentStats,
    /// The number of slots by which the node may lag and still be ready.
    pub ready_lag: u64,
    /// The routes of etcd's individual health checks.
    pub checks: Router,
    /// The timeout for requests to the core, such as a configuration change.
    pub request_timeout: Duration,
    /// The node's listen addresses, for the error about a request to the wrong port.
    pub listen: ListenAddresses,
    /// The version of etcd that clients see.
    pub etcd_version: settings::EtcdVersion,
    /// The file with the admin token. With `None`, every client on this machine is an administrator.
    pub admin_token_file: Option<PathBuf>,
    /// The node's keys and other credentials; `None` in tests without a transport.
    pub(crate) secrets: Option<NodeSecrets>,
    /// Calls other nodes; `None` in tests without a transport.
    pub(crate) caller: Option<CallClient>,
    /// The slow writes of all keyspaces; `None` in tests without a transport.
    pub(crate) slow_writes: Option<Arc<SlowWriteSurvey>>,
    /// The voters of the last commit.
    pub commits: CommitTracker,
    /// The route that sends a backup.
    pub backup: MethodRouter,
    /// The last successful restore drill.
    pub drill: DrillRecord,
    /// The log's state on this node.
    pub state: Arc<engine::current_state::StateHandle>,
    /// The comparisons with other replicas.
    pub comparison: Arc<LogComparison>,
    /// The clients that have recently sent requests, recorded while the keyspace is being migrated.
    pub callers: api::RecentClients,
    /// The maximum size of a client request.
    pub largest_request: usize,
    /// Throttles the pages of a restore or migration.
    pub throttle: KeyspaceThrottle,
    /// The JSON gateway of the client API.
    pub gateway: Router,
    /// The other keyspaces; set only for `default`.
    pub others: Option<OtherKeyspaces>,
}
