//! Continuous backup: the archiver of each log uploads base snapshots and segments of chosen entries to a bucket. The
//! crate `backup` defines the objects, and restores from them.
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
//! | `destination` | the bucket, and the limits that all logs share |
//! | `source` | what an archiver reads from its log |
//! | `task` | the archiver's loop, and a follower's part in it |
//! | `upload` | the uploader's part: extending the archive |
//! | `resume` | finding the place at which to extend it |
//! | `position` | what an archiver knows about the archive, and when a new base is due |
//! | `segment`, `base_snapshot` | producing the two kinds of objects |
//! | `retention` | deleting expired objects, and the archives of purged keyspaces |

mod base_snapshot;
mod destination;
mod error;
mod position;
mod resume;
mod retention;
mod segment;
mod source;
mod task;
mod upload;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use base::failure::{FatalError, during};
use engine::metrics::BackupMetrics;
use prometheus::Registry;
use settings::Settings;
use storage::journal::Journal;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{Instrument, warn};

use crate::group::GroupHandles;
use destination::Destination;
use source::LogSource;
use task::Archiver;

/// How long a stopping log may take to upload its last entries.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of threads for compression and for `file://` URLs.
const MAX_BLOCKING_THREADS: usize = 16;

/// Runs the archivers of a node. They have their own runtime, so that checksums, TLS and a hanging file system never
/// delay the threads that serve clients.
pub struct ArchiverRuntime {
    /// `None` only while this value is dropped.
    runtime: Option<Runtime>,
    destination: Arc<Destination>,
    /// The random ID that identifies this cluster in the archive; 0 until it is known.
    cluster_history: Arc<AtomicU64>,
}

impl ArchiverRuntime {
    /// Starts the runtime, or returns `None` if continuous backup is disabled. Makes no request to the bucket.
    pub(crate) fn start(settings: &Settings) -> Result<Option<Arc<ArchiverRuntime>>, FatalError> {
        let Some(backup) = &settings.backup else {
            return Ok(None);
        };
        let destination = Destination::new(backup.clone()).map_err(during("backup.url is invalid"))?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .max_blocking_threads(MAX_BLOCKING_THREADS)
            .enable_all()
            .thread_name("archiver")
            .build()
            .map_err(during("cannot start the archiver"))?;
        Ok(Some(Arc::new(ArchiverRuntime {
            runtime: Some(runtime),
            destination: Arc::new(destination),
            cluster_history: Arc::default(),
        })))
    }

    /// Starts the archiver of one log. It outlives replacements of the log's state.
    pub(crate) fn start_archiver(
        self: &Arc<Self>,
        settings: &Arc<Settings>,
        handles: &GroupHandles,
        journal: &Arc<Journal>,
        registry: &Registry,
    ) -> Option<ArchiverHandle> {
        let progress = handles.backup.clone()?;
        let source = LogSource {
            settings: settings.clone(),
            requests: handles.requests.clone(),
            state: handles.current_state.clone(),
            journal: Arc::downgrade(journal),
            metrics: BackupMetrics::new(registry, &progress),
            progress,
            cluster_history: self.cluster_history.clone(),
        };
        let (stop, stopping) = watch::channel(false);
        let archiver = Archiver::new(source, self.destination.clone(), stopping);
        let task = self.runtime.as_ref()?.spawn(archiver.run().in_current_span());
        Some(ArchiverHandle {
            stop,
            task,
            _runtime: self.clone(),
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
pub(crate) struct ArchiverHandle {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    /// Keeps the runtime running until the last log has stopped.
    _runtime: Arc<ArchiverRuntime>,
}

impl ArchiverHandle {
    /// Uploads the last entries, so that a clean shutdown or the deletion of a keyspace loses none, and stops.
    pub(crate) async fn finish(mut self) {
        self.stop.send_replace(true);
        if tokio::time::timeout(FINISH_TIMEOUT, &mut self.task).await.is_err() {
            warn!("timed out archiving the last log entries, stopping anyway");
        }
    }
}

impl Drop for ArchiverHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}
