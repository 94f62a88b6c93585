//! Continuous backup: the archiver of each log uploads base snapshots and segments of chosen entries to a bucket. The
//! crate `archive` defines the objects, and restores from them.
//!
//! ```text
//! journal ─ chosen entries ─▶ segment ─┐
//! state ─ frozen copy ─▶ base ─────────┼─▶ bucket ◀─ retention deletes
//! driver ─ times of slots ─▶ marks ────┘
//! ```
//!
//! The leader uploads. A follower asks the leader for its report, so that it keeps the unarchived slots in its own
//! journal and can show the status. If no leader responds, the follower uploads the entries that it has applied.
//! Chosen entries are the same on every node, so several uploaders do no harm.
//!
//! The write path never waits for an archiver: entries are read back from the journal, and all work runs in a runtime
//! of its own. Nothing is written to the local disk.
//!
//! | file | content |
//! |---|---|
//! | `routing` | following the keyspace's placement to the cluster's bucket, to its own, or to none |
//! | `destination` | the buckets, and the limits that logs share |
//! | `source`, `replica` | what an archiver reads from its log |
//! | `peer_client` | the calls to other nodes, which the crate `server` implements |
//! | `default_log` | what it reads from `default` |
//! | `task` | the archiver's loop, and a follower's part in it |
//! | `access` | a follower's check that it could take over |
//! | `upload` | the uploader's part: extending the archive |
//! | `resume` | finding the place at which to extend it |
//! | `handover` | uploading the entries that a new leader lacks |
//! | `departure` | keeping the journal of a replica that leaves, while it is needed |
//! | `relay` | reading entries from the journals of other replicas |
//! | `url_change` | uploading the entries between two archives |
//! | `chain` | keeping a copied or rolled-back cluster from extending it |
//! | `check` | comparing what the archiver knows with the bucket |
//! | `scrub` | finding damaged objects, and recording them |
//! | `clock_check` | comparing the node's clock with others |
//! | `position` | what an archiver knows about the archive, and when a new base is due |
//! | `segment`, `base_snapshot` | producing the two kinds of objects |
//! | `retention` | deleting expired objects, and the archives of purged keyspaces |

mod access;
mod base_snapshot;
mod chain;
mod check;
mod clock_check;
mod default_log;
mod departure;
mod destination;
mod encryption;
mod error;
mod handover;
mod mutant;
mod peer_client;
mod position;
mod relay;
mod replica;
mod resume;
mod retention;
mod routing;
mod scrub;
mod segment;
mod source;
mod task;
#[cfg(test)]
mod tests;
mod upload;
mod url_change;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, OnceLock, Weak};
use std::time::Duration;

use backup::StoreId;
use base::failure::{FatalError, during};
use control::recovery::Participant;
use engine::backup::BackupProgress;
use engine::current_state::StateHandle;
use engine::metrics::BackupMetrics;
use engine::requests::RequestHandle;
use parking_lot::Mutex;
use paxos::ClusterId;
use prometheus::Registry;
use quorum::NodeId;
use settings::Settings;
use storage::journal::Journal;
use storage::machine::PlacementBackup;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{Instrument, warn};

use default_log::DefaultLog;
use destination::Destinations;
use error::ArchiverError;
use replica::NodeReplica;
use source::{LazyMetrics, LogSource};
use url_change::Backfill;

pub use clock_check::ClockSample;
pub use peer_client::{BoxFuture, PeerClient};
pub use relay::messages::{PageChunk, PeerState, RelayRequest, RelayResponse};

/// How long a stopping log may take to upload its last entries.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a replica that has moved away may delay the shutdown of its node. Its journal is never opened again.
const REMOVAL_FINISH_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum number of threads for compression and for `file://` URLs.
const MAX_BLOCKING_THREADS: usize = 16;

/// The parts of a running log that its archiver uses.
pub struct LogHandles {
    /// Proposes commands, and reads the status.
    pub requests: RequestHandle,
    /// The state, from which base snapshots are read.
    pub state: Arc<StateHandle>,
    /// The journal, from which segments are read.
    pub journal: Weak<Journal>,
    /// What the archiver shares with the log's driver.
    pub progress: Arc<BackupProgress>,
    /// This node's knowledge of recoveries.
    pub recovery: watch::Receiver<Participant>,
}

/// Runs the archivers of a node. They have their own runtime, so that checksums, TLS and a hanging file system never
/// delay the threads that serve clients.
pub struct ArchiverRuntime {
    /// `None` only while this value is dropped.
    runtime: Option<Runtime>,
    destinations: Arc<Destinations>,
    peers: Arc<dyn PeerClient>,
    /// Set when `default` starts, which it does before all other logs.
    default: OnceLock<Arc<DefaultLog>>,
    /// The logs whose archivers answer calls, by ID.
    logs: Mutex<BTreeMap<u64, Weak<LogSource>>>,
    is_shutting_down: watch::Sender<bool>,
}

impl ArchiverRuntime {
    /// Starts the runtime, also without `backup.url`, because a keyspace may have a URL of its own. Makes no request to
    /// a bucket.
    pub fn start(settings: &Settings, peers: Arc<dyn PeerClient>) -> Result<Arc<ArchiverRuntime>, FatalError> {
        let destinations = Destinations::new(&settings.backup).map_err(during("backup.url is invalid"))?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .max_blocking_threads(MAX_BLOCKING_THREADS)
            .enable_all()
            .thread_name("archiver")
            .build()
            .map_err(during("cannot start the archiver"))?;
        runtime.spawn(base::blocking_pool::keep_alive());
        Ok(Arc::new(ArchiverRuntime {
            runtime: Some(runtime),
            destinations: Arc::new(destinations),
            peers,
            default: OnceLock::new(),
            logs: Mutex::default(),
            is_shutting_down: watch::Sender::new(false),
        }))
    }

    /// Limits the time that the archivers of replicas that have moved away may still take.
    pub fn begin_shutdown(&self) {
        self.is_shutting_down.send_replace(true);
    }

    /// Answers a call from the archiver of another replica.
    pub async fn serve_relay(&self, caller: NodeId, request: RelayRequest) -> RelayResponse {
        let source = self.logs.lock().get(&request.log).and_then(Weak::upgrade);
        match source {
            Some(source) => source.serve_relay(caller, request).await,
            None => RelayResponse::Unavailable,
        }
    }

    /// Lists the bucket of a log with this choice, and returns the reason if that fails.
    pub async fn find_access_error(&self, choice: &PlacementBackup) -> Option<String> {
        let Some(destination) = self.destinations.find(choice) else {
            return (*choice == PlacementBackup::Cluster).then(|| "backup.url is not set".to_owned());
        };
        let list = async move { Ok::<_, ArchiverError>(destination.bucket().await?.list_directories("").await?) };
        let listed = self.runtime.as_ref()?.spawn(list).await.ok()?;
        listed.err().map(|error| error.to_string())
    }

    /// Returns the ID that tells this log's backup files from all others, unless the cluster cannot assign one now.
    pub async fn store_id(&self, log: ClusterId) -> Option<StoreId> {
        self.default.get()?.store_id(log.0).await.map(StoreId)
    }

    /// Starts the archiver of one log. It outlives replacements of the log's state.
    pub fn start_archiver(
        self: &Arc<Self>,
        settings: &Arc<Settings>,
        log: LogHandles,
        registry: &Registry,
    ) -> Option<ArchiverHandle> {
        let replica = Arc::new(NodeReplica {
            requests: log.requests,
            state: log.state,
            journal: log.journal,
            peers: self.peers.clone(),
            recovery: log.recovery,
            timeout: settings.timing.request_timeout,
        });
        if settings.keyspace.is_none() {
            self.default.get_or_init(|| Arc::new(DefaultLog::new(replica.clone())));
        }
        let (registry, progress, url) = (registry.clone(), log.progress.clone(), settings.backup.url.clone());
        let metrics: LazyMetrics = LazyLock::new(Box::new(move || BackupMetrics::new(&registry, &progress, url)));
        let source = LogSource {
            settings: settings.clone(),
            replica,
            metrics: Arc::new(metrics),
            progress: log.progress,
            default: self.default.get()?.clone(),
            relay: Arc::default(),
        };
        let (stop, stopping) = watch::channel(false);
        let archiver = routing::run(
            source.clone(),
            self.destinations.clone(),
            Backfill::at_start(&source),
            stopping,
        );
        let task = self.runtime.as_ref()?.spawn(archiver.in_current_span());
        let (source, mut logs) = (Arc::new(source), self.logs.lock());
        logs.retain(|_, log| log.strong_count() > 0);
        logs.insert(settings.cluster_id().0, Arc::downgrade(&source));
        Some(ArchiverHandle {
            source,
            stop,
            task,
            runtime: self.clone(),
        })
    }
}

impl Drop for ArchiverRuntime {
    fn drop(&mut self) {
        // A hanging file system may block the runtime's threads for ever.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The archiver of one log. Dropping the handle cancels it.
pub struct ArchiverHandle {
    source: Arc<LogSource>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    /// Keeps the runtime running until the last log has stopped.
    runtime: Arc<ArchiverRuntime>,
}

impl ArchiverHandle {
    /// Uploads the last entries, so that a clean shutdown or the deletion of a keyspace loses none, and stops.
    pub async fn finish(mut self) {
        self.stop.send_replace(true);
        let mut shutdown = self.runtime.is_shutting_down.subscribe();
        let is_only_restarting = *shutdown.borrow() && self.source.replica.status().may_stop.is_none();
        let has_moved_away = self.source.is_outside_placement() && !is_only_restarting;
        let deadline = async {
            if has_moved_away {
                // The archiver gives up by itself if it makes no progress.
                routing::wait_for_stop(&mut shutdown).await;
                tokio::time::sleep(REMOVAL_FINISH_TIMEOUT).await;
            } else {
                tokio::time::sleep(FINISH_TIMEOUT).await;
            }
        };
        tokio::select! {
            _ = &mut self.task => {}
            () = deadline => warn!("timed out archiving the last log entries, stopping anyway"),
        }
    }
}

impl Drop for ArchiverHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}
