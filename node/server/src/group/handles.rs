//! The handles through which the rest of the node uses a group.

use std::sync::Arc;

use api::AppliedState;
use api::watch::{WatchHandle, WatchIntervals};
use engine::backup::BackupProgress;
use engine::comparison::LogComparison;
use engine::current_state::StateHandle;
use engine::guard::StateErrorHandler;
use engine::leases::{LeaseClient, LeaseHandle, LeaseTable};
use engine::metrics::{ConsensusMetrics, LeaseMetrics};
use engine::requests::{self, RequestHandle};
use engine::slow_requests::SlowRequestLog;
use engine::slow_writes::LogWrites;
use engine::throttle::KeyspaceThrottle;
use prometheus::Registry;
use settings::Settings;
use status::BackupStatus;
use tokio::sync::{mpsc, watch};

use super::gc::GcProgress;
use super::node_parts::NodeParts;
use super::options;
use super::state::LocalState;

/// The handles through which the client API, the admin routes and the background threads use a group. They exist before
/// the group runs, and stay valid when a snapshot replaces the state. Cheap to clone.
#[derive(Clone)]
pub struct GroupHandles {
    /// Submits requests to the core.
    pub requests: RequestHandle,
    /// Throttles and rate-limits client requests.
    pub throttle: KeyspaceThrottle,
    /// Logs slow reads.
    pub slow_requests: Arc<SlowRequestLog>,
    /// Has slow writes explained.
    pub writes: LogWrites,
    /// Reads the applied state.
    pub state: Arc<dyn AppliedState>,
    /// The client leases.
    pub leases: LeaseHandle,
    /// The watches.
    pub watches: WatchHandle,
    /// Gives access to the current state.
    pub current_state: Arc<StateHandle>,
    /// The comparisons with other replicas.
    pub comparison: Arc<LogComparison>,
    /// Handles errors of the state.
    pub guard: StateErrorHandler,
    /// Counts the core's events, and records the last commit.
    pub consensus: Arc<ConsensusMetrics>,
    /// The progress of the continuous backup.
    pub(crate) backup: Arc<BackupProgress>,
    /// The compacted revision up to which old versions have been garbage-collected.
    pub(super) swept: GcProgress,
    /// Becomes true when the journal replay is done: the state again contains everything that this node had applied
    /// before it restarted.
    pub(super) replayed: watch::Sender<bool>,
}

impl GroupHandles {
    /// Creates the handles of a log that has `members` members. A message to `failed` stops the node. Must be called
    /// within the tokio runtime.
    #[must_use]
    pub fn new(
        settings: &Settings,
        node: &NodeParts,
        members: usize,
        failed: mpsc::Sender<String>,
        comparison: Arc<LogComparison>,
        registry: &Registry,
    ) -> GroupHandles {
        let (clock, status) = (node.clock, options::fixed_status(settings));
        let (requests, _inbox) = requests::open(clock, settings.limits.max_waiting_requests, status);
        let known = requests.clone();
        let has_peers = move || match known.status().configurations.last() {
            Some(newest) => newest.configuration.members.len() > 1,
            // No status has been published yet.
            None => members > 1,
        };
        let guard = StateErrorHandler::new(&settings.data_dir, has_peers, failed).of_keyspace(settings.keyspace_name());
        let (current_state, swept) = (Arc::<StateHandle>::default(), GcProgress::default());
        current_state.update_required_slot(&requests.status());
        let replayed = watch::Sender::new(false);
        let state = LocalState {
            restored: replayed.subscribe(),
            present: current_state.clone(),
            swept: swept.clone(),
            dir: settings.data_dir.clone(),
            requests: requests.clone(),
            guard: guard.clone(),
        };
        let metrics = LeaseMetrics::new(registry);
        let (none, drift) = (std::iter::empty(), settings.clock_drift_ppm);
        let leases = LeaseHandle {
            table: Arc::new(LeaseTable::new(clock, drift, none, metrics.clone())),
            client: LeaseClient::open(requests.clone(), settings.timing.request_timeout, metrics),
            min_ttl: settings::min_lease_ttl(settings.timing.election_timeout),
            stopping: node.shut.clone(),
        };
        leases.table.set_status_source(requests.clone());
        GroupHandles {
            backup: Arc::new(BackupProgress::new(initial_backup_status(settings))),
            writes: node.slow_writes.add_log(settings, requests.clone()),
            requests,
            throttle: KeyspaceThrottle::new(registry),
            slow_requests: Arc::new(SlowRequestLog::new(settings)),
            state: Arc::new(state),
            leases,
            watches: WatchHandle::new(WatchIntervals::new(&settings.timing)),
            current_state,
            comparison,
            guard,
            consensus: Arc::new(ConsensusMetrics::new(registry)),
            swept,
            replayed,
        }
    }
}

/// Returns the status until the archiver publishes one. The URL of a keyspace depends on its placement.
fn initial_backup_status(settings: &Settings) -> Option<BackupStatus> {
    let (backup, url) = (&settings.backup, settings.backup.url.clone()?);
    Some(match settings.keyspace {
        Some(_) => BackupStatus::default(),
        None => BackupStatus {
            url,
            endpoint: backup.endpoint.clone(),
            region: backup.region.clone(),
            recipients: backup.recipients.iter().flat_map(|keys| keys.key_ids()).collect(),
            ..BackupStatus::default()
        },
    })
}
